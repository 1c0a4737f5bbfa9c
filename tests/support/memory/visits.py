"""Requests of visitors to a `Site`, as its routers would count them."""

from core.clock import SECOND
from core.model.requests import RequestOutcome
from core.settings.releases import State
from tests.support.memory.releases import release_of
from tests.support.memory.site import Site, app

OK, ERROR, HANG = RequestOutcome.SUCCESS, RequestOutcome.SERVER_ERROR, RequestOutcome.NO_RESPONSE


def watched_web(image: str, **fields):
    return app("web", image, 3, host="shop.test", **fields)


def visit(site: Site, paths: dict, name: str = "web") -> None:
    for path, outcomes in paths.items():
        site.report_requests(site.named(name).id, outcomes, path)
    site.run(1)


def serve(site: Site, number: int, paths: dict) -> int:
    """Repeat the requests until the watch has ended. Return the seconds."""
    began = site.now
    while (release := release_of(site, number)).state == State.RUNNING and not release.watch.is_over:
        visit(site, paths)
    return (site.now - began) // SECOND
