"""Gives the status of an update the details that versions before 0.6.0 had only in its message.

The texts here are those of the released versions, so they never change.
"""

import re
from dataclasses import replace

from core.model import Service, UpdateDetails, UpdateFailure
from manager.state.store import Transaction, View

_UPDATE_WAITS = re.compile(r": task \S+ waits: .*", re.DOTALL)
_TASK_FAILED = re.compile(r"(?:due to failure or early termination of|because) task ([^\s:;]+):? ?(.*)", re.DOTALL)
_CANARY_FAILED = re.compile(r"because of the canary's errors: (.+)", re.DOTALL)


def add_update_details(tx: Transaction) -> None:
    for service in list(tx.services()):
        status = service.update_status
        if status is not None and status.message and status.details is None:
            details = _with_cause(tx, _details_in(status.message))
            tx.change(service, update_status=replace(status, details=details))


def with_update_details(service: Service) -> Service:
    """Return the service with the details that its update's message has. Stored details stay."""
    status = service.update_status
    if status is None or not status.message or status.details is not None:
        return service
    return replace(service, update_status=replace(status, details=_details_in(status.message)))


def _details_in(message: str) -> UpdateDetails:
    summary = _UPDATE_WAITS.sub("", message).removeprefix("rollback completed: ")
    if match := _TASK_FAILED.search(summary):
        cause = match[2].removeprefix("; ")
        if cause.startswith("has "):
            cause = f"it {cause}"
        return UpdateDetails(summary, UpdateFailure(match[0], match[1], cause))
    if match := _CANARY_FAILED.search(summary):
        return UpdateDetails(summary, UpdateFailure(match[0], cause=match[1]))
    return UpdateDetails(summary, is_requested=summary == "manually requested rollback")


def _with_cause(view: View, details: UpdateDetails) -> UpdateDetails:
    """Add the error of the failed task, if the message names only the task."""
    failure = details.failure
    if failure is None or failure.cause:
        return details
    task = view.task(failure.task_id)
    if task is None or not task.status.err:
        return details
    cause = task.status.err
    return UpdateDetails(f"{details.summary}: {cause}", replace(failure, text=f"{failure.text}: {cause}", cause=cause))
