"""The errors of the work on a task: it has failed, or the call must be retried."""

from core.model import StatusCode


class TaskError(Exception):
    """The task has failed. Users see the message as the task's error."""

    def __init__(self, message: str = "", status_code: str = "") -> None:
        super().__init__(message)
        self.status_code = status_code
        """A StatusCode, if one applies."""


class ExitError(TaskError):
    """The task's process ended with an exit code other than 0."""

    def __init__(self, code: int, cause: str = "", status_code: str = "") -> None:
        message = f"task: non-zero exit ({code})" + (f": {cause}" if cause else "")
        super().__init__(message, status_code or ("" if cause else StatusCode.EXITED))
        self.code = code


class OutOfMemoryError(ExitError):
    """The kernel has killed the task's process for lack of memory, within the task's limit or on the host."""

    def __init__(self, code: int, cause: str = "") -> None:
        super().__init__(code, cause, StatusCode.OUT_OF_MEMORY)


class HostMemoryError(OutOfMemoryError):
    """The host has run out of memory."""

    def __init__(self, code: int) -> None:
        super().__init__(code, "its node ran out of memory (OOM)")


class UnhealthyError(TaskError):
    """The task's process runs, but its health check fails."""


class TemporaryError(Exception):
    """The engine does not answer or is busy. The same call may succeed later."""


class BlockedError(TemporaryError):
    """Something keeps the task from starting. The next call waits for its end, so it can follow at once."""
