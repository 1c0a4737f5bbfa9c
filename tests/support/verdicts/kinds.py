"""The kinds of good and bad releases."""

from collections.abc import Callable, Sequence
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


MOSTLY_BROKEN: dict[str, Kind] = {
    "500 everywhere": gives(Response(500)),
    "404 everywhere": gives(Response(404)),
    "endless redirects": _redirects_to_itself,
    "gRPC errors": gives(Response(grpc_status=2)),
    "hangs except on the front page": gives(HANG, lambda path: path != "/"),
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
}
