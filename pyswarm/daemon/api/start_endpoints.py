"""The routes that the daemon loads at its start. Their handlers need none of the manager's modules."""

from collections.abc import Iterable
from itertools import product

from aiohttp import web
from aiohttp.typedefs import Handler

from pyswarm.daemon.api.handlers import joining, system

Route = tuple[str, str, Handler]
"""A method, a path without the API version, and the function that handles the call."""

VERSION_ROUTES: tuple[Route, ...] = (
    ("HEAD", "/_ping", system.ping),
    ("GET", "/_ping", system.ping),
    ("GET", "/version", system.version),
)
START_ROUTES: tuple[Route, ...] = (
    *VERSION_ROUTES,
    ("GET", "/info", system.info),
    ("POST", "/swarm/join", joining.join),
    ("POST", "/swarm/leave", joining.leave),
    ("POST", "/pyswarm/reconnect", joining.reconnect),
    ("GET", "/pyswarm/hazards/leave", joining.hazards_of_leaving),
)


def router_of(routes: Iterable[Route]) -> web.UrlDispatcher:
    """Return a router that has each path with and without an API version."""
    router = web.UrlDispatcher()
    for prefix, (method, path, handler) in product(("", r"/v{version:\d{1,3}\.\d{1,3}}"), routes):
        router.add_route(method, prefix + path, handler)
    return router
