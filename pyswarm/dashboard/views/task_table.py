"""The table of tasks on the pages of services and nodes, and on the page with search results."""

from collections.abc import Sequence
from functools import lru_cache

from pyswarm.client.formatting import natural_sort_key, seconds_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.figures import usage_columns
from pyswarm.dashboard.views.parts import Cell, Column, Context, View, age, cell, link, table
from pyswarm.dashboard.views.ports import task_ports
from pyswarm.dashboard.views.reasons import marked_up
from pyswarm.dashboard.views.tasks import (
    Slot,
    is_on_down_node,
    is_running,
    is_unhealthy,
    is_wanted,
    name_of,
    node_name,
    run_of,
    state_since,
    tone_of,
    why_stopped,
)

_key = lru_cache(maxsize=4096)(natural_sort_key)


def tasks_table(context: Context, slots: Sequence[Slot], title: str = "Tasks", empty: str = "") -> View:
    """Return a table of tasks. Tasks that do not run come first, then tasks that replace a failed task.

    On the page of a cron job, the tasks of newer runs come first.
    """
    cluster = context.cluster

    def node(slot: Slot) -> str:
        return node_name(cluster.nodes, slot.task.get("NodeID", ""))

    def order(slot: Slot) -> tuple[tuple[tuple[str, int], ...], int, str]:
        service = cluster.services.get(slot.task["ServiceID"])
        return _key(service["Spec"]["Name"]) if service else (), slot.task.get("Slot", 0), node(slot)

    def show_name(slot: Slot) -> Cell:
        return cell(name_of(cluster, slot.task), to=link("task", slot.task["ID"]))

    def show_node(slot: Slot) -> Cell:
        return cell(node(slot), to=link("node", slot.task["NodeID"]) if node(slot) else "")

    usage: list[Column[Slot]] = usage_columns(context.usage.tasks, lambda slot: slot.task["ID"])
    columns: list[Column[Slot]] = [
        Column("Task", show_name, order),
        Column("Run", lambda slot: run_of(cluster, slot.task), _newest_run_first, is_minor=True),
        Column(
            "State", lambda slot: show_state(cluster, slot.task), lambda s: str(show_state(cluster, s.task)["text"])
        ),
        Column("Since", lambda slot: age(state_since(cluster, slot.task)), lambda s: -state_since(cluster, s.task)),
        *(
            []
            if context.page.path[:1] == ("node",)
            else [Column("Node", show_node, lambda s: natural_sort_key(node(s)))]
        ),
        *usage,
        Column("Ports", lambda slot: task_ports(cluster, slot.task), is_minor=True),
        Column("Stop reason", lambda slot: why_stopped(slot.task), is_minor=True),
        Column("Last error", _show_error, lambda slot: -_failed_at(slot), is_minor=True),
    ]
    rows = sorted(slots, key=lambda slot: (is_running(cluster, slot.task), -_failed_at(slot), order(slot)))
    if context.page.path[:1] == ("service",):
        rows.sort(key=_newest_run_first)
    return table(context.page, columns, rows, lambda slot: slot.task["ID"], title=title, empty=empty)


def show_state(cluster: Cluster, task: api.ShortTask) -> View:
    if is_on_down_node(cluster, task):
        return cell("node is down", tone="bad" if is_wanted(task) else "idle")
    if is_unhealthy(task):
        return cell("unhealthy", tone="bad")
    return cell(task["Status"]["State"] + (" (canary)" if task.get("Canary") else ""), tone=tone_of(task))


def error_of(task: api.ShortTask) -> str:
    """Return why the task has failed, was killed, waits or is unhealthy."""
    status = task["Status"]
    warning = "" if status["State"] == "running" else status.get("Warning", "")
    return status.get("Err") or warning


def _show_error(slot: Slot) -> Cell:
    error, failed = error_of(slot.task), slot.last_failure
    if error or failed is None:
        return error and marked_up(error)
    text = error_of(failed) or failed["Status"]["State"]
    has_recovered = slot.task["Status"]["State"] in ("running", "complete")
    return cell(text, at=_since(failed), to=link("task", failed["ID"]), brief=has_recovered)


def _newest_run_first(slot: Slot) -> float:
    return -seconds_of(slot.task.get("ScheduledAt", ""))


def _since(task: api.ShortTask) -> float:
    return seconds_of(task["Status"]["Timestamp"])


def _failed_at(slot: Slot) -> float:
    return _since(slot.last_failure) if slot.last_failure else 0.0
