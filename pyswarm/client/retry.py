"""Repeats a failed request while a command waits for the cluster to complete a change."""

import time
from collections.abc import Callable
from typing import TypeVar

from core.errors import PyswarmError, Unavailable
from pyswarm.client.errors import UNAVAILABLE, ApiError, CannotConnect, OperationFailed

INTERVAL = 0.2
"""Seconds between two requests."""
_TIMEOUT = 30.0
"""The maximum time for retries, in seconds."""
T = TypeVar("T")


def with_retries(call: Callable[[], T], advice: str) -> T:
    """Return the result of `call`. Repeat it for up to 30 s while the cluster has no leader or the daemon is down.

    After that, raise OperationFailed with the last error and `advice`, a sentence about the state of the change.
    Other errors are raised at once.
    """
    end = time.monotonic() + _TIMEOUT
    while True:
        try:
            return call()
        except PyswarmError as error:
            if not _is_temporary(error):
                raise
            if time.monotonic() > end:
                raise OperationFailed(f"{error.message}\n{advice}") from None
        time.sleep(INTERVAL)


def _is_temporary(error: PyswarmError) -> bool:
    if isinstance(error, ApiError):
        return error.status == UNAVAILABLE
    return isinstance(error, CannotConnect | Unavailable)
