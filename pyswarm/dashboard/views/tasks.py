"""Groups and names the tasks of a service."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from core.settings.stops import StopReason, stop_text
from pyswarm.client.formatting import seconds_of, short_id
from pyswarm.client.progress.report import STATES
from pyswarm.client.texts.services import task_name
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Tone, View

LIVE = frozenset(STATES)
"""States of a task that has not ended. A task with one of these desired states should run."""
FAILED = frozenset({"failed", "rejected"})
_ENDED = frozenset({"complete", "shutdown", "remove"})


@dataclass(frozen=True)
class Slot:
    """A place for one task of a service: its current task, and the older tasks that it has replaced."""

    task: api.ShortTask
    older: Collection[api.ShortTask] = ()
    """From new to old."""

    @property
    def last_failure(self) -> api.ShortTask | None:
        """Return the newest task of the slot that has failed, or None."""
        return next((task for task in (self.task, *self.older) if task["Status"]["State"] in FAILED), None)


def is_wanted(task: api.ShortTask) -> bool:
    return task["DesiredState"] in LIVE


def is_running(cluster: Cluster, task: api.ShortTask) -> bool:
    return is_wanted(task) and task["Status"]["State"] == "running" and not is_on_down_node(cluster, task)


def is_unhealthy(task: api.ShortTask) -> bool:
    """Return whether the task keeps running although its health check fails, as a member of a quorum does."""
    return task["Status"]["State"] == "running" and bool(task["Status"].get("Err"))


def is_on_down_node(cluster: Cluster, task: api.ShortTask) -> bool:
    """Return whether the task had not ended when its node went down."""
    node = cluster.nodes.get(task.get("NodeID", ""))
    return node is not None and node["Status"]["State"] == "down" and task["Status"]["State"] in LIVE


def state_since(cluster: Cluster, task: api.ShortTask) -> float:
    """Return when the task got its state, or when its node went down, in seconds since 1970."""
    is_lost = is_on_down_node(cluster, task)
    return seconds_of(cluster.nodes[task["NodeID"]]["UpdatedAt"] if is_lost else task["Status"]["Timestamp"])


def why_stopped(task: api.ShortTask) -> str:
    """Return why the managers have stopped the task; empty if they have not, or if it has ended by itself."""
    reason = task.get("StopReason", "")
    return "" if reason == StopReason.ENDED else stop_text(reason)


def is_between_runs(service: api.Service) -> bool:
    return "Cron" in service and service["Cron"].get("Run", {}).get("Result") != "running"


def place_of(service: api.Service | None, task: api.ShortTask) -> tuple[int, str]:
    """Return the task's slot. In a global service, each node is a slot. `service` is None if it was removed."""
    slot = task.get("Slot", 0)
    is_replicated_job = service is not None and "ReplicatedJob" in service["Spec"]["Mode"]  # its first slot is 0
    return slot, "" if slot or is_replicated_job else task.get("NodeID", "")


def slots(service: api.Service, tasks: Iterable[api.ShortTask]) -> list[Slot]:
    """Group the tasks of one service by slot.

    A canary runs beside the old task of its slot, so it has a group of its own. A successor that is being prepared
    becomes the current task when the old one stops.
    """
    grouped: dict[tuple[int, str, bool], list[api.ShortTask]] = {}
    for task in tasks:
        is_canary = bool(task.get("Canary")) and is_wanted(task)
        grouped.setdefault((*place_of(service, task), is_canary), []).append(task)
    found = []
    for group in grouped.values():
        if len(group) > 1:
            group.sort(key=_precedence, reverse=True)
        found.append(Slot(group[0], group[1:]))
    return found


def _precedence(task: api.ShortTask) -> tuple[bool, bool, float]:
    return is_wanted(task), is_wanted(task) and "Replaces" not in task, seconds_of(task["CreatedAt"])


def tone_of(task: api.ShortTask) -> Tone:
    state = task["Status"]["State"]
    if state in FAILED or state == "orphaned":
        return "bad"
    if state in _ENDED or not is_wanted(task):
        return "idle"
    return "good" if state == "running" else "busy"


def name_of(cluster: Cluster, task: api.ShortTask) -> str:
    """Return the name that `service ps` shows, but with the hostname for a task of a global service: `web.w1`."""
    service = cluster.services.get(task["ServiceID"])
    name = service["Spec"]["Name"] if service else short_id(task["ServiceID"])
    _, node_id = place_of(service, task)
    return f"{name}.{node_name(cluster.nodes, node_id)}" if node_id else task_name(task, name)


def run_of(cluster: Cluster, task: api.ShortTask) -> str:
    """Return the scheduled time of a cron job's task in the job's time zone; empty for other tasks."""
    if "ScheduledAt" not in task:
        return ""
    service = cluster.services.get(task["ServiceID"])
    job = cluster.service_named(main) if service and (main := main_of(service["Spec"])) else service
    return zoned_time(task["ScheduledAt"], job.get("Cron", {}).get("Timezone", "UTC") if job else "UTC")


def node_name(nodes: Mapping[str, api.Node], node_id: str) -> str:
    """Return the node's hostname, or the beginning of its ID if the node was removed.

    Several nodes can have the same hostname, so links contain the node's ID.
    """
    node = nodes.get(node_id)
    if node is None:
        return short_id(node_id)
    return str((node.get("Description") or {}).get("Hostname") or short_id(node_id))


def log_part(service: api.Service | None, path: str) -> View:
    """Return the page part with the log from the API path `path`. `service` is None if it is not one known service."""
    has_terminal = service and service["Spec"]["TaskTemplate"]["ContainerSpec"].get("TTY")
    return {"kind": "log", "path": path, "terminal": bool(has_terminal)}
