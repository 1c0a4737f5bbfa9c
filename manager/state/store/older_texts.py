"""Adds the codes that versions before 0.7.0 do not have to their state, by reading its texts.

Such state comes from old logs, snapshots and backups, from the reports of older nodes, and from each log entry below
feature level 9, which has no room for the codes. No other code of the managers reads a stored text to decide.

The texts here are those of the released versions, so they never change. While older managers may be in the cluster,
this version must write the same ones.
"""

import re
from dataclasses import replace
from typing import TypeVar, cast

from core.model import (
    Node,
    Service,
    StatusCode,
    StoreObject,
    Task,
    TaskState,
    TaskStatus,
    UpdateDetails,
    UpdateFailure,
    Volume,
)
from core.settings.port_handover import STILL_BOUND, TAKEN_OVER, Takeover

T = TypeVar("T", bound=StoreObject)

_BY_MESSAGE = {
    "waiting for the previous slot": StatusCode.WAITS_FOR_SLOT,
    "stopped before it had a node": StatusCode.NEVER_PLACED,
    "assigned node no longer meets constraints": StatusCode.REJECTED_BY_MANAGER,
    "assigned node no longer has the reserved resources": StatusCode.REJECTED_BY_MANAGER,
    "assigned node can no longer encrypt networks": StatusCode.REJECTED_BY_MANAGER,
    "assigned node has a disk or an engine that hangs": StatusCode.REJECTED_BY_MANAGER,
}
_BY_PART_OF_ERROR = {
    "its host lost power or was restarted": StatusCode.HOST_RESTARTED,
    "was removed, but not by pyswarm": StatusCode.REMOVED,
    "(OOM)": StatusCode.OUT_OF_MEMORY,
}
_EXITED = re.compile(r"task: non-zero exit \(-?\d+\)")
_START_FAILED = "starting container failed: "
_WAITS_FOR_DATA = "waits for its data: "
_BLOCKED = re.compile(r"waits for service .+? to (start|be healthy|complete): ")
_TAKEOVERS = {TAKEN_OVER: Takeover.DONE, STILL_BOUND: Takeover.STILL_BOUND}
_UPDATE_WAITS = re.compile(r": task \S+ waits: .*", re.DOTALL)
_TASK_FAILED = re.compile(r"(?:due to failure or early termination of|because) task ([^\s:;]+):? ?(.*)", re.DOTALL)
_CANARY_FAILED = re.compile(r"because of the canary's errors: (.+)", re.DOTALL)


def with_codes(item: T) -> T:
    """Return the object with the codes that its texts stand for. Codes that it has already stay."""
    if isinstance(item, Task):
        return cast(T, _task_with_codes(item))
    if isinstance(item, Service) and _BLOCKED.match(item.wait_reason):
        return cast(T, replace(item, is_blocked=True))
    if isinstance(item, Volume):
        return cast(T, _volume_with_codes(item))
    if isinstance(item, Node) and item.port_errors:
        return cast(T, _node_with_codes(item))
    return item


def _task_with_codes(task: Task) -> Task:
    if (status := status_with_code(task.status)) is not task.status:
        task = replace(task, status=status)
    streak = task.failures
    if streak is not None and (last := status_with_code(streak.last)) is not streak.last:
        task = replace(task, failures=replace(streak, last=last))
    return task


def status_with_code(status: TaskStatus) -> TaskStatus:
    if not status.start_failed and status.err.startswith(_START_FAILED):
        status = replace(status, start_failed=True)
    code = "" if status.code else _code_of(status)
    return replace(status, code=code) if code else status


def _code_of(status: TaskStatus) -> str:
    if status.message in _BY_MESSAGE:
        return _BY_MESSAGE[status.message]
    if not status.err:
        return ""
    if status.state <= TaskState.RUNNING:  # the error of a waiting task may quote that of its dependency
        return StatusCode.WAITS_FOR_DATA if status.err.startswith(_WAITS_FOR_DATA) else ""
    if _EXITED.fullmatch(status.err):
        return StatusCode.EXITED
    return next((code for part, code in _BY_PART_OF_ERROR.items() if part in status.err), "")


def _volume_with_codes(volume: Volume) -> Volume:
    left, transfer = volume.left, volume.transfer
    if left is not None and left.reason == "has another volume of this name":
        volume = replace(volume, left=replace(left, is_other_copy=True))
    if left is not None and left.reason == "has lost the volume":
        volume = replace(volume, left=replace(left, was_missing=True))
    if transfer is not None and transfer.error == "it was cancelled":
        volume = replace(volume, transfer=replace(transfer, is_cancelled=True))
    return volume


def _node_with_codes(node: Node) -> Node:
    errors = (
        replace(error, takeover=error.takeover or _TAKEOVERS.get(error.message, "")) for error in node.port_errors
    )
    return replace(node, port_errors=tuple(errors))


def details_in(message: str) -> UpdateDetails:
    """Return the details of an update's message from before feature level 8."""
    summary = _UPDATE_WAITS.sub("", message).removeprefix("rollback completed: ")
    if match := _TASK_FAILED.search(summary):
        cause = match[2].removeprefix("; ")
        if cause.startswith("has "):
            cause = f"it {cause}"
        return UpdateDetails(summary, UpdateFailure(match[0], match[1], cause))
    if match := _CANARY_FAILED.search(summary):
        return UpdateDetails(summary, UpdateFailure(match[0], cause=match[1]))
    return UpdateDetails(summary, is_requested=summary == "manually requested rollback")
