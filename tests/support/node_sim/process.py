"""Simulated processes, which share one event loop. A process can be killed, or get no CPU time for a while."""

import asyncio
from collections.abc import Callable, Coroutine
from contextvars import Context
from random import Random
from types import SimpleNamespace
from typing import Any, cast

from tests.support.raft_sim.loop import Handle, SimulatedLoop
from tests.support.raft_sim.replacements import RUNNING, SimulatedThread


class Process:
    """One run of a node's daemon. It has the attributes that `SimulatedThread` uses."""

    disk = SimpleNamespace(lag=0.0)

    def __init__(self, loop: ProcessLoop, ip: str) -> None:
        self.ip = ip
        self.is_alive = True
        self.frozen_until = 0.0
        self.thread: SimulatedThread | None = None
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self.context = Context()
        self.context.run(RUNNING.set, cast("Any", self))
        self._loop = loop

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        return self._loop.create_task(work, context=self.context.copy())

    def kill(self) -> None:
        self.is_alive, self.frozen_until = False, 0.0
        if self.thread is not None:
            self.thread.end()
        for task in list(self.tasks):
            task.cancel()

    def before_turn(self) -> None:
        """Do nothing: Raft runs as it does in the product."""

    after_turn = before_turn


def running() -> Process:
    return cast("Process", RUNNING.get())


class ProcessLoop(SimulatedLoop):
    """Delays the callbacks of frozen processes. A killed process only runs the clean-up of its tasks."""

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        self._outside = Context()

    def call_outside(self, delay: float, callback: Callable[[], object]) -> Handle:
        """Call `callback` later, whatever happens to the running process."""
        return self.call_at(self.now + delay, callback, context=self._outside)

    def create_task(self, coro: Any, *, context: Context | None = None, **options: Any) -> asyncio.Task[Any]:  # type: ignore[override]
        task = asyncio.Task(coro, loop=self, context=context, **options)
        process: Any = task.get_context().get(RUNNING)
        if process is not None:
            process.tasks[task] = None
            task.add_done_callback(process.tasks.pop)
            if not process.is_alive:
                task.cancel()
        return task

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        process: Any = RUNNING.get(None)
        if process is not None and process.is_alive and "future" not in context and "task" not in context:
            super().call_exception_handler(context)

    def _run_ready(self) -> None:
        while self._ready:
            handle = self._ready.popleft()
            if handle.cancelled():
                continue
            process: Any = handle._context.get(RUNNING)
            if process is not None and process.frozen_until > self.now:
                self.call_outside(process.frozen_until - self.now, lambda handle=handle: self._ready.append(handle))
            else:
                handle.run()
            if self._failure is not None:
                raise self._failure

    def forget_failure(self) -> None:
        self._failure = None
