"""Routes as links, and the tables of routes on their own page and on those of services and stacks."""

from collections.abc import Callable, Iterable, Sequence
from typing import Literal

from core.settings.routes import PREFIX, is_wildcard
from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import natural_sort_key, seconds_of
from pyswarm.client.texts.findings import ERROR, PROGRESS, WARNING
from pyswarm.client.texts.routes import options_text
from pyswarm.client.texts.traffic import error_text, latency_text
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, cell, link, table
from pyswarm.dashboard.views.reasons import marked_up

_ROUTES = ApiPath[list[api.Route]]("/pyswarm/routes")
_TRAFFIC = ApiPath[list[api.RouteTraffic]]("/pyswarm/stats/routes")
_FIRST_ROUTE = "pyswarm service update --route-add host=shop.example.com,port=8000 web"
_TONES: dict[str, Tone] = {ERROR: "bad", WARNING: "busy", PROGRESS: "busy"}
_Figure = Literal["Requests", "ClientErrors", "ServerErrors", "Latency"]
_MAX_LINKS = 3
_DAY = 86400


def has_routes(service: api.Service) -> bool:
    return any(label.startswith(PREFIX) for label in service["Spec"].get("Labels") or ())


def route_reads(services: Iterable[api.Service], with_traffic: bool) -> list[str]:
    """Return the paths of the API calls about routes, if one of the services has routes."""
    if not any(map(has_routes, services)):
        return []
    return [_ROUTES, _TRAFFIC] if with_traffic else [_ROUTES]


def routes_by_service(cluster: Cluster) -> dict[str, list[api.Route]]:
    """Return the routes by the ID of their service."""
    found: dict[str, list[api.Route]] = {}
    for route in cluster.response(_ROUTES) or ():
        service = cluster.services.get(route["ServiceID"])
        if service is not None and route_reads([service], False):  # the list is not read again after the last route
            found.setdefault(route["ServiceID"], []).append(route)
    return found


def route_links(routes: Sequence[api.Route]) -> Cell:
    """Return a cell with links to the first routes."""
    more = [f"{len(routes) - _MAX_LINKS} more"] if len(routes) > _MAX_LINKS else []
    return {"items": [*map(_link, routes[:_MAX_LINKS]), *more]} if routes else ""


def routes_page(context: Context) -> View:
    services = list(context.cluster.services.values())
    parts = routes_tables(context, services)
    if not parts and route_reads(services, False) and _ROUTES not in context.cluster.responses:
        parts = [{"kind": "loading"}]
    empty = {"kind": "empty", "text": "No service has a route yet. Add one:", "command": _FIRST_ROUTE}
    return {"title": "Routes", "area": "routes", "parts": parts or [empty]}


def routes_tables(context: Context, services: Iterable[api.Service]) -> list[View]:
    """Return a table of the services' routes, those that do not answer first; no table if there are no routes."""
    known = routes_by_service(context.cluster)
    rows = [route for service in services for route in known.get(service["ID"], ())]
    rows.sort(key=lambda route: (route["Answers"], natural_sort_key(route["Key"])))
    columns: list[Column[api.Route]] = [
        Column("Route", _link, lambda route: natural_sort_key(route["Key"]), is_long=True)
    ]
    if context.page.path[:1] != ("service",):
        columns.append(Column("Service", _service, lambda route: natural_sort_key(route["ServiceName"]), is_minor=True))
    if any(map(options_text, rows)):
        columns.append(Column("Options", options_text, options_text, is_minor=True))
    columns += _traffic_columns(context.cluster)
    columns += [
        Column("Certificate", lambda route: _certificate(route, context.now), _expiry, is_minor=True),
        Column("Status", _status, lambda route: route["Answers"]),
    ]
    shown = table(context.page, columns, rows, lambda route: f"{route['ServiceID']} {route['Key']}", title="Routes")
    return [shown] if rows else []


def _traffic_columns(cluster: Cluster) -> list[Column[api.Route]]:
    traffic = {(item["ServiceID"], item["Route"]): item for item in cluster.response(_TRAFFIC) or ()}

    def figure(
        title: str, field: _Figure, text: Callable[[api.Traffic], str], is_minor: bool = True
    ) -> Column[api.Route]:
        def show(route: api.Route) -> str:
            found = traffic.get((route["ServiceID"], route["Key"]))
            return text(found) if found else ""

        def order(route: api.Route) -> float:
            found = traffic.get((route["ServiceID"], route["Key"]))
            return found[field] if found else 0

        return Column(title, show, order, is_number=True, is_minor=is_minor)

    return [
        figure("Requests/min", "Requests", lambda item: f"{item['Requests']:,}", is_minor=False),
        figure("4xx", "ClientErrors", lambda item: error_text(item, "ClientErrors")),
        figure("5xx", "ServerErrors", lambda item: error_text(item, "ServerErrors")),
        figure("Latency", "Latency", latency_text),
    ]


def _link(route: api.Route) -> View:
    """The daemon has checked the host name and the path, and chosen the scheme. A wildcard is no address."""
    text = route["URL"].removeprefix("https://").removesuffix("/")
    return cell(text, href="" if is_wildcard(route["Key"]) else route["URL"])


def _service(route: api.Route) -> View:
    return cell(route["ServiceName"], to=link("service", route["ServiceName"]))


def _status(route: api.Route) -> View:
    first = route["Findings"][0]
    if route["Answers"] and first["Severity"] not in _TONES:
        return cell("answers", tone="good")
    return {**marked_up(first["Message"]), "tone": _TONES.get(first["Severity"], "idle")}


def _expiry(route: api.Route) -> float:
    return seconds_of(served["NotAfter"]) if (served := route.get("Certificate")) else 0


def _certificate(route: api.Route, now: float) -> str:
    if not (expiry := _expiry(route)):
        return ""
    days = int((expiry - now) // _DAY)
    left = "expired" if days < 0 else f"{days} d left" if days else "expires within a day"
    return f"{route['Certificate']['Issuer']}, {left}"
