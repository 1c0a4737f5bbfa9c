"""Runs functions in another network namespace."""

import ctypes
import os
import threading
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from core.errors import FailedPrecondition

T = TypeVar("T")
_NETWORK_NAMESPACE = 0x40000000  # CLONE_NEWNET


def call_inside(pid: int, function: Callable[[], T]) -> T:
    """Return the result of `function`, or raise its exception.

    Raises FailedPrecondition if the container's process `pid` has ended.
    """
    return call_in(Path(f"/proc/{pid}/ns/net"), function, "the container's network")


def call_in(namespace: Path, function: Callable[[], T], title: str) -> T:
    """Return the result of `function`, or raise its exception. Raises FailedPrecondition if `namespace` is missing."""
    results: list[T] = []
    errors: list[Exception] = []

    def call() -> None:
        try:
            _enter(namespace, title)
            results.append(function())
        except Exception as error:
            errors.append(error)

    # A thread that has entered the namespace stays there. So use a new thread.
    thread = threading.Thread(target=call, name="in-network-namespace")
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]


def _enter(path: Path, title: str) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    try:
        namespace = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        raise FailedPrecondition(f"{title} cannot be entered: {error}") from error
    try:
        if libc.setns(namespace, _NETWORK_NAMESPACE):
            reason = os.strerror(ctypes.get_errno())
            raise FailedPrecondition(f"{title} cannot be entered: {reason}")
    finally:
        os.close(namespace)
