"""Repeats requests while a command waits for the cluster to complete a change."""

import time
from collections.abc import Callable

from core.errors import PyswarmError, Unauthenticated, Unavailable
from pyswarm.client.errors import (
    LEADER_TIMEOUT,
    UNAUTHORIZED,
    UNAVAILABLE,
    ApiError,
    CannotConnect,
    OperationFailed,
    StoppedWaiting,
    TimedOut,
    reason_in,
    without_retry_advice,
)

INTERVAL = 0.2
"""Seconds between two requests."""
_CHECK_INTERVAL = 1.0
"""Seconds between two checks of `wait_until`, which may run commands through SSH."""
SHORT_TIMEOUT = 30.0
"""The maximum time for retries, in seconds."""
RESTART_TIMEOUT = 300.0
"""Seconds that suffice for a restart of the daemon, or a reboot of its host."""
QUIET_TIME = 2.0
"""Seconds after which a command says why it waits."""


def with_retries[T](call: Callable[[], T], advice: str) -> T:
    """Return the result of `call`. Repeat it for up to 30 s while the cluster has no leader or the daemon is down.

    After that, raise StoppedWaiting with the last error and `advice`, a sentence about the state of the change.
    The end of the user's login also gets the advice. Other errors are raised at once.
    """
    return across_restarts(call, advice, lambda text: None, SHORT_TIMEOUT)


def across_restarts[T](
    call: Callable[[], T], advice: str, warn: Callable[[str], None], timeout: float = RESTART_TIMEOUT
) -> T:
    """Like `with_retries`, but for `timeout` seconds, and at least 30. After some seconds, `warn` gets the reason.

    The client's own time limit ends the retries earlier.
    """
    begin, has_warned = time.monotonic(), False
    while True:
        try:
            return call()
        except TimedOut as error:
            raise StoppedWaiting(f"{error.message}\n{advice}") from None
        except PyswarmError as error:
            if _has_login_ended(error):
                raise StoppedWaiting(f"{error.message}\n{advice}") from None
            if not is_temporary(error):
                raise
            waited = time.monotonic() - begin
            if waited > max(timeout, SHORT_TIMEOUT):
                raise StoppedWaiting(f"{error.message}\n{advice}") from None
            if waited > QUIET_TIME and not has_warned:
                warn(waiting_note(error))
                has_warned = True
        time.sleep(INTERVAL)


def _has_login_ended(error: PyswarmError) -> bool:
    if isinstance(error, ApiError):
        return error.status == UNAUTHORIZED
    return isinstance(error, Unauthenticated)


def waiting_note(error: PyswarmError) -> str:
    return f"Waiting for the daemon: {without_retry_advice(reason_in(error))}".splitlines()[0]


def wait_until(failure: str, why_not: Callable[[], str], timeout: float = RESTART_TIMEOUT, stable: int = 1) -> None:
    """Wait until `why_not` has returned no reason, and raised no error, `stable` times in a row.

    Unlike `with_retries`, it goes on after any PyswarmError, such as a refused login during a reboot. After `timeout`
    seconds, raise OperationFailed with `failure` and the last reason.
    """
    end, good = time.monotonic() + timeout, 0
    while True:
        try:
            reason = why_not()
        except PyswarmError as error:
            reason = reason_in(error)
        good = 0 if reason else good + 1
        if good >= stable:
            return
        if reason and time.monotonic() > end:
            raise OperationFailed(f"{failure} after {timeout:.0f} s: {reason}")
        time.sleep(_CHECK_INTERVAL)


def is_temporary(error: PyswarmError) -> bool:
    """Return whether the error may end by itself, as during a restart of the daemon or an election."""
    if isinstance(error, ApiError):
        return error.status in (UNAVAILABLE, LEADER_TIMEOUT)
    return isinstance(error, CannotConnect | Unavailable)
