"""Runs calls that may never return, such as those on a lost network filesystem."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar("T")


def in_own_thread(check: Callable[[], T]) -> "asyncio.Future[T]":
    """Start a check in a thread of its own, so that a blocked check delays neither others nor the daemon's end."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()
    threading.Thread(target=lambda: future.set_result(check()), daemon=True).start()
    return asyncio.wrap_future(future)
