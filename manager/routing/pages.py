"""Reads and checks the configs with the pages of routes."""

from collections.abc import Iterable
from contextlib import suppress

from core.errors import InvalidArgument, ResourceExhausted
from core.model import Service
from core.model.routes import Route
from core.settings.route_responses import parse_page
from core.settings.service import settings_of
from manager.state.store import View

MAX_PAGES = 100
"""Of the cluster, because each page adds rules to all routers."""


def page_text(view: View, name: str) -> str:
    """Return the page in the newest version of a config. Raise InvalidArgument."""
    config = view.config_by_name(name)
    if config is None:
        raise InvalidArgument(
            f"config {name} of a route's page not found: create it with `pyswarm config create {name} FILE`"
        )
    return parse_page(config.spec.data, name)


def valid_pages(view: View, routes: Iterable[Route]) -> dict[str, str]:
    """Return `RoutedService.pages`, without the configs that are missing or invalid."""
    found = {}
    for name in _names(routes):
        with suppress(InvalidArgument):
            found[name] = page_text(view, name)
    return found


def check_pages(view: View, added: Iterable[Route]) -> None:
    """Raise an error if the routers cannot serve the pages of new routes. `view` already has these routes."""
    names = _names(added)
    if not names:
        return
    for name in names:
        page_text(view, name)
    total = len(_names(route for service in view.services() for route in settings_of(service.spec).routes))
    if total > MAX_PAGES:
        raise ResourceExhausted(f"a cluster's routes can have {MAX_PAGES} pages, not {total}: let some share a config")


def services_with_page(view: View, name: str) -> list[Service]:
    """Return the services with a route whose page is in the config."""
    return [
        service
        for service in view.services()
        if any(route.page.lower() == name.lower() for route in settings_of(service.spec).routes)
    ]


def _names(routes: Iterable[Route]) -> list[str]:
    return sorted({route.page for route in routes if route.page})
