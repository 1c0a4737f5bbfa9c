"""The task state machine: the next step of a task, and its status after that step.

    ASSIGNED -> ACCEPTED -> PREPARING -> READY -> STARTING -> RUNNING -> COMPLETE

A READY task starts when its desired state is RUNNING (for a job: COMPLETE) and all nodes of its networks know its
addresses. A desired state of SHUTDOWN or higher leads to SHUTDOWN from every state that is not final. A task that fails
before the state STARTING becomes REJECTED; any other task that fails becomes FAILED.

Docker Swarm's agent has the same states and messages.
"""

import dataclasses
from dataclasses import dataclass
from enum import Enum

from core.model import ContainerStatus, PortConfig, PublishMode, Readiness, Task, TaskState, TaskStatus
from core.settings import ready


class Call(Enum):
    """The methods of `Controller` that a step may call."""

    PREPARE = "prepare"
    START = "start"
    WAIT = "wait"
    SHUTDOWN = "shutdown"


@dataclass(frozen=True, slots=True)
class Step:
    call: Call | None
    """None if the step only changes the state."""
    reaches: TaskState
    """The state after a successful call."""
    message: str


@dataclass(frozen=True, slots=True)
class Observed:
    """The container's properties that the controller has read from the engine."""

    container: ContainerStatus | None = None
    ports: tuple[PortConfig, ...] = ()
    reason: str = ""
    """An explanation, if a restart or power loss of the host ended the container with exit code 0, or if a
    `pre_stop` hook has failed; else empty."""
    readiness: Readiness | None = None
    code: str = ""
    """The StatusCode for `reason`, if one applies."""
    output: str = ""
    """See `TaskStatus.output`."""


_WAIT = Step(Call.WAIT, TaskState.COMPLETE, "finished")
_SHUTDOWN = Step(Call.SHUTDOWN, TaskState.SHUTDOWN, "shutdown")
_STEPS = {
    TaskState.ASSIGNED: Step(None, TaskState.ACCEPTED, "accepted"),
    TaskState.ACCEPTED: Step(None, TaskState.PREPARING, "preparing"),
    TaskState.PREPARING: Step(Call.PREPARE, TaskState.READY, "prepared"),
    TaskState.READY: Step(None, TaskState.STARTING, "starting"),
    TaskState.STARTING: Step(Call.START, TaskState.RUNNING, "started"),
    TaskState.RUNNING: _WAIT,
}


def next_step(observed: TaskState, desired: TaskState, released: bool, connected: bool = True) -> Step | None:
    """Return the step to take now, or None if there is none.

    A task starts only after it is `connected`, which means that all nodes of its networks know its addresses. A running
    task is shut down only after it is `released`, which means that no node sends it new connections.
    """
    if is_final(observed):
        return None
    if desired >= TaskState.SHUTDOWN:
        return _WAIT if observed == TaskState.RUNNING and not released else _SHUTDOWN
    if observed == TaskState.READY and (desired < TaskState.RUNNING or not connected):
        return None
    return _STEPS[max(observed, TaskState.ASSIGNED)]


def succeeded(status: TaskStatus, step: Step, observed: Observed, now: int) -> TaskStatus:
    return TaskStatus(
        timestamp=now,
        state=step.reaches,
        message=step.message,
        err=observed.reason if is_final(step.reaches) else "",
        container=observed.container or status.container,
        ports=observed.ports or status.ports,
        started_at=now if step.reaches is TaskState.RUNNING else status.started_at,
        readiness=observed.readiness or status.readiness,
        has_written=status.has_written,
        fetched_at=status.fetched_at,
        code=observed.code if is_final(step.reaches) else "",
    )


def failed(status: TaskStatus, reason: str, observed: Observed, now: int) -> TaskStatus:
    """Return the status after a permanent failure: REJECTED if the task had not reached STARTING, else FAILED."""
    not_started = status.state < TaskState.STARTING
    return dataclasses.replace(
        status,
        timestamp=now,
        state=TaskState.REJECTED if not_started else TaskState.FAILED,
        err=reason,
        output=observed.output,
        container=observed.container or status.container,
        readiness=observed.readiness or status.readiness,
    )


def checked(status: TaskStatus, readiness: Readiness, now: int) -> TaskStatus:
    """Return the status with a new result of the check of its ports. A starting task also gets the reason as text."""
    err = f"not ready: {ready.reason(readiness)}" if status.state is TaskState.STARTING else status.err
    return dataclasses.replace(status, timestamp=now, err=err, readiness=readiness)


def delayed(status: TaskStatus, reason: str, now: int) -> TaskStatus:
    """Return the status with the reason why the task cannot start yet. The next step that succeeds clears it."""
    return dataclasses.replace(status, timestamp=now, err=reason)


def withdrawn(status: TaskStatus, reason: str, now: int) -> TaskStatus:
    """Return the status without the container's address, so that no node sends new connections to an unhealthy task."""
    container = status.container and dataclasses.replace(status.container, address="")
    return dataclasses.replace(status, timestamp=now, err=reason, container=container)


def updated(task: Task, update: Task) -> Task:
    """Return `update`, or `task` if `update` would lower the desired state."""
    return update if update.desired_state >= task.desired_state else task


def is_final(state: TaskState) -> bool:
    return state > TaskState.RUNNING


def has_ended_early(task: Task, state: TaskState) -> bool:
    """Return whether the task ended in `state` before the managers stopped it. A job's completion does not count."""
    return is_final(state) and task.desired_state < TaskState.SHUTDOWN and state is not task.desired_state


def is_routed(task: Task) -> bool:
    """Return whether nodes forward connections to the task. They must remove their routes before the task stops."""
    return bool(task.addresses) or any(port.publish_mode == PublishMode.INGRESS for port in task.ports)
