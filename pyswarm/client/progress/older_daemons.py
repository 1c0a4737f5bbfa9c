"""Stands in for `GET /pyswarm/status`, which daemons of version 0.3.0 and earlier lack. This module does no I/O.

It is the only place in which a client judges tasks. Delete it when support for feature level 5 ends.
"""

from collections.abc import Sequence
from itertools import count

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
    mode = mode_of(service["Spec"]["Mode"])
    sizes = service["Spec"]["Mode"][mode] or {}
    is_job, is_global = "JobStatus" in service, mode.startswith("Global")
    lost = {node["ID"] for node in nodes if node["Status"]["State"] == "down" or _is_drained(node)}
    by_slot: dict[object, list[api.Task]] = {}
    for task in sorted(tasks, key=lambda task: (task.get("Slot", 0), seconds_of(task["CreatedAt"]))):
        if task["DesiredState"] != "remove" and (task.get("NodeID") not in lost or _state(task) == "complete"):
            by_slot.setdefault(task.get("NodeID") if is_global else task.get("Slot", 0), []).append(task)
    policy = service["Spec"].get("TaskTemplate", {}).get("RestartPolicy") or {}
    may_end = is_job or policy.get("Condition") in ("none", "on-failure")
    current = [found for found in by_slot.values() if _state(found[-1]) != "shutdown"]
    are_done = [_is_done(found[-1], is_job, may_end) for found in current]
    slots = list(map(_slot, count(1), current, are_done))
    done, active = sum(are_done), sum(slot["State"] not in ENDED for slot in slots)
    total = len(slots) if is_global else sizes.get("TotalCompletions", 1) if is_job else sizes.get("Replicas", 1)
    update = service.get("UpdateStatus") or {}
    phase = _PHASES.get(update.get("State", ""))
    abandoned = sum(slot["Abandoned"] for slot in slots)
    if not phase and abandoned and done < total and not (is_job and active):
        phase = "failed"
    elif not phase:
        phase = "starting" if done != total or (is_global and not slots) else "running" if active else "complete"
    message = update.get("Message", "").removeprefix("rollback completed: ")
    return {
        "Phase": phase,
        "Done": done,
        "Total": total,
        "Active": active,
        "Abandoned": abandoned,
        "Slots": slots,
        "UpdateFailure": message if phase.endswith("paused") or message.startswith("update rolled back") else "",
        "Awaits": message.partition("; waiting for ")[2],
    }


def _is_done(task: api.Task, is_job: bool, may_end: bool) -> bool:
    state = _state(task)
    return (state == "running" and task["DesiredState"] != "shutdown" and not is_job) or (
        state == "complete" and may_end
    )


def _slot(number: int, tasks: Sequence[api.Task], is_done: bool) -> api.Slot:
    task, errors = tasks[-1], [error for task in tasks if (error := task["Status"].get("Err"))]
    state, is_wanted = _state(task), task["DesiredState"] != "shutdown"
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
