"""The errors after which a control call is made again, and the decorators that declare them in `api`."""

from collections.abc import Callable
from enum import Enum

from core.errors import NoQuorum, NotLeader, Unavailable, UnknownOutcome


class NotConnected(Unavailable):
    """The leader could not be reached, so the call was not sent."""


class Retry(Enum):
    """The errors after which a call is made again."""

    READ = (Unavailable,)
    WRITE = (NotLeader, NoQuorum, NotConnected)
    REPEATABLE_WRITE = (Unavailable, UnknownOutcome)


_DECLARED: dict[Callable[..., object], Retry] = {}


def read[Method: Callable[..., object]](method: Method) -> Method:
    """Declare a call that changes nothing."""
    _DECLARED[method] = Retry.READ
    return method


def write[Method: Callable[..., object]](method: Method) -> Method:
    """Declare a change that is retried only after errors that prove that nothing was changed."""
    _DECLARED[method] = Retry.WRITE
    return method


def repeatable_write[Method: Callable[..., object]](method: Method) -> Method:
    """Declare a change that takes effect only once even if it is repeated, for example because of a request id."""
    _DECLARED[method] = Retry.REPEATABLE_WRITE
    return method


def is_write(name: str) -> bool:
    """Return whether `api` declares a change with this name."""
    return any(method.__name__ == name and retry is not Retry.READ for method, retry in _DECLARED.items())


def retry_of(method: Callable[..., object]) -> Retry:
    """Return when a method of `api` is retried. Raises TypeError if it does not declare that."""
    if method not in _DECLARED:
        raise TypeError(f"{method.__qualname__} needs one of the decorators read, write and repeatable_write")
    return _DECLARED[method]
