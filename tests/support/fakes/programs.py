"""An event loop with a simulated clock, for programs that each have one slow CPU."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import Context, ContextVar, copy_context
from typing import Any

from tests.support.fakes.warp import WarpLoop

_PRECISION = 1e-6
"""Seconds. Because of rounding errors, the clock can be slightly behind a timer that is due."""

_program: ContextVar[Program | None] = ContextVar("program", default=None)


class ProgramLoop(WarpLoop):
    """Runs the callbacks of a Program when the program's CPU is free, and all other callbacks at once."""

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> asyncio.Handle:
        program = _program.get() if context is None else context.get(_program)
        if program is None:
            return super().call_soon(callback, *args, context=context)
        handle = asyncio.Handle(callback, args, self, context)
        program.add(handle)
        return handle

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        program = _program.get() if context is None else context.get(_program)
        if program is None:
            return super().call_at(when, callback, *args, context=context)
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        super().call_at(when, program.add, handle, context=Context())
        return handle


class Program:
    """A program with one thread. Its tasks and timers are late while it computes, as on a real event loop."""

    def __init__(self, loop: ProgramLoop) -> None:
        self._loop = loop
        self._ready: deque[asyncio.Handle] = deque()
        self._idle_at = 0.0
        self._woken = False
        self.computed = 0.0
        """The total CPU time in simulated seconds."""

    def create_task(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        context = copy_context()
        context.run(_program.set, self)
        return self._loop.create_task(work, context=context)

    def compute(self, seconds: float) -> None:
        """Use the CPU for this simulated time before the next callback."""
        self.computed += seconds
        self._idle_at = max(self._idle_at, self._loop.time()) + seconds

    def add(self, handle: asyncio.Handle) -> None:
        self._ready.append(handle)
        self._wake()

    def _wake(self) -> None:
        if not self._woken:
            self._woken = True
            self._loop.call_at(self._idle_at, self._run, context=Context())

    def _run(self) -> None:
        self._woken = False
        while self._ready and self._idle_at <= self._loop.time() + _PRECISION:
            handle = self._ready.popleft()
            if not handle.cancelled():
                handle._run()
        if self._ready:
            self._wake()
