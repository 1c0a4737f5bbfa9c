"""Wait for conditions with a timeout that suits slow machines."""

import asyncio
import time
from collections.abc import Callable

TIMEOUT = 60.0
"""The default timeout in seconds, long enough for slow machines."""


def wait_for[T](what: str, condition: Callable[[], T], timeout: float = TIMEOUT) -> T:
    """Call `condition` until it returns a true value, and return this value.

    Raises AssertionError after `timeout` seconds, with the description `what` and the last value.
    """
    begin = time.monotonic()
    while True:
        start = time.monotonic()
        value = condition()
        if value:
            return value
        now = time.monotonic()
        if now > begin + timeout:
            raise AssertionError(f"{what}: did not happen within {timeout:g} s; last seen: {value!r}")
        # If the condition or the awaited work takes long, pause longer, so that the work gets the processor.
        time.sleep(min(max(now - start, 0.1, min((now - begin) / 20, 0.3)), 1))


async def eventually[T](what: str, condition: Callable[[], T]) -> T:
    """Do the same as `wait_for` without blocking the event loop."""
    end = time.monotonic() + TIMEOUT
    while not (value := condition()):
        if time.monotonic() > end:
            raise AssertionError(f"{what}: did not happen within {TIMEOUT:g} s; last seen: {value!r}")
        await asyncio.sleep(0.02)
    return value
