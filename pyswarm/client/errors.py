"""Errors of calls to the daemon, and of operations that consist of several calls."""

from collections.abc import Callable, Sequence
from typing import TypeVar

from core.errors import FailedPrecondition, OutOfSequence, PyswarmError
from pyswarm.client.formatting import with_own_commands

NOT_FOUND = 404
UNAVAILABLE = 503

DAEMON_PREFIX = "Error response from daemon: "

T = TypeVar("T")


class ApiError(PyswarmError):
    """An error response of the daemon, with its HTTP status."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(DAEMON_PREFIX + with_own_commands(reason))
        self.status = status

    @property
    def is_out_of_sequence(self) -> bool:
        """Whether an update was refused because the object has changed since it was read.

        The refused update has changed nothing, so it can be repeated.
        """
        return self.message.endswith(OutOfSequence().message)


class CannotConnect(FailedPrecondition):
    """No daemon listens on the socket."""


class OperationFailed(PyswarmError):
    """An operation, such as a deployment, has not reached its goal. The message is complete and may have many lines."""


def unless_not_found(call: Callable[..., T], *arguments: object) -> T | None:
    """Return the result of an API call, or None if the daemon answers that the object or path does not exist."""
    try:
        return call(*arguments)
    except ApiError as error:
        if error.status != NOT_FOUND:
            raise
        return None


def fail_if(errors: Sequence[str]) -> None:
    """Raise OperationFailed with one line for each of `errors`, if there are any."""
    if errors:
        raise OperationFailed("\n".join(errors))
