"""The relay's event loop: level-triggered epoll, timers, and callbacks at the end of a turn.

A turn is one poll and the handling of its events.
"""

import heapq
import select
import socket
import time
import traceback
from collections.abc import Callable
from typing import Protocol

READ = select.EPOLLIN
WRITE = select.EPOLLOUT
BROKEN = select.EPOLLERR | select.EPOLLHUP
"""Errors and hang-ups, which epoll always reports."""

MAX_EVENTS = 512
"""The maximum number of events in one turn. It is limited, so that the callbacks at the end of the turn run soon."""
MAX_WAIT = 3600.0
"""The longest wait of one poll, in seconds. It is limited, because timers may be longer than epoll permits."""


class Handler(Protocol):
    def ready(self, events: int) -> None:
        """Handle a socket that is readable, writable or broken."""
        ...

    def abort(self) -> None:
        """End the connection, because `ready` raised an exception."""
        ...


class Timer:
    """A scheduled callback."""

    __slots__ = ("callback",)

    def __init__(self, callback: Callable[[], None]) -> None:
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None


class Loop:
    def __init__(self, report: Callable[[str], None]) -> None:
        """Create a loop. `report` gets the traceback of each exception in a handler or callback."""
        self._report = report
        self._epoll = select.epoll()
        self._handlers: dict[int, Handler] = {}
        self._timers: list[tuple[int, int, Timer]] = []
        """A heap. Each item contains the due time, a sequence number and the timer."""
        self._timer_number = 0
        self._callbacks: list[Callable[[], None]] = []
        self._discarded: list[socket.socket] = []
        self._running = False
        self.now = time.monotonic_ns()
        """The monotonic time at the end of the latest poll, in nanoseconds."""

    def watch(self, sock: socket.socket, events: int, handler: Handler) -> None:
        fd = sock.fileno()
        self._handlers[fd] = handler
        self._epoll.register(fd, events)

    def hand_over(self, sock: socket.socket, handler: Handler) -> None:
        """Replace the handler of a watched socket."""
        self._handlers[sock.fileno()] = handler

    def change(self, sock: socket.socket, events: int) -> None:
        self._epoll.modify(sock.fileno(), events)

    def unwatch(self, sock: socket.socket) -> None:
        fd = sock.fileno()
        del self._handlers[fd]
        self._epoll.unregister(fd)

    def discard(self, sock: socket.socket) -> None:
        """Stop watching the socket, and close it at the end of the turn.

        After an immediate close, a new socket could get the same file descriptor. The new socket's handler would then
        receive the old socket's remaining events.
        """
        self._handlers.pop(sock.fileno(), None)
        self._discarded.append(sock)

    def call_later(self, delay: int, callback: Callable[[], None]) -> Timer:
        """Call `callback` after `delay` nanoseconds."""
        timer = Timer(callback)
        self._timer_number += 1
        heapq.heappush(self._timers, (self.now + delay, self._timer_number, timer))
        return timer

    def at_end_of_turn(self, callback: Callable[[], None]) -> None:
        self._callbacks.append(callback)

    def run(self) -> None:
        """Run turns until `stop` is called."""
        self._running = True
        while self._running:
            self.turn()

    def stop(self) -> None:
        self._running = False

    def turn(self) -> None:
        """Wait for events or a timer, and handle them."""
        ready = self._epoll.poll(self._seconds_to_wait(), MAX_EVENTS)
        self.now = time.monotonic_ns()
        handlers = self._handlers
        for fd, events in ready:
            handler = handlers.get(fd)
            if handler is not None:
                try:
                    handler.ready(events)
                except Exception:
                    self._report(traceback.format_exc())
                    self._run_safely(handler.abort)
        self._run_timers()
        while self._callbacks:
            callbacks, self._callbacks = self._callbacks, []
            for callback in callbacks:
                self._run_safely(callback)
        for sock in self._discarded:
            sock.close()
        self._discarded.clear()

    def _seconds_to_wait(self) -> float:
        while self._timers and self._timers[0][2].callback is None:
            heapq.heappop(self._timers)
        if not self._timers:
            return MAX_WAIT
        return min(MAX_WAIT, max(0, self._timers[0][0] - time.monotonic_ns()) / 1e9)

    def _run_timers(self) -> None:
        while self._timers and self._timers[0][0] <= self.now:
            callback = heapq.heappop(self._timers)[2].callback
            if callback is not None:
                self._run_safely(callback)

    def _run_safely(self, callback: Callable[[], None]) -> None:
        try:
            callback()
        except Exception:
            self._report(traceback.format_exc())
