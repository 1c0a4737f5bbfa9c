"""Kinds of releases with traffic of their own, as from frameworks, monitors and single-page applications."""

from collections.abc import Sequence
from string import ascii_letters, digits

from tests.support.verdicts.kinds import GOOD, MOSTLY_BROKEN, PARTLY_BROKEN, Change, Kind, gives
from tests.support.verdicts.sites import Response, Site, Visit

_END = 150


def _random_visits(site: Site, rate: float, paths: Sequence[str]) -> list[Visit]:
    visits, at = [], -site.history
    while (at := at + site.rng.expovariate(rate)) < _END:
        visits.append(Visit(at, site.rng.choice(paths)))
    return visits


def _regular_visits(site: Site, pause: float, path: str) -> list[Visit]:
    begin = -site.history + site.rng.uniform(0, pause)
    return [Visit(begin + number * pause, path, 10) for number in range(int((_END - begin) / pause))]


def _also(site: Site, prefix: str):
    return lambda path, at: Response() if path.startswith(prefix) else site.respond(path, at)


def _renames_assets(site: Site) -> Change:
    """Each page loads twelve files with Vite's hashes. Cached pages ask for the old ones for up to a minute."""
    files = [f"/assets/chunk-{''.join(site.rng.choices(ascii_letters + digits, k=8))}.js" for _ in range(24)]
    old, new = files[:12], files[12:]
    stale = site.rng.choice((1, 10, 60))
    visits = [
        Visit(page.at + 0.01 * number, path)
        for page in _random_visits(site, site.rate / 4, ["/"])
        for number, path in enumerate(old if page.at < site.rng.uniform(0, stale) else new)
    ]
    return Change(
        lambda path, at: Response() if path in new else site.respond(path, at), _also(site, "/assets/"), visits
    )


def _changes_the_build_id(site: Site) -> Change:
    """Next.js: open tabs prefetch the data of five links under the old build's id. On 404, a click reloads."""
    visits = []
    for page in _random_visits(site, site.rate / 2, ["/"]):
        build = "k3J9xQ2mLp8vRt5wYz1aB" if page.at < site.rng.expovariate(1 / 30) else "Zx7Pq4nM1cV8bT6yHs2dF"
        visits += [
            Visit(page.at, f"/_next/data/{build}/{n}.json") for n in ("index", "about", "blog", "pricing", "docs")
        ]
    return Change(_also(site, "/_next/data/Zx"), _also(site, "/_next/data/k3"), visits)


def _has_stale_tabs(site: Site) -> Change:
    """Next.js: three open tabs call a server action every 2 s, whose id the new build lacks."""
    pages = ("/tab", "/cart", "/inbox")
    visits = [visit._replace(method="POST") for page in pages for visit in _regular_visits(site, 2, page)]
    refusal = Response(site.rng.choice((404, 409)))
    old = gives(Response(), pages.__contains__)(site).new
    return gives(refusal, pages.__contains__)(site)._replace(old=old, extra_visits=visits)


def _moves_the_monitored_path(site: Site) -> Change:
    """A monitor still asks for /health."""
    visits = _regular_visits(site, site.rng.choice((2, 5, 10)), "/health")
    return Change(site.respond, _also(site, "/health"), visits)


def _retires_an_api(site: Site) -> Change:
    """A forgotten client polls four paths of version 1."""
    visits = [v for n in ("me", "feed", "inbox", "config") for v in _regular_visits(site, 10, f"/api/v1/{n}")]
    return gives(Response(410), lambda path: path.startswith("/api/"))(site)._replace(
        old=_also(site, "/api/"), extra_visits=visits
    )


def _forgets_sessions(site: Site) -> Change:
    """Socket.IO answers 400 to the old session of each tab, which then connects again."""
    visits = _random_visits(site, 2 * site.rate, ["/socket.io/"])
    old = _also(site, "/socket.io")
    return Change(
        lambda path, at: Response(400) if path == "/socket.io/" and at < site.rng.uniform(0, 8) else old(path, at),
        old,
        visits,
    )


def _signs_in_again(site: Site) -> Change:
    """Sessions are lost. A page redirects to /auth, which sets a cookie and redirects back."""
    returning = set()

    def respond(path: str, at: float) -> Response:
        if path.startswith("/auth?"):
            returning.add(path[6:])
            return Response(302, location=path[6:])
        if path in returning:
            returning.remove(path)
            return site.respond(path, at)
        return Response(302, location=f"/auth?{path}")

    return Change(respond)


def _meets_a_retrying_client(site: Site) -> Change:
    """One record was always broken, and a client retries it each second."""
    begin = site.rng.uniform(0, 8)
    return Change(site.respond, extra_visits=[Visit(begin + number, "/items/13") for number in range(40)])


def _reports_its_warm_up(site: Site) -> Change:
    """The pages work at once, but a monitored path gives 503 for up to 15 s."""
    warm_at, old = site.rng.uniform(5, 15), _also(site, "/health")
    visits = _regular_visits(site, site.rng.choice((1, 2, 5)), "/health")
    return Change(lambda path, at: Response(503) if path == "/health" and at < warm_at else old(path, at), old, visits)


def _begins_long_polls(site: Site) -> Change:
    """A path that answered at once now waits 30 s for news."""
    visits = [visit._replace(patience=60) for _ in range(12) for visit in _regular_visits(site, 30, "/events")]
    return gives(Response(seconds=30), "/events".__eq__)(site)._replace(old=_also(site, "/events"), extra_visits=visits)


def _breaks_the_api(status: int) -> Kind:
    """A single-page application's files are served, but its API fails."""

    def kind(site: Site) -> Change:
        visits = _random_visits(site, site.rate, [f"/api/{n}" for n in ("me", "feed", "inbox", "config")])
        return gives(Response(status), lambda path: path.startswith("/api/"))(site)._replace(
            old=_also(site, "/api/"), extra_visits=visits
        )

    return kind


def _adds_a_broken_api(site: Site) -> Change:
    """The clients go over to version 2, which fails."""
    visits = _random_visits(site, site.rate, ["me", "feed", "inbox", "config"])
    visits = [v._replace(path=f"/api/{'v1' if v.at < 0 else 'next'}/{v.path}") for v in visits]
    return gives(Response(500), lambda path: path.startswith("/api/"))(site)._replace(
        old=_also(site, "/api/"), extra_visits=visits
    )


def _works_only_for_the_monitor(response: Response) -> Kind:
    return lambda site: Change(
        lambda path, at: Response() if path == "/health" else response,
        _also(site, "/health"),
        _regular_visits(site, 2, "/health"),
    )


def _adds_a_login_that(response: Response) -> Kind:
    redirect = Response(302, location="/login?next")
    return lambda site: Change(lambda path, at: response if path.startswith("/login") else redirect)


def _exhausts_its_pool(site: Site) -> Change:
    broken_at = site.rng.uniform(10, 19)
    return Change(lambda path, at: Response(500) if at > broken_at else site.respond(path, at))


def _fails_in_bursts(site: Site) -> Change:
    """A worker behind nginx dies every 8 s, and needs 2 s to return."""
    return Change(lambda path, at: Response(502) if at % 8 > 6 else site.respond(path, at))


GOOD_IN_APPLICATIONS: dict[str, Kind] = {
    "renames assets": _renames_assets,
    "changes the build id": _changes_the_build_id,
    "has stale tabs": _has_stale_tabs,
    "moves the monitored path": _moves_the_monitored_path,
    "retires an API": _retires_an_api,
    "forgets sessions": _forgets_sessions,
    "signs in again": _signs_in_again,
    "meets a retrying client": _meets_a_retrying_client,
    "reports its warm-up": _reports_its_warm_up,
    "begins long polls": _begins_long_polls,
}
BAD_IN_APPLICATIONS: dict[str, Kind] = {
    "500 from the API": _breaks_the_api(500),
    "adds a broken API": _adds_a_broken_api,
    "400 except for the monitor": _works_only_for_the_monitor(Response(400)),
    "500 except for the monitor": _works_only_for_the_monitor(Response(500)),
    "its login gives 404": _adds_a_login_that(Response(404)),
    "its login loops": _adds_a_login_that(Response(302, location="/login?next")),
    "exhausts its pool": _exhausts_its_pool,
    "fails in bursts": _fails_in_bursts,
    "504 after 10 s": gives(Response(504, seconds=10)),
}
ALL_GOOD = GOOD | GOOD_IN_APPLICATIONS
KINDS = MOSTLY_BROKEN | PARTLY_BROKEN | BAD_IN_APPLICATIONS | ALL_GOOD
