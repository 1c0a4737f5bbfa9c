"""The thread that runs the Raft algorithm, and the queues from this thread to the event loop."""

import asyncio
import threading
from collections import deque
from collections.abc import Callable
from time import monotonic

from core.clock import SECOND
from raft.algorithm.algorithm import Algorithm
from raft.algorithm.events import Output, Quit
from raft.messages import Message
from raft.pause_aware_clock import PauseAwareClock

_SLICE = 0.005
"""Seconds for which outputs may block the event loop."""
_STEP = SECOND // 2
"""If neither `send` nor `give` is called for this time (ns), the process counts as suspended. A leader calls `send` at
each heartbeat, so this time must exceed the heartbeat interval."""


class Mailbox:
    """Passes messages and outputs to the event loop. Messages stay in order, and so do outputs.

    If the event loop takes nothing for `stuck_after` ns, `stuck` is called in the Raft thread. Time in which the
    process was suspended does not count.
    """

    stuck: Callable[[], None] | None = None
    stuck_after: int = SECOND

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._messages: deque[tuple[str, Message]] = deque()
        self._outputs: deque[Output] = deque()
        self._scheduled = False
        self._clock = PauseAwareClock(_STEP)
        self._waits_since = 0
        self._held = False
        self._send: Callable[[str, Message], None] | None = None
        self._take: Callable[[Output], None] | None = None

    def open(self, send: Callable[[str, Message], None], take: Callable[[Output], None]) -> None:
        self._send, self._take = send, take

    def close(self) -> None:
        self._send = self._take = None

    def hold(self) -> None:
        """Hold back outputs, but not messages, until `release`. Call this on the event loop."""
        self._held = True

    def release(self) -> None:
        self._held = False
        self._drain()

    def send(self, messages: list[tuple[str, Message]]) -> None:
        self._messages.extend(messages)
        self._wake()

    def give(self, outputs: list[Output]) -> None:
        self._outputs.extend(outputs)
        self._wake()

    def _wake(self) -> None:
        ran = self._clock.at(int(self._loop.time() * SECOND))
        if not self._scheduled:
            self._scheduled = True
            self._waits_since = ran
            self._loop.call_soon_threadsafe(self._drain)
        elif ran - self._waits_since >= self.stuck_after and self.stuck is not None:
            self._waits_since = ran
            self.stuck()

    def _drain(self) -> None:
        self._scheduled = False  # before reading the queues, so that later items schedule a new call
        if not self._messages:
            self._take_outputs()
            return
        while self._messages and self._send is not None:
            self._send(*self._messages.popleft())
        if self._outputs:
            # The transport's tasks write the messages first, so that an acknowledgement does not wait for the store.
            self._loop.call_soon(self._take_outputs)

    def _take_outputs(self) -> None:
        until = monotonic() + _SLICE
        while self._outputs and self._take is not None and not self._held:
            self._take(self._outputs.popleft())
            if monotonic() > until:
                self._loop.call_soon(self._drain)
                return


class RaftThread:
    """After an exception, the thread ends and calls `failed` on the event loop."""

    def __init__(
        self, algorithm: Algorithm, loop: asyncio.AbstractEventLoop, failed: Callable[[Exception], None]
    ) -> None:
        self._algorithm = algorithm
        self._loop = loop
        self._failed = failed
        self._thread = threading.Thread(target=self._run, name="raft", daemon=True)

    def start(self) -> None:
        self._thread.start()

    async def stop(self) -> None:
        if self._thread.ident is None:
            self._algorithm.close()
            return
        self._algorithm.post(Quit())
        await asyncio.to_thread(self._thread.join)

    def _run(self) -> None:
        try:
            while not self._algorithm.quit:
                self._algorithm.step(block=True)
        except Exception as error:
            self._loop.call_soon_threadsafe(self._failed, error)
        finally:
            self._algorithm.close()
