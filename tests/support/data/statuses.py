"""Gives a service and its tasks, written as JSON of the API, to the managers' code that computes a status."""

from collections.abc import Sequence
from typing import Any

from core.model import (
    Availability,
    FailureStreak,
    JobStatus,
    Node,
    NodeSpec,
    NodeState,
    NodeStatus,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
    UpdateDetails,
    UpdateFailure,
    UpdateState,
    UpdateStatus,
)
from manager.diagnosis import status_of
from manager.state.store import Store
from pyswarm.daemon.wire.explanation import show_status

Json = Any
_MODES = {
    "Replicated": ServiceMode.REPLICATED,
    "Global": ServiceMode.GLOBAL,
    "ReplicatedJob": ServiceMode.REPLICATED_JOB,
    "GlobalJob": ServiceMode.GLOBAL_JOB,
}


def managers_status(service: Json, tasks: Sequence[Json], nodes: Sequence[Json]) -> Json:
    """Return what `GET /pyswarm/status?slots=1` lists for the service. `tasks` are ordered from old to new."""
    tx, stored = Store().transaction(), _service(service)
    tx.create(stored)
    for node in nodes:
        spec = NodeSpec(availability=Availability[node.get("Spec", {}).get("Availability", "active").upper()])
        tx.create(Node(node["ID"], spec=spec, status=NodeStatus(NodeState[node["Status"]["State"].upper()])))
    failed: dict[int, int] = {}
    for number, task in enumerate(tasks):
        slot = task.get("Slot", 0) + (stored.spec.mode is ServiceMode.REPLICATED_JOB)  # the API counts these from 0
        state = TaskState[task["Status"]["State"].upper()]
        tx.create(
            Task(
                f"t{number:04}",
                service_id=stored.id,
                slot=slot,
                node_id=task.get("NodeID", "n1"),
                spec=stored.spec.task,
                spec_version=stored.spec_version,
                status=TaskStatus(state=state, err=task["Status"].get("Err", "")),
                desired_state=TaskState[task["DesiredState"].upper()],
                job_iteration=task["JobIteration"].get("Index", 0) if "JobIteration" in task else None,
                failures=FailureStreak(failed[slot], last=TaskStatus(state=TaskState.FAILED))
                if slot in failed
                else None,
            )
        )
        if state is TaskState.FAILED:
            failed[slot] = failed.get(slot, 0) + 1
    return show_status(stored, status_of(tx, stored, 0), with_slots=True)


def _service(service: Json) -> Service:
    ((mode, sizes),) = service["Spec"]["Mode"].items()
    policy = service["Spec"].get("TaskTemplate", {}).get("RestartPolicy", {"Condition": "any"})
    spec = ServiceSpec(
        service["Spec"]["Name"],
        mode=_MODES[mode],
        replicas=sizes.get("Replicas"),
        max_concurrent=sizes.get("MaxConcurrent"),
        total_completions=sizes.get("TotalCompletions"),
        task=TaskSpec(restart=RestartPolicy(RestartCondition[policy["Condition"].upper().replace("-", "_")])),
    )
    update, job = service.get("UpdateStatus"), service.get("JobStatus")
    return Service(
        service["ID"],
        spec=spec,
        update_status=update and _update_status(update),
        job_status=job and JobStatus(job["JobIteration"].get("Index", 0)),
    )


def _update_status(update: Json) -> UpdateStatus:
    state, message = UpdateState[update["State"].upper()], update.get("Message", "")
    failure = UpdateFailure(message, "failed-task") if "due to failure" in message else None
    return UpdateStatus(state, message=message, details=UpdateDetails(message, failure))
