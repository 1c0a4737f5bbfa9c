"""Finds the view of a page, and adds the cluster's summary, which all pages show."""

from collections.abc import Callable, Mapping
from urllib.parse import parse_qsl, unquote, urlsplit

from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.audit import audit_page, audit_reads
from pyswarm.dashboard.views.find import find_page
from pyswarm.dashboard.views.images import images_page
from pyswarm.dashboard.views.networks import network_page, networks_page
from pyswarm.dashboard.views.nodes import node_page, node_reads, nodes_page
from pyswarm.dashboard.views.parts import Context, Page, View, cell, link, views_in
from pyswarm.dashboard.views.problems import problem_parts, problem_reads
from pyswarm.dashboard.views.risks import risk_parts
from pyswarm.dashboard.views.routes import route_reads, routes_page
from pyswarm.dashboard.views.service import find_service, service_page, service_reads
from pyswarm.dashboard.views.services import pinned_image, services_table
from pyswarm.dashboard.views.stacks import stack_page, stack_reads, stacks_page
from pyswarm.dashboard.views.task import task_page, task_reads
from pyswarm.dashboard.views.tasks import node_name
from pyswarm.dashboard.views.teams import team_reads, teams_page
from pyswarm.dashboard.views.users import user_page, user_reads, users_page
from pyswarm.dashboard.views.volumes import volume_page, volumes_page

_LISTS: Mapping[str, Callable[[Context], View]] = {
    "nodes": nodes_page,
    "stacks": stacks_page,
    "routes": routes_page,
    "networks": networks_page,
    "volumes": volumes_page,
    "images": images_page,
    "teams": teams_page,
    "users": users_page,
    "audit": audit_page,
    "find": find_page,
}
_OBJECTS: Mapping[str, Callable[[Context], View]] = {
    "service": service_page,
    "task": task_page,
    "node": node_page,
    "stack": stack_page,
    "network": network_page,
    "volume": volume_page,
    "user": user_page,
}
"""The pages of single objects. The second part of their path is the object's name or ID."""
_READS = {
    "service": service_reads,
    "task": task_reads,
    "node": node_reads,
    "stack": stack_reads,
    "teams": team_reads,
    "users": user_reads,
    "user": user_reads,
    "audit": audit_reads,
}
_WITH_ROUTES = {"": False, "find": False, "routes": True, "service": True, "stack": True}
"""The pages that show routes, and whether they also show the traffic."""

_USAGE = ("cpu", "memory")
_USAGE_SECONDS = 2
"""Seconds between two measurements of tasks."""
_MAX_MEASURED = 1000
"""If a service has more tasks, only those that the page shows are measured."""

_LOST_SECONDS = 3.0
"""Shorter interruptions, such as a change of the leader, are not shown."""
_FIRST_SERVICE = "pyswarm service create --name web --replicas 3 --publish 8080:80 nginx"


def read_page(address: str) -> Page:
    """Return the page for an address without a host, such as `/service/web?sort=cpu`."""
    parts = urlsplit(address)
    return Page(tuple(unquote(part) for part in parts.path.split("/") if part), dict(parse_qsl(parts.query)))


def reads_for(page: Page, cluster: Cluster) -> list[str]:
    """Return the paths of API calls whose responses the page needs, besides the state that all pages share."""
    kind = page.path[0] if page.path else ""
    own = _READS.get(kind)
    routes = route_reads(cluster.services.values(), _WITH_ROUTES[kind]) if kind in _WITH_ROUTES else []
    return [*(own(cluster, page) if own else []), *routes, *problem_reads(cluster, page)]


def image_to_look_up(page: Page, cluster: Cluster) -> str:
    """Return the image that the page compares with the newest one in its registry, or an empty string.

    Viewers may not ask registries.
    """
    service = find_service(cluster, page) if page.path[:1] == ("service",) else None
    return pinned_image(service) if service and cluster.may_change(service["Spec"]["Name"]) else ""


def usage_query(page: Page, cluster: Cluster, view: View) -> Mapping[str, object] | None:
    """Return the query for the usage of the tasks that `view` shows, or None if it shows no tasks.

    On the page of a service or node, all of its tasks are measured, so that the query stays the same when tasks are
    replaced. If a service has too many tasks, all are measured only while the page sorts them by their usage.
    """
    keys = {row["key"] for part in views_in(view, "parts") for row in views_in(part, "rows")} | set(page.path[1:2])
    tasks = sorted(cluster.tasks.keys() & keys)
    if not tasks:
        return None
    filters, first = {"id": tasks}, cluster.tasks[tasks[0]]
    is_sorted = page.query.get("sort", "").removeprefix("-") in _USAGE
    if page.path[0] == "service" and (is_sorted or len(cluster.tasks_of[first["ServiceID"]]) <= _MAX_MEASURED):
        filters = {"service": [first["ServiceID"]]}
    elif page.path[0] == "node":
        filters = {"node": [first["NodeID"]]}
    return {"filters": filters, "interval": _USAGE_SECONDS}


def view_of(context: Context) -> View:
    """Return the whole view of a page."""
    cluster, path = context.cluster, context.page.path
    common = _common(cluster, context.now)
    if not cluster.is_complete:
        return {"title": "pyswarm", **common, "parts": [] if cluster.lost_at else [{"kind": "loading"}]}
    if not path:
        return {**home(context), **common}
    make = _LISTS.get(path[0]) if len(path) == 1 else _OBJECTS.get(path[0])
    if make is None:
        nothing = {"kind": "empty", "text": "There is no such page."}
        return {"title": "pyswarm", **common, "parts": [nothing]}
    return {**make(context), **common}


def _common(cluster: Cluster, now: float) -> View:
    """Return the summary of the cluster. If the data is outdated, also return the reason."""
    shown: View = {"summary": _summary(cluster), "node": node_name(cluster.nodes, cluster.own_id)}
    if cluster.login is not None:
        shown["user"] = cluster.login["User"]
    if cluster.lost_at is not None and (now > cluster.lost_at + _LOST_SECONDS or not cluster.is_complete):
        shown["lost"] = {"at": cluster.lost_at, "reason": cluster.lost_reason, "managers": cluster.managers}
    return shown


def _summary(cluster: Cluster) -> list[View]:
    managers = [node["ManagerStatus"] for node in cluster.nodes.values() if node.get("ManagerStatus")]
    reachable = sum(manager["Reachability"] == "reachable" for manager in managers)
    ready = sum(node["Status"]["State"] == "ready" for node in cluster.nodes.values())
    counts = [cluster.status_of(service) for service in cluster.services.values()]
    node = node_name(cluster.nodes, cluster.own_id)
    return [
        *([cell(node, to=link("node", cluster.own_id))] if node else []),
        _share("managers", reachable, len(managers)),
        _share("nodes", ready, len(cluster.nodes)),
        _share("tasks", sum(item["Running"] for item in counts), sum(item["Desired"] for item in counts)),
    ]


def _share(noun: str, good: int, total: int) -> View:
    return cell(f"{good:,}/{total:,} {noun}", tone="" if good == total else "busy")


def home(context: Context) -> View:
    cluster = context.cluster
    parts = problem_parts(context)
    if cluster.services:
        parts.append(services_table(context, cluster.services.values()))
    elif not cluster.is_admin:
        parts.append({"kind": "empty", "text": "Your teams have no service yet."})
    else:
        parts.append({"kind": "empty", "text": "No service runs yet. Create one:", "command": _FIRST_SERVICE})
    return {"title": "Services", "area": "services", "parts": [*parts, *risk_parts(context)]}
