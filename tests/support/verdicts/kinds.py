"""The kinds of good and bad releases."""

from collections.abc import Callable, Sequence
from itertools import cycle
from typing import NamedTuple

from tests.support.verdicts.sites import HANG, Response, Site, Version, Visit


class Change(NamedTuple):
    new: Version
    old: Version | None = None
    """None for the working version."""
    extra_visits: Sequence[Visit] = ()


Kind = Callable[[Site], Change]


def gives(response: Response, where: Callable[[str], bool] = bool) -> Kind:
    return lambda site: Change(lambda path, at: response if where(path) else site.respond(path, at))


def _is_orders(path: str) -> bool:
    return path == "/orders"


def _redirects_to_itself(site: Site) -> Change:
    return Change(lambda path, at: Response(301, location=path))


def _fails_sometimes(site: Site) -> Change:
    return Change(lambda path, at: Response(500) if site.rng.random() < 0.2 else site.respond(path, at))


def _moves_a_page(site: Site) -> Change:
    moved = {"/orders": Response(301, location="/purchases"), "/purchases": Response()}
    return Change(lambda path, at: moved.get(path) or site.respond(path, at))


def _removes_a_page(site: Site) -> Change:
    page = site.rng.choice(site.pages[:5]).removesuffix("ID")
    return gives(Response(404), lambda path: path.rstrip("0123456789") == page)(site)


def _adds_a_login(site: Site) -> Change:
    ways = (Response(401), Response(302, location="/login?next"), Response(302, location="https://login.test/"))
    refusal = site.rng.choice(ways)
    return Change(lambda path, at: Response() if path.startswith("/login") else refusal)


def _has_cold_caches(site: Site) -> Change:
    """For up to 20 s, responses take up to 10 s. In the first two seconds, a third of them fail."""
    warm_at = site.rng.uniform(3, 20)

    def respond(path: str, at: float) -> Response:
        if at < 2 and site.rng.random() < 1 / 3:
            return Response(503)
        usual = site.respond(path, at)
        return usual._replace(seconds=usual.seconds + site.rng.uniform(0.2, 0.5) * max(0, warm_at - at))

    return Change(respond)


def _repairs(site: Site) -> Change:
    """The site has been broken for a while, and recovers within 12 s."""
    broken_at = -site.rng.uniform(0.1, 1) * site.history
    repaired_at = site.rng.uniform(0, 12)
    failure = site.rng.choice((Response(500), Response(404), HANG))

    def respond(path: str, at: float) -> Response:
        return failure if broken_at < at < repaired_at else site.respond(path, at)

    return Change(respond, respond)


def _meets_a_crawler(site: Site) -> Change:
    """It asks twelve times for pages that were always broken. Nobody may have asked for them before."""
    page = site.rng.choice(("/legacy/export", "/legacy/report", "/legacy/{}", "/items/13"))
    begin = site.rng.uniform(0, 10)
    pause = site.rng.choice((0.05, 0.5, 1.5))
    visits = [Visit(begin + number * pause, page.format(number)) for number in range(12)]
    return Change(site.respond, extra_visits=visits)


def _failing(site: Site, fails: Callable[[str, float], bool]) -> Version:
    return lambda path, at: Response(500) if fails(path, at) else site.respond(path, at)


def _has_bursts(site: Site) -> Change:
    """With both versions, a database stalls for up to 2.5 s, every 20 to 200 s."""
    period, length = site.rng.uniform(20, 200), site.rng.uniform(0.5, 2.5)
    offset = site.rng.uniform(0, period)
    version = _failing(site, lambda path, at: (at + offset) % period < length)
    return Change(version, version)


def _follows_a_break(where: Callable[[str], bool]) -> Kind:
    """Another system has failed 15 to 90 s before, and does not recover.

    Three visits have failed since. Without any, no judge could tell this from a broken release.
    """

    def kind(site: Site) -> Change:
        broken_at = -site.rng.uniform(15, 90)
        version = _failing(site, lambda path, at: at > broken_at and where(path))
        pages = cycle(filter(where, ("/", "/orders", "/items/101")))
        visits = [Visit(site.rng.uniform(broken_at, -12), next(pages)) for _ in range(3)]
        return Change(version, version, visits)

    return kind


def _breaks_after_a_failed_form(site: Site) -> Change:
    """The last visitor, up to an hour before, has tried a form four times that has worked until then."""
    tried_at = -min(site.rng.choice((20, 100, 3600)), site.history / 2)
    site.absence = (tried_at, 0)
    visits = [Visit(tried_at + 2 * number, "/orders", method="POST") for number in range(-3, 5)]
    old = _failing(site, lambda path, at: at > tried_at)
    return gives(Response(500))(site)._replace(old=old, extra_visits=visits)


def _breaks_after_an_outage(site: Site) -> Change:
    """The outage has lasted for 5 s, and has ended 5 to 15 s before the switch."""
    ended_at = -site.rng.uniform(5, 15)
    return gives(Response(500))(site)._replace(old=_failing(site, lambda path, at: ended_at - 5 < at < ended_at))


MOSTLY_BROKEN: dict[str, Kind] = {
    "500 everywhere": gives(Response(500)),
    "404 everywhere": gives(Response(404)),
    "endless redirects": _redirects_to_itself,
    "gRPC errors": gives(Response(grpc_status=2)),
    "hangs except on the front page": gives(HANG, lambda path: path != "/"),
    "500 after a failed form": _breaks_after_a_failed_form,
    "500 after an outage": _breaks_after_an_outage,
}
PARTLY_BROKEN: dict[str, Kind] = {
    "500 for a fifth": _fails_sometimes,
    "500 on one path": gives(Response(500), _is_orders),
    "endless redirect on one path": gives(Response(302, location="/orders"), _is_orders),
    "gRPC errors on one path": gives(Response(grpc_status=13), _is_orders),
    "hangs on one path": gives(HANG, _is_orders),
}
GOOD: dict[str, Kind] = {
    "changes nothing": lambda site: Change(site.respond),
    "removes a page": _removes_a_page,
    "moves a page": _moves_a_page,
    "adds a login": _adds_a_login,
    "has cold caches": _has_cold_caches,
    "repairs the site": _repairs,
    "meets a crawler": _meets_a_crawler,
    "has bursts of errors": _has_bursts,
    "follows a broken path": _follows_a_break(_is_orders),
    "follows a broken site": _follows_a_break(bool),
}
