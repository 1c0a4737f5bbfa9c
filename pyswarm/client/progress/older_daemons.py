"""Stands in for `GET /pyswarm/status`, which daemons of version 0.3.0 and earlier lack. This module does no I/O.

It is the only place in which a client judges tasks. Delete it when support for feature level 5 ends.
"""

from collections.abc import Sequence

from pyswarm.client.connection import Json
from pyswarm.client.formatting import seconds_of
from pyswarm.client.progress.report import ENDED

_PHASES = {
    "updating": "updating",
    "paused": "paused",
    "rollback_started": "rolling-back",
    "rollback_paused": "rollback-paused",
}


def counts_from(service: Json) -> Json:
    """Return the fields of a status that the dashboard needs. `service` has Docker's field `ServiceStatus`."""
    counts = {key: service["ServiceStatus"].get(f"{key}Tasks", 0) for key in ("Running", "Desired", "Completed")}
    return {**counts, "Phase": "", "Done": counts["Running"], "Total": counts["Desired"]}


def status_from(service: Json, tasks: Sequence[Json], nodes: Sequence[Json]) -> Json:
    """Return the fields of a status that waiting commands need. `tasks` are the service's up-to-date tasks."""
    ((mode, sizes),) = service["Spec"]["Mode"].items()
    is_job, is_global = "JobStatus" in service, mode.startswith("Global")
    lost = {node["ID"] for node in nodes if node["Status"]["State"] == "down" or _is_drained(node)}
    by_slot: dict[object, list[Json]] = {}
    for task in sorted(tasks, key=lambda task: (task.get("Slot", 0), seconds_of(task["CreatedAt"]))):
        if task["DesiredState"] != "remove" and (task.get("NodeID") not in lost or _state(task) == "complete"):
            by_slot.setdefault(task.get("NodeID") if is_global else task.get("Slot", 0), []).append(task)
    policy = service["Spec"].get("TaskTemplate", {}).get("RestartPolicy") or {}
    may_end = is_job or policy.get("Condition") in ("none", "on-failure")
    current = (found for found in by_slot.values() if _state(found[-1]) != "shutdown")
    slots = [{"Number": number, **_slot(found, is_job, may_end)} for number, found in enumerate(current, 1)]
    done, active = sum(slot["Done"] for slot in slots), sum(slot["State"] not in ENDED for slot in slots)
    total = len(slots) if is_global else (sizes or {}).get("TotalCompletions" if is_job else "Replicas", 1)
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


def _slot(tasks: Sequence[Json], is_job: bool, may_end: bool) -> Json:
    task, errors = tasks[-1], [error for task in tasks if (error := task["Status"].get("Err"))]
    state, is_wanted = _state(task), task["DesiredState"] != "shutdown"
    is_done = (state == "running" and is_wanted and not is_job) or (state == "complete" and may_end)
    return {
        "NodeID": task.get("NodeID", ""),
        "State": state,
        "Done": is_done,
        "Error": errors[-1] if errors and state not in ("running", "complete") else "",
        "Failures": sum(_state(other) == "failed" for other in tasks),
        "Abandoned": state in ENDED and not (is_done or is_wanted),
    }


def _state(task: Json) -> str:
    return str(task["Status"]["State"])


def _is_drained(node: Json) -> bool:
    return bool(node.get("Spec", {}).get("Availability") == "drain")
