"""The page of a task: its state, why it waits or has failed, and the other tasks in its slot."""

from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of, short_id
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.buttons import task_buttons
from pyswarm.dashboard.views.figures import plots
from pyswarm.dashboard.views.history import events_table, history_of
from pyswarm.dashboard.views.images import show_image
from pyswarm.dashboard.views.parts import (
    Column,
    Context,
    Page,
    View,
    age,
    cell,
    facts,
    link,
    missing,
    table,
    tabs,
)
from pyswarm.dashboard.views.placement import placement_table
from pyswarm.dashboard.views.ports import task_ports
from pyswarm.dashboard.views.reasons import marked_up
from pyswarm.dashboard.views.sidecars import group_facts
from pyswarm.dashboard.views.task_table import error_of, show_state
from pyswarm.dashboard.views.tasks import (
    LIVE,
    is_running,
    is_wanted,
    log_part,
    name_of,
    node_name,
    place_of,
    run_of,
    state_since,
    why_stopped,
)

TABS = {"": "Task", "logs": "Logs"}


def task_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    task = cluster.tasks.get(page.path[1] if len(page.path) > 1 else "")
    if task is None or len(page.path) > 2:
        return []
    return [history_of(task["ServiceID"]), *([_explanation_of(task)] if _waits(task) else [])]


def task_page(context: Context) -> View:
    cluster, task_id = context.cluster, context.page.path[1]
    task = cluster.tasks.get(task_id)
    if task is None:
        return {**missing("task", short_id(task_id)), "area": "services"}
    is_log = context.page.path[2:] == ("logs",)
    name = name_of(cluster, task)
    has_shell = is_running(cluster, task) and context.has_buttons(name)
    return {
        "title": name,
        "area": "services",
        "heading": {
            "facts": [*_facts(cluster, task), *group_facts(cluster, task)],
            "tabs": tabs(context.page, ("task", task_id), TABS),
            "actions": task_buttons(name, cluster.has_terminal) if has_shell else None,
        },
        "parts": [log_part(cluster.services.get(task["ServiceID"]), f"/tasks/{task_id}/logs")]
        if is_log
        else _state(context, task),
    }


def _facts(cluster: Cluster, task: api.ShortTask) -> list[View]:
    status = task["Status"]
    node = node_name(cluster.nodes, task.get("NodeID", ""))
    container = status.get("ContainerStatus") or {}
    service = cluster.services.get(task["ServiceID"])
    name = service["Spec"]["Name"] if service else ""
    has_exited = status["State"] not in LIVE and bool(container)
    return facts(
        State=show_state(cluster, task),
        Since=age(state_since(cluster, task)),
        Stop_reason=why_stopped(task),
        Run=run_of(cluster, task),
        Service=cell(name, to=link("service", name)) if name else "",
        Node=cell(node, to=link("node", task["NodeID"])) if node else "",
        Image=show_image(cluster, task["Image"]),
        Ports=task_ports(cluster, task),
        Container=short_id(container.get("ContainerID", "")),
        Exit_code=str(container.get("ExitCode", 0)) if has_exited else "",
        Created=age(seconds_of(task["CreatedAt"])),
    )


def _state(context: Context, task: api.ShortTask) -> list[View]:
    parts: list[View] = []
    if error := error_of(task):
        parts.append({"kind": "text", "tone": "bad", **marked_up(error)})
    explanation = context.cluster.response(_explanation_of(task))
    if explanation and _waits(task):
        parts.append(placement_table(context, explanation))
    parts += plots(context.usage.tasks.get(task["ID"]), task["ID"])
    if history := context.cluster.response(history_of(task["ServiceID"])):
        events = [event for event in history["Events"] if task["ID"] in event.get("Tasks", ())]
        parts.append(events_table(context, events, "What happened"))
    return [*parts, *_others(context, task)]


def _others(context: Context, task: api.ShortTask) -> list[View]:
    """Return a list with a table of the slot's other tasks, from new to old, or an empty list if there are none."""
    service, tasks = context.cluster.services.get(task["ServiceID"]), context.cluster.tasks_of[task["ServiceID"]]
    same = [other for other in tasks.values() if place_of(service, other) == place_of(service, task)]
    others = sorted((o for o in same if o is not task), key=lambda other: -seconds_of(other["CreatedAt"]))
    if not others:
        return []
    nodes = context.cluster.nodes
    columns: list[Column[api.ShortTask]] = [
        Column("Task", lambda other: cell(short_id(other["ID"]), to=link("task", other["ID"]))),
        Column("State", lambda other: show_state(context.cluster, other)),
        Column("Since", lambda other: age(state_since(context.cluster, other)), is_minor=True),
        Column("Node", lambda other: node_name(nodes, other.get("NodeID", ""))),
        Column("Stop reason", why_stopped, is_minor=True),
        Column("Error", lambda other: cell(error_of(other), brief=True) if error_of(other) else ""),
    ]
    return [table(context.page, columns, others, lambda other: other["ID"], title="Other tasks in this place")]


def _waits(task: api.ShortTask) -> bool:
    return is_wanted(task) and not task.get("NodeID")


def _explanation_of(task: api.ShortTask) -> ApiPath[api.Explanation]:
    return ApiPath(f"/pyswarm/tasks/{task['ID']}/explain")
