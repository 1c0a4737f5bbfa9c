"""Builds the messages of updates together with their details, so that no program has to parse a message."""

from dataclasses import replace

from core.model import Task, TaskState, UpdateDetails, UpdateFailure, UpdateState, UpdateStatus

REQUESTED_ROLLBACK = "manually requested rollback"
ROLLED_BACK = "rollback completed"


def with_message(status: UpdateStatus, start: str, failure: UpdateFailure | None = None) -> UpdateStatus:
    """Return the status with a message that consists of `start` and the failure."""
    message = f"{start} {failure.text}" if failure else start
    return replace(status, message=message, details=UpdateDetails(message, failure))


def requested_rollback(now: int) -> UpdateStatus:
    details = UpdateDetails(REQUESTED_ROLLBACK, is_requested=True)
    return UpdateStatus(UpdateState.ROLLBACK_STARTED, started_at=now, message=REQUESTED_ROLLBACK, details=details)


def early_end(task: Task) -> UpdateFailure:
    """Return the failure of an update whose new task has ended by itself."""
    cause = task.status.err or ("exit code 0" if task.status.state is TaskState.COMPLETE else "")
    text = f"due to failure or early termination of task {task.id}: {cause}".rstrip(": ")
    return UpdateFailure(text, task.id, cause)


def task_problem(task: Task, problem: str) -> UpdateFailure:
    """Return the failure of an update whose new task has a problem such as `has found no node`."""
    return UpdateFailure(f"because task {task.id} {problem}", task.id, f"it {problem}")


def canary_errors(counts: str) -> UpdateFailure:
    return UpdateFailure(f"because of the canary's errors: {counts}", cause=counts)


def with_note(failure: UpdateFailure, note: str) -> UpdateFailure:
    cause = f"{failure.cause}; {note}" if failure.cause else note
    return replace(failure, text=f"{failure.text}; {note}", cause=cause)


def details_of(status: UpdateStatus) -> UpdateDetails:
    return status.details or UpdateDetails()


def failure_of(status: UpdateStatus) -> tuple[str, str]:
    """Return the id of the task that made the update fail, and the cause. Both are empty if nothing failed."""
    failure = details_of(status).failure or UpdateFailure()
    return failure.task_id, failure.cause
