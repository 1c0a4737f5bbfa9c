"""Stands in for `GET /pyswarm/status`, which daemons of version 0.3.0 and earlier lack. This module does no I/O.

It is the only place in which a client judges tasks. Delete it when support for feature level 5 ends.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pyswarm.client.formatting import seconds_of
from pyswarm.client.progress.report import ENDED
from pyswarm.client.stopping import mode_of
from pyswarm.client.texts.services import task_counts
from pyswarm.common import api

_PHASES = {
    "updating": "updating",
    "paused": "paused",
    "rollback_started": "rolling-back",
    "rollback_paused": "rollback-paused",
}


class _Counts(NamedTuple):
    """Numbers of slots."""

    total: int
    done: int
    active: int
    abandoned: int


def counts_from(service: api.Service) -> api.ServiceStatus:
    """Return the fields of a status that the dashboard needs. `service` has Docker's field `ServiceStatus`."""
    running, desired, completed = task_counts(service)
    return {
        "Running": running,
        "Desired": desired,
        "Completed": completed,
        "Phase": "",
        "Done": running,
        "Total": desired,
    }


def status_from(service: api.Service, tasks: Sequence[api.Task], nodes: Sequence[api.Node]) -> api.ServiceStatus:
    """Return the fields of a status that waiting commands need. `tasks` are the service's up-to-date tasks."""
    is_job = "JobStatus" in service
    is_global = mode_of(service["Spec"]["Mode"]).startswith("Global")
    policy = service["Spec"].get("TaskTemplate", {}).get("RestartPolicy") or {}
    may_end = is_job or policy.get("Condition") in ("none", "on-failure")

    slots = []
    done = 0
    for number, history in enumerate(_tasks_by_slot(tasks, nodes, is_global), start=1):
        is_done = _is_done(history[-1], is_job, may_end)
        slots.append(_slot(number, history, is_done))
        done += is_done
    counts = _Counts(
        total=len(slots) if is_global else _desired_slots(service, is_job),
        done=done,
        active=sum(slot["State"] not in ENDED for slot in slots),
        abandoned=sum(slot["Abandoned"] for slot in slots),
    )

    update = service.get("UpdateStatus") or {}
    phase = _PHASES.get(update.get("State", "")) or _phase_without_update(counts, is_job, is_global)
    message = update.get("Message", "").removeprefix("rollback completed: ")
    has_failed = phase.endswith("paused") or message.startswith("update rolled back")
    return {
        "Phase": phase,
        "Done": counts.done,
        "Total": counts.total,
        "Active": counts.active,
        "Abandoned": counts.abandoned,
        "Slots": slots,
        "UpdateFailure": message if has_failed else "",
        "Awaits": message.partition("; waiting for ")[2],
    }


def _tasks_by_slot(tasks: Sequence[api.Task], nodes: Sequence[api.Node], is_global: bool) -> list[list[api.Task]]:
    """Return the tasks of each slot that is not shut down, oldest first. A global service has a slot on each node."""
    lost = {node["ID"] for node in nodes if node["Status"]["State"] == "down" or _is_drained(node)}
    by_slot: dict[object, list[api.Task]] = {}
    for task in sorted(tasks, key=lambda task: (task.get("Slot", 0), seconds_of(task["CreatedAt"]))):
        is_lost = task.get("NodeID") in lost and _state(task) != "complete"
        if task["DesiredState"] == "remove" or is_lost:
            continue
        slot = task.get("NodeID") if is_global else task.get("Slot", 0)
        by_slot.setdefault(slot, []).append(task)
    return [history for history in by_slot.values() if _state(history[-1]) != "shutdown"]


def _desired_slots(service: api.Service, is_job: bool) -> int:
    mode = service["Spec"]["Mode"]
    sizes = mode[mode_of(mode)] or {}
    return sizes.get("TotalCompletions", 1) if is_job else sizes.get("Replicas", 1)


def _phase_without_update(counts: _Counts, is_job: bool, is_global: bool) -> str:
    is_running_job = is_job and counts.active
    if counts.abandoned and counts.done < counts.total and not is_running_job:
        return "failed"
    if counts.done != counts.total or (is_global and not counts.total):
        return "starting"
    return "running" if counts.active else "complete"


def _is_done(task: api.Task, is_job: bool, may_end: bool) -> bool:
    state = _state(task)
    return (state == "running" and task["DesiredState"] != "shutdown" and not is_job) or (
        state == "complete" and may_end
    )


def _slot(number: int, tasks: Sequence[api.Task], is_done: bool) -> api.Slot:
    task = tasks[-1]
    errors = [other["Status"]["Err"] for other in tasks if other["Status"].get("Err")]
    state = _state(task)
    is_wanted = task["DesiredState"] != "shutdown"
    return {
        "Number": number,
        "NodeID": task.get("NodeID", ""),
        "State": state,
        "Error": errors[-1] if errors and state not in ("running", "complete") else "",
        "Failures": sum(_state(other) == "failed" for other in tasks),
        "Abandoned": state in ENDED and not (is_done or is_wanted),
    }


def _state(task: api.Task) -> str:
    return task["Status"]["State"]


def _is_drained(node: api.Node) -> bool:
    return node.get("Spec", {}).get("Availability") == "drain"
