"""Limits how many sessions send at the same time."""

import asyncio
from itertools import islice

WAKE_BATCH = 10
"""The default minimum size of a batch."""
_BATCHES = 200
"""A batch has at least 1/_BATCHES of the waiting sessions."""
_WAKE_INTERVAL = 0.008
"""Seconds between two batches. 1,000 sessions take less than a second."""
_LATE_FACTOR = 3
"""If the event loop is late, the interval grows by this multiple of the loop's delay."""
_MAX_EXTRA = 0.03
"""The maximum growth in seconds."""


class WakeQueue:
    """Wakes waiting sessions in order, a batch at a time.

    So the event loop has time for other work while many sessions have changes to send. Changes that a session collects
    while it waits are sent in one message.

    Broadcasts to all nodes have their own queue, so that a node's new tasks do not wait for thousands of other nodes.
    Each queue has its own batches, so neither slows down the other.
    """

    def __init__(self, smallest_batch: int = WAKE_BATCH) -> None:
        self._smallest_batch = smallest_batch
        self._waiting: dict[asyncio.Event, None] = {}
        self._broadcast: dict[asyncio.Event, None] = {}
        self._running = False

    def wake(self, waiter: asyncio.Event, is_broadcast: bool = False) -> None:
        """Set `waiter` when its turn comes. A waiter that is already in the queue is not added again."""
        (self._broadcast if is_broadcast else self._waiting)[waiter] = None
        if not self._running:
            self._running = True
            loop = asyncio.get_running_loop()
            loop.call_soon(self._wake_batch, loop.time())

    def _wake_batch(self, due: float) -> None:
        for queue in (self._waiting, self._broadcast):
            for waiter in list(islice(queue, max(self._smallest_batch, len(queue) // _BATCHES))):
                self._waiting.pop(waiter, None)
                self._broadcast.pop(waiter, None)
                waiter.set()
        self._running = bool(self._waiting or self._broadcast)
        if self._running:
            loop = asyncio.get_running_loop()
            now = loop.time()
            due = now + _WAKE_INTERVAL + min(_LATE_FACTOR * (now - due), _MAX_EXTRA)
            loop.call_at(due, self._wake_batch, due)
