"""Errors of calls to the daemon, and of operations that consist of several calls."""

import re
from collections.abc import Callable, Sequence

from core.errors import (
    KIND_HEADER,
    OUT_OF_SEQUENCE,
    RETRY_HEADER,
    SERVICE_HEADER,
    UNKNOWN_OUTCOME,
    FailedPrecondition,
    PyswarmError,
    Unavailable,
)
from pyswarm.client.formatting import with_own_commands

BAD_REQUEST = 400
UNAUTHORIZED = 401
FORBIDDEN = 403
NOT_FOUND = 404
CONFLICT = 409
UNAVAILABLE = 503
LEADER_TIMEOUT = 504

DAEMON_PREFIX = "Error response from daemon: "
_RETRY_ADVICE = re.compile(r"[.:;] try again[^.\n]*", re.IGNORECASE)


class ApiError(PyswarmError):
    """An error response of the daemon. `header` returns a header of the response, or None."""

    def __init__(self, status: int, reason: str, header: Callable[[str], str | None] = lambda name: None) -> None:
        self.reason = with_own_commands(reason)
        super().__init__(DAEMON_PREFIX + self.reason)
        self.status = status
        self._kind = header(KIND_HEADER) or ""
        self.service = header(SERVICE_HEADER) or ""
        self.invites_retry = header(RETRY_HEADER) is not None
        """Whether the request has changed nothing, and may soon succeed."""
        self.follows_unknown_outcome = False
        """Whether the request was a repetition, and the first one may have made the change."""

    @property
    def kind(self) -> str:
        """Empty for an unknown path."""
        return self._kind

    @property
    def is_out_of_sequence(self) -> bool:
        """Whether an update was refused because the object has changed since it was read.

        The refused update has changed nothing, so it can be repeated.
        """
        return self.kind == OUT_OF_SEQUENCE

    @property
    def has_unknown_outcome(self) -> bool:
        return self.kind == UNKNOWN_OUTCOME or self.status == LEADER_TIMEOUT

    def about(self, subject: str) -> str:
        """Return the reason for a text that names `subject` already, such as `service web`."""
        return self.reason.removeprefix(f"{subject}: ")


def reason_in(error: PyswarmError) -> str:
    """Return the error's message without the words that say that it comes from the daemon."""
    return error.reason if isinstance(error, ApiError) else error.message


class CannotConnect(FailedPrecondition):
    """No daemon listens on the socket."""


class NoResponse(CannotConnect):
    """The daemon's host accepts the connection, but the daemon does not respond."""


class ConnectionLost(Unavailable):
    """The connection has ended after the request was sent."""


class TimedOut(PyswarmError):
    """The daemon has been unavailable for longer than the command's time limit."""


class OperationFailed(PyswarmError):
    """An operation, such as a deployment, has not reached its goal. The message is complete and may have many lines."""


class StoppedWaiting(OperationFailed):
    """A command has given up in an outage. The message says what has become of its change."""


def without_retry_advice(message: str) -> str:
    """Return the message without the daemon's advice to try again, which holds only for a single request."""
    return _RETRY_ADVICE.sub("", message)


def unless_not_found[*Arguments, T](call: Callable[[*Arguments], T], *arguments: *Arguments) -> T | None:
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
