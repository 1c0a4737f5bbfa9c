"""Runs functions in another network namespace."""

import os
import threading
from collections.abc import Callable
from pathlib import Path

from core.errors import FailedPrecondition


def call_inside[T](pid: int, function: Callable[[], T]) -> T:
    """Return the result of `function`, or raise its exception.

    Raises FailedPrecondition if the container's process `pid` has ended.
    """
    return call_in(Path(f"/proc/{pid}/ns/net"), function, "the container's network")


def call_in[T](namespace: Path, function: Callable[[], T], title: str) -> T:
    """Return the result of `function`, or raise its exception. Raises FailedPrecondition if `namespace` is missing."""

    def call() -> T:
        _enter(namespace, title)
        return function()

    return _in_new_thread(call)


def new_namespace() -> int:
    """Return the descriptor of a new namespace. Raises OSError."""

    def create() -> int:
        os.unshare(os.CLONE_NEWNET)
        return os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)

    return _in_new_thread(create)


def _in_new_thread[T](function: Callable[[], T]) -> T:
    """Call `function` in a new thread, because a thread that has entered a namespace stays there."""
    results: list[T] = []
    errors: list[Exception] = []

    def call() -> None:
        try:
            results.append(function())
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=call, name="in-network-namespace")
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]


def _enter(path: Path, title: str) -> None:
    try:
        with path.open("rb", buffering=0) as namespace:
            os.setns(namespace, os.CLONE_NEWNET)
    except OSError as error:
        raise FailedPrecondition(f"{title} cannot be entered: {error}") from error
