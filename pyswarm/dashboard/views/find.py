"""Finds services, nodes, volumes and tasks by words."""

from collections.abc import Iterable

from pyswarm.client.formatting import natural_sort_key
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.nodes import nodes_table
from pyswarm.dashboard.views.parts import Context, View
from pyswarm.dashboard.views.routes import routes_by_service
from pyswarm.dashboard.views.services import image_of, services_table
from pyswarm.dashboard.views.task_table import show_state, tasks_table
from pyswarm.dashboard.views.tasks import Slot, is_wanted, name_of, node_name
from pyswarm.dashboard.views.volume_table import volumes_tables


def find_page(context: Context) -> View:
    """Return the objects whose names, states or other texts contain all words of the query `q`."""
    cluster, text = context.cluster, context.page.query.get("q", "")
    words = text.lower().split()
    routes = routes_by_service(cluster)
    services = [item for item in cluster.services.values() if _has(words, _of_service(item, routes))]
    names = {node_id: node_name(cluster.nodes, node_id) for node_id in cluster.nodes}
    nodes = [node for node in cluster.nodes.values() if _has(words, _of_node(node, names))]
    nodes.sort(key=lambda node: natural_sort_key(names[node["ID"]]))
    volumes = [item for item in cluster.volumes.values() if _has(words, (item["Name"], item["Hostname"]))]
    tasks = [Slot(task) for task in cluster.tasks.values() if _has(words, _of_task(cluster, task, names))]
    parts = [
        *([services_table(context, services)] if services else []),
        *([nodes_table(context, nodes)] if nodes else []),
        *volumes_tables(context, volumes),
        *([tasks_table(context, tasks)] if tasks else []),
    ]
    nothing = {"kind": "empty", "text": f"Nothing contains “{text}”.", "clear": True}
    return {"title": f"Find {text}", "area": "find", "parts": parts or [nothing]}


def _has(words: Iterable[str], texts: Iterable[str]) -> bool:
    whole = " ".join(texts).lower()
    return all(word in whole for word in words)


def _of_service(service: api.Service, routes: dict[str, list[api.Route]]) -> tuple[str, ...]:
    return service["Spec"]["Name"], image_of(service), *(route["Key"] for route in routes.get(service["ID"], ()))


def _of_node(node: api.Node, names: dict[str, str]) -> tuple[str, ...]:
    status = node["Status"]
    return names[node["ID"]], node["ID"], status["State"], status.get("Addr", ""), node["Spec"]["Availability"]


def _of_task(cluster: Cluster, task: api.ShortTask, names: dict[str, str]) -> tuple[str, ...]:
    """Return the searched texts of a task. If `is_wanted` is false for the task, these are only its IDs and its
    error."""
    status = task["Status"]
    container = (status.get("ContainerStatus") or {}).get("ContainerID", "")
    own = (task["ID"], container, status.get("Err", ""))
    if not is_wanted(task):
        return own
    return (*own, name_of(cluster, task), names.get(task.get("NodeID", ""), ""), str(show_state(cluster, task)["text"]))
