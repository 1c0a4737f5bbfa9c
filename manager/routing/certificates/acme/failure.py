"""Why an attempt has failed, and when the next one begins."""

from enum import Enum

from core.clock import SECOND

_JITTER = 0.25
_MAX_RETRY_AFTER = 7 * 24 * 3600
"""Seconds: the longest period of Let's Encrypt's rate limits."""


class Cause(Enum):
    """The value is the first and the longest delay in seconds."""

    WAITING = (2, 2)
    """For the routers, or for another job."""
    CHECK = (5, 30)
    """A check before the order has failed. These checks contact no authority, so they can be frequent."""
    SETTING = (3600, 3600)
    """A change of the settings ends the delay."""
    UNAVAILABLE = (5, 600)
    """The authority does not respond, is overloaded, or applies a rate limit."""
    REFUSED = (150, 4 * 3600)
    """At most five attempts fall into one hour, which is Let's Encrypt's limit for failed validations."""

    @property
    def counts(self) -> bool:
        """Whether the failure increases the next delay."""
        return self in (Cause.UNAVAILABLE, Cause.REFUSED)

    @property
    def needs_user(self) -> bool:
        return self in (Cause.CHECK, Cause.SETTING, Cause.REFUSED)


class Failure(Exception):
    """The message says what to do. `retry_after` (seconds) and `code` are from the authority's response."""

    def __init__(self, cause: Cause, message: str, retry_after: float = 0, code: str = "") -> None:
        super().__init__(message)
        self.cause = cause
        self.message = message
        self.retry_after = retry_after
        self.code = code


class NotFoundYet(Failure):
    """The authority does not know an order or its latest state. Let's Encrypt reads from replicas, which can lag."""


def delay_after(failure: Failure, repeats: int, random: float) -> int:
    """Return the nanoseconds until the next attempt, after `repeats` earlier failures. `random` is in [0, 1)."""
    first, longest = failure.cause.value
    backoff: float = min(longest, first * 2 ** min(repeats, 20))
    return int((max(backoff, min(failure.retry_after, _MAX_RETRY_AFTER)) + backoff * _JITTER * random) * SECOND)
