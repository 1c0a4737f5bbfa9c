"""Repeats a single request after a lost connection, or while the cluster has no leader.

A request is repeated only if that cannot change something twice. A remote client repeats it once, with a manager that
works. A command that waits repeats it for 30 s, also on the local socket.
"""

import math
import time
from collections.abc import Callable
from enum import Enum, auto
from typing import Protocol

from core.errors import MAY_BE_MADE, PyswarmError, Unavailable
from pyswarm.client.errors import ApiError, CannotConnect, ConnectionLost, TimedOut
from pyswarm.client.retry import INTERVAL, QUIET_TIME, SHORT_TIMEOUT, is_temporary, waiting_note
from pyswarm.client.time_limit import TimeLimit


class Effect(Enum):
    """The effect of a request. It decides whether the request may be sent again after a lost response."""

    READ = auto()
    GUARDED_CHANGE = auto()
    """The request has an id or names a version, so the cluster carries it out at most once."""
    CHANGE = auto()
    """It is sent again only if the daemon has certainly not carried it out."""
    UPLOAD = auto()
    """Its body can be read only once."""


class Outcome(Enum):
    """Whether a client's change was made, or only may have been made."""

    MADE = auto()
    UNKNOWN = auto()


_CHANGES = (Effect.CHANGE, Effect.GUARDED_CHANGE)


class Managers(Protocol):
    """A tunnel that can lead to one of several managers."""

    @property
    def can_fail_over(self) -> bool: ...

    def check_manager(self) -> None: ...


class Failover:
    """Threads may share it."""

    def __init__(self, managers: Managers | None, limit: TimeLimit) -> None:
        self._managers = managers
        self._limit = limit
        self.warn: Callable[[str], None] | None = None
        """Set for a command that waits. It gets the reason for a long wait."""
        self.lost_connections = 0
        self._has_reached_daemon = False
        self._outcome: Outcome | None = None
        self._is_in_outage = False

    @property
    def interrupted_change(self) -> Outcome | None:
        """None, unless the last request has met an outage, and a change was or may have been made."""
        return self._outcome if self._is_in_outage else None

    def run[T](self, attempt: Callable[[], T], effect: Effect) -> T:
        """Return the result of `attempt`, which sends the request.

        Raise TimedOut at the end of the time limit. The error says if a change may have been made.
        """
        first_failure = math.inf
        may_be_made = False
        has_warned = False
        while True:
            start = time.monotonic()
            try:
                result = attempt()
            except PyswarmError as error:
                is_first = first_failure == math.inf
                first_failure = min(first_failure, time.monotonic())
                waited = time.monotonic() - first_failure
                self._note(error, effect)
                if not _is_outage(error, is_first):
                    raise _final_error(error, effect, may_be_made) from None
                self._limit.note_failure(start if effect is Effect.READ else time.monotonic())
                if self._limit.seconds_left(time.monotonic()) <= 0:
                    is_open = may_be_made or _leaves_change_open(error, effect)
                    raise _with_advice(self._limit.error(error.message), is_open) from None
                if not (_may_repeat(error, effect) and self._has_time(is_first, waited)):
                    raise _final_error(error, effect, may_be_made) from None
                may_be_made = may_be_made or _leaves_change_open(error, effect)
                if self.warn and waited > QUIET_TIME and not has_warned:
                    self.warn(waiting_note(error))
                    has_warned = True
            else:
                self._has_reached_daemon = True
                self._is_in_outage = False
                if effect in _CHANGES:
                    self._outcome = Outcome.MADE
                return result
            time.sleep(INTERVAL)

    def _note(self, error: PyswarmError, effect: Effect) -> None:
        self._is_in_outage = is_temporary(error) or _has_unknown_outcome(error) or isinstance(error, TimedOut)
        if _leaves_change_open(error, effect):
            self._outcome = Outcome.UNKNOWN
        if isinstance(error, ConnectionLost):
            self.lost_connections += 1
        if isinstance(error, ApiError) and is_temporary(error) and self._managers is not None:
            self._managers.check_manager()

    def _has_time(self, is_first: bool, waited: float) -> bool:
        """Return whether the client makes one more attempt. A daemon that was never reached gets none."""
        if not self._has_reached_daemon:
            return False
        if self.warn is not None:
            return waited < SHORT_TIMEOUT
        return is_first and self._managers is not None and self._managers.can_fail_over


def _is_outage(error: PyswarmError, is_first: bool) -> bool:
    """Return whether the error says nothing about the request itself.

    Workers and registries also cause the status 503, so it counts only after another failure: the daemon may be
    starting.
    """
    if _has_unknown_outcome(error) or _was_not_carried_out(error):
        return True
    return is_temporary(error) and not is_first


def _has_unknown_outcome(error: PyswarmError) -> bool:
    if isinstance(error, ApiError):
        return error.has_unknown_outcome
    return isinstance(error, ConnectionLost)


def _was_not_carried_out(error: PyswarmError) -> bool:
    if isinstance(error, ApiError):
        return error.invites_retry
    return isinstance(error, CannotConnect)


def _leaves_change_open(error: PyswarmError, effect: Effect) -> bool:
    """Return whether the request is a change that may have been made in spite of the error."""
    return effect in _CHANGES and (_has_unknown_outcome(error) or isinstance(error, TimedOut))


def _may_repeat(error: PyswarmError, effect: Effect) -> bool:
    if effect is Effect.CHANGE:
        return _was_not_carried_out(error)
    return effect is not Effect.UPLOAD


def _final_error(error: PyswarmError, effect: Effect, may_be_made: bool) -> PyswarmError:
    """Return the error for the caller. `may_be_made` is true if an earlier attempt may have made the change."""
    if not isinstance(error, ApiError):
        return _with_advice(error, may_be_made or _leaves_change_open(error, effect))
    if may_be_made and error.has_unknown_outcome:
        return Unavailable(error.message)  # it has the advice, and a caller may go on trying
    error.follows_unknown_outcome = may_be_made
    return _with_advice(error, may_be_made)


def _with_advice(error: PyswarmError, may_be_made: bool) -> PyswarmError:
    if may_be_made:
        separator = ". " if isinstance(error, ConnectionLost) else "\n"
        error.message += separator + MAY_BE_MADE
        error.args = (error.message,)
    return error
