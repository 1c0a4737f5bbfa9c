"""An asyncio event loop with simulated time.

Waiting takes no real time. The same seed always produces the same simulation.
"""

import asyncio
import heapq
import itertools
from asyncio import events
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import Context, copy_context
from random import Random
from typing import Any

THREAD_SECONDS = 0.3
"""The longest time that a call in a worker thread takes."""


class Handle:
    """A scheduled call. Creating it takes less time than creating an `asyncio.Handle`."""

    __slots__ = ("_args", "_callback", "_context")

    def __init__(self, callback: Callable[..., Any], args: tuple[Any, ...], context: Context | None) -> None:
        self._callback: Callable[..., Any] | None = callback
        self._args = args
        self._context = context if context is not None else copy_context()

    def cancel(self) -> None:
        self._callback = None

    def cancelled(self) -> bool:
        return self._callback is None

    def run(self) -> None:
        assert self._callback is not None
        self._context.run(self._callback, *self._args)


class SimulatedLoop(asyncio.AbstractEventLoop):
    """The event loop methods that the product uses.

    `run` raises the first error that a callback raises or `fail` receives.
    """

    def __init__(self, rng: Random) -> None:
        self.now = 1000.0
        self.turns = 0
        """The number of callbacks that have run."""
        self._rng = rng
        self._ready: deque[Handle] = deque()
        self._timers: list[tuple[float, int, Handle]] = []
        self._order = itertools.count()
        self._failure: BaseException | None = None

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self._ready or (self._timers and self._timers[0][0] <= end):
            self._run_ready()
            if self._timers and self._timers[0][0] <= end:
                when, _, handle = heapq.heappop(self._timers)
                self.now = max(self.now, when)
                self._ready.append(handle)
        self.now = end

    @contextmanager
    def running(self) -> Iterator[None]:
        """Make this the running loop of the thread, also between calls of `run`."""
        events._set_running_loop(self)
        try:
            yield
        finally:
            events._set_running_loop(None)

    def _run_ready(self) -> None:
        while self._ready:
            handle = self._ready.popleft()
            if not handle.cancelled():
                self.turns += 1
                try:
                    handle.run()
                except Exception as error:
                    self.fail(error)
            if self._failure is not None:
                failure, self._failure = self._failure, None
                raise failure

    def fail(self, error: BaseException) -> None:
        """Make `run` raise `error`."""
        self._failure = self._failure or error

    # -- the event loop interface

    def time(self) -> float:
        return self.now

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., Any], *args: Any, context: Context | None = None
    ) -> Handle:
        handle = Handle(callback, args, context)
        self._ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., Any], *args: Any, context: Context | None = None
    ) -> Handle:
        return self.call_at(self.now + delay, callback, *args, context=context)

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., Any], *args: Any, context: Context | None = None
    ) -> Handle:
        handle = Handle(callback, args, context)
        heapq.heappush(self._timers, (when, next(self._order), handle))
        return handle

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self)

    def create_task(self, coro: Any, *, name: str | None = None, context: Context | None = None) -> asyncio.Task[Any]:
        return asyncio.Task(coro, loop=self, name=name, context=context)

    def spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Start a task, also outside of `run`. An error of the task ends the simulation."""
        task = self.create_task(work)
        task.add_done_callback(self._raise_error_of)
        return task

    def _raise_error_of(self, task: asyncio.Task[Any]) -> None:
        error = None if task.cancelled() else task.exception()
        if error is not None:
            self.fail(error)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        """Call `func` after a random delay, to simulate a worker thread. Skip the call if the future was cancelled."""
        future = self.create_future()

        def work() -> None:
            if not future.done():
                try:
                    future.set_result(func(*args))
                except Exception as error:
                    future.set_exception(error)

        self.call_later(self._rng.uniform(0, THREAD_SECONDS), work)
        return future

    def get_debug(self) -> bool:
        return False

    def is_closed(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        self.fail(context.get("exception") or AssertionError(context["message"]))
