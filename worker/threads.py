"""Runs calls that may never return, such as those on a lost network filesystem."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future


def in_own_thread[*Arguments, T](function: Callable[[*Arguments], T], *arguments: *Arguments) -> asyncio.Future[T]:
    """Start a call in a thread of its own, so that a blocked call delays neither others nor the daemon's end."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def call() -> None:
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return asyncio.wrap_future(future)
