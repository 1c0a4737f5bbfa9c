"""The list of stacks, and the page of a stack with its services."""

import json
from dataclasses import dataclass
from urllib.parse import urlencode

from core.settings.labels import STACK
from pyswarm.client.environments import variables_path
from pyswarm.client.formatting import natural_sort_key
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Column, Context, Page, Tone, View, cell, facts, link, missing, table, tabs
from pyswarm.dashboard.views.problems import problem_parts
from pyswarm.dashboard.views.release import release_page, release_path
from pyswarm.dashboard.views.releases import (
    last_release,
    release_buttons,
    releases_of,
    releases_path,
    releases_table,
)
from pyswarm.dashboard.views.routes import has_routes, routes_tables
from pyswarm.dashboard.views.services import services_table
from pyswarm.dashboard.views.tasks import log_part
from pyswarm.dashboard.views.volume_table import volumes_of, volumes_tables

TABS = {"": "Services", "releases": "Releases", "logs": "Logs"}
_FIRST_STACK = "pyswarm stack deploy -c docker-compose.yml shop"


@dataclass(frozen=True)
class _Stack:
    name: str
    services: int
    running: int
    desired: int
    has_stopped: bool


def stacks_page(context: Context) -> View:
    columns: list[Column[_Stack]] = [
        Column("Stack", lambda item: cell(item.name, to=link("stack", item.name)), lambda s: natural_sort_key(s.name)),
        Column("Services", lambda item: str(item.services), lambda item: item.services, is_number=True),
        Column("Running", _show_count, lambda item: item.running - item.desired),
    ]
    found = [_count(context.cluster, name, services) for name, services in _stacks(context.cluster).items()]
    rows = sorted(found, key=lambda item: (item.running >= item.desired, natural_sort_key(item.name)))
    part = table(context.page, columns, rows, lambda item: item.name, title="Stacks")
    if not rows:
        part = {"kind": "empty", "text": "No stack is deployed yet. Deploy a compose file:", "command": _FIRST_STACK}
    return {"title": "Stacks", "area": "stacks", "parts": [part]}


def stack_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    match page.path[1:]:
        case [name] if cluster.may_change(name):  # viewers may not read the variables
            return [releases_path(name), variables_path(name)]
        case [name, "releases", number]:
            return [releases_path(name), release_path(name, number)]
    return [releases_path(name) for name in page.path[1:2]]


def stack_page(context: Context) -> View:
    name = context.page.path[1]
    match context.page.path[2:]:
        case ["releases", number]:
            return release_page(context, name, number)
    services = _stacks(context.cluster).get(name)
    if services is None:
        return {**missing("stack", name), "area": "stacks"}
    releases, tab = releases_of(context.cluster, name), context.page.path[2:]
    running = _show_count(_count(context.cluster, name, services))
    shown = facts(Services=str(len(services)), Running=running, Release=last_release(releases))
    actions = release_buttons(releases) if context.has_buttons(name) else None
    if tab == ("releases",):
        parts = [releases_table(context, releases) | {"links": _response_times(services)}]
    elif tab == ("logs",):
        parts = [_log(name, services)]
    else:
        parts = [*_services(context, services), *_variables(context, name)]
    return {
        "title": name,
        "area": "stacks",
        "heading": {"facts": shown, "tabs": tabs(context.page, ("stack", name), TABS), "actions": actions},
        "parts": parts,
    }


def _response_times(services: list[api.Service]) -> list[View]:
    names = sorted(service["Spec"]["Name"] for service in services if has_routes(service))
    return [cell(f"Response times of {name}", to=link("service", name, "day")) for name in names]


def _services(context: Context, services: list[api.Service]) -> list[View]:
    return [
        *problem_parts(context),
        services_table(context, services, title=""),
        *routes_tables(context, services),
        *volumes_tables(context, volumes_of(context.cluster, services)),
    ]


def _variables(context: Context, stack: str) -> list[View]:
    """Return a table with the names of the stack's stored variables. The browser never gets their values."""
    stored = context.cluster.response(variables_path(stack))
    if not (stored and stored["Variables"] and context.cluster.may_change(stack)):
        return []
    columns: list[Column[str]] = [Column("Name", str)]
    return [table(context.page, columns, stored["Variables"].keys(), str, title="Stored variables")]


def _log(name: str, services: list[api.Service]) -> View:
    """Return the part with one log of all services. It has their IDs, so that the log begins again if they change."""
    query = urlencode({"filters": json.dumps({"label": [f"{STACK}={name}"]})})
    return {**log_part(None, f"/pyswarm/services/logs?{query}"), "services": sorted(item["ID"] for item in services)}


def _stacks(cluster: Cluster) -> dict[str, list[api.Service]]:
    """Return the services of each stack by the stack's name."""
    found: dict[str, list[api.Service]] = {}
    for service in cluster.services.values():
        if stack := (service["Spec"].get("Labels") or {}).get(STACK):
            found.setdefault(stack, []).append(service)
    return found


def _count(cluster: Cluster, name: str, services: list[api.Service]) -> _Stack:
    counts = [cluster.status_of(service) for service in services]
    running, desired = sum(c["Running"] for c in counts), sum(c["Desired"] for c in counts)
    return _Stack(name, len(services), running, desired, any(service.get("Stopped") for service in services))


def _show_count(stack: _Stack) -> View:
    if stack.has_stopped and not stack.desired:
        return cell("stopping" if stack.running else "stopped", tone="idle")
    tone: Tone = "good" if stack.running >= stack.desired else "busy" if stack.running else "bad"
    return cell(f"{stack.running}/{stack.desired}", tone=tone)
