"""The list of nodes, and the page of a node with its tasks and volumes."""

from collections import Counter

from pyswarm.client.formatting import natural_sort_key
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.buttons import node_buttons
from pyswarm.dashboard.views.figures import plots, show_size, usage_columns
from pyswarm.dashboard.views.last_day import last_day_of, last_day_parts
from pyswarm.dashboard.views.parts import Column, Context, Page, Tone, View, cell, facts, link, missing, table, tabs
from pyswarm.dashboard.views.problems import problem_parts
from pyswarm.dashboard.views.task_table import tasks_table
from pyswarm.dashboard.views.tasks import Slot, is_running, is_wanted, node_name
from pyswarm.dashboard.views.volume_table import folders_tables, volumes_on, volumes_tables

_AVAILABILITIES = {"pause": "paused", "drain": "drained"}


def nodes_page(context: Context) -> View:
    nodes = sorted(context.cluster.nodes.values(), key=lambda node: natural_sort_key(_name(node)))
    return {"title": "Nodes", "area": "nodes", "parts": [nodes_table(context, nodes)]}


def nodes_table(context: Context, nodes: list[api.Node], empty: str = "") -> View:
    """Return a table of nodes, those that are not ready first."""
    tasks = Counter(task["NodeID"] for task in context.cluster.tasks.values() if is_running(context.cluster, task))
    usage: list[Column[api.Node]] = usage_columns(context.usage.nodes, lambda node: node["ID"])
    columns: list[Column[api.Node]] = [
        Column(
            "Node", lambda node: cell(_name(node), to=link("node", node["ID"])), lambda n: natural_sort_key(_name(n))
        ),
        Column("State", show_state, lambda node: str(show_state(node)["text"])),
        Column("Role", show_role, lambda node: str(show_role(node)["text"])),
        Column("Tasks", lambda node: str(tasks[node["ID"]]), lambda node: tasks[node["ID"]], is_number=True),
        *usage,
        Column("Address", lambda node: node["Status"].get("Addr", ""), is_minor=True),
        Column("Message", lambda node: node["Status"].get("Message", ""), is_minor=True),
    ]
    rows = sorted(nodes, key=lambda node: node["Status"]["State"] == "ready")
    return table(context.page, columns, rows, lambda node: node["ID"], title="Nodes", empty=empty)


def find_node(cluster: Cluster, name: str) -> api.Node | None:
    """Return the node with this name or ID, or None. If several nodes have the name, prefer one that is ready."""
    named = (node for node in cluster.nodes.values() if _name(node) == name)
    return cluster.nodes.get(name) or max(named, key=lambda node: node["Status"]["State"] == "ready", default=None)


def node_reads(cluster: Cluster, page: Page) -> list[str]:
    node = find_node(cluster, page.path[1]) if _shows_last_day(cluster, page) else None
    return [last_day_of("nodes", node["ID"])] if node else []


def _shows_last_day(cluster: Cluster, page: Page) -> bool:
    return page.path[2:] == ("day",) and cluster.is_admin


def node_page(context: Context) -> View:
    cluster, name = context.cluster, context.page.path[1]
    node = find_node(cluster, name)
    if node is None:
        return {**missing("node", name), "area": "nodes"}
    buttons = node_buttons(node, has_volumes=bool(volumes_on(cluster, node["ID"])))
    heading: View = {"facts": _facts(node), "actions": buttons if context.has_buttons() else None}
    if cluster.is_admin:
        heading["tabs"] = tabs(context.page, ("node", name), {"": "Tasks", "day": "Last day"})
    return {"title": _name(node), "area": "nodes", "heading": heading, "parts": _parts(context, node["ID"])}


def _parts(context: Context, node_id: str) -> list[View]:
    cluster = context.cluster
    if _shows_last_day(cluster, context.page):
        return last_day_parts(context, last_day_of("nodes", node_id))
    tasks = [Slot(task) for task in cluster.tasks.values() if task.get("NodeID") == node_id and is_wanted(task)]
    return [
        *problem_parts(context),
        *plots(context.usage.nodes.get(node_id), node_id),
        tasks_table(context, tasks, empty="No task runs on this node."),
        *volumes_tables(context, volumes_on(cluster, node_id)),
        *folders_tables(context, node_id),
    ]


def show_state(node: api.Node) -> View:
    """Return the cell with the node's state. For a ready node that takes no tasks, name its availability."""
    state, availability = node["Status"]["State"], node["Spec"]["Availability"]
    if state != "ready":
        return cell(state, tone="bad")
    tone: Tone = "good" if availability == "active" else "idle"
    return cell(_AVAILABILITIES.get(availability, state), tone=tone)


def show_role(node: api.Node) -> View:
    manager = node.get("ManagerStatus")
    if manager is None:
        return cell(node["Spec"]["Role"])
    if manager["Reachability"] != "reachable":
        return cell("manager, unreachable", tone="bad")
    return cell("leader" if manager.get("Leader") else "manager")


def _facts(node: api.Node) -> list[View]:
    description = node.get("Description") or {}
    resources, platform = description.get("Resources") or {}, description.get("Platform") or {}
    labels = ", ".join(f"{key}={value}" for key, value in sorted((node["Spec"].get("Labels") or {}).items()))
    return facts(
        State=show_state(node),
        Role=show_role(node),
        Address=node["Status"].get("Addr", ""),
        NAT=node.get("NatAddress", ""),
        CPUs=f"{resources.get('NanoCPUs', 0) / 10**9:g}",
        Memory=show_size(resources.get("MemoryBytes", 0)),
        Platform=f"{platform.get('OS', '')}/{platform.get('Architecture', '')}",
        pyswarm=description.get("PyswarmVersion", ""),
        Engine=(description.get("Engine") or {}).get("EngineVersion", ""),
        WireGuard=node.get("Tunnel", {}).get("Implementation", ""),
        Labels=labels,
    )


def _name(node: api.Node) -> str:
    return node_name({node["ID"]: node}, node["ID"])
