"""Adds the codes that versions before 0.7.0 did not store, by reading their texts.

The texts here are those of the released versions, so they never change.
"""

import re
from dataclasses import replace
from typing import cast

from core.model import (
    DataLeft,
    Node,
    Service,
    StatusCode,
    StoreObject,
    Task,
    TaskState,
    TaskStatus,
    Volume,
)
from core.settings.port_handover import Takeover
from manager.state.store import Transaction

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
_TAKEOVERS = {
    "the ports are being taken over from Docker Swarm": Takeover.DONE,
    "the ports are being taken over from Docker Swarm, and are still in use": Takeover.STILL_BOUND,
}


def add_codes(tx: Transaction) -> None:
    """Write each object that has a code, also if this manager knows the code already."""
    stored: list[StoreObject] = [*tx.tasks(), *tx.services(), *tx.all(Volume), *tx.nodes()]
    for item in map(with_codes, stored):
        if _has_code(item):
            tx.update(item)


def _has_code(item: StoreObject) -> bool:
    if isinstance(item, Task):
        statuses = (item.status, item.failures.last) if item.failures else (item.status,)
        return any(status.code or status.start_failed for status in statuses)
    if isinstance(item, Volume):
        left = item.left or DataLeft()
        return left.is_other_copy or left.was_missing or (item.transfer is not None and item.transfer.is_cancelled)
    if isinstance(item, Node):
        return any(error.takeover for error in item.port_errors)
    return isinstance(item, Service) and item.is_blocked


def with_codes[T: StoreObject](item: T) -> T:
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
    if (status := _status_with_code(task.status)) is not task.status:
        task = replace(task, status=status)
    streak = task.failures
    if streak is not None and (last := _status_with_code(streak.last)) is not streak.last:
        task = replace(task, failures=replace(streak, last=last))
    return task


def _status_with_code(status: TaskStatus) -> TaskStatus:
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
