"""Standby sessions: registrations that a follower holds until it becomes the leader."""

import asyncio
from collections.abc import Collection
from typing import Any

from manager.dispatcher.wake_queue import WakeQueue

RELEASE_BATCH = 50
"""A new leader answers at least this many standby sessions at a time. With smaller batches, the pauses between them
would leave the leader idle."""


class Standbys:
    """Each node has at most one standby session on this manager."""

    def __init__(self) -> None:
        self._turns: dict[str, asyncio.Event] = {}
        self._queue = WakeQueue(RELEASE_BATCH)

    async def wait(self, node_id: str, asked: "asyncio.Future[Any]") -> None:
        """Wait until `release` ends this wait.

        Before `release` is called, the wait also ends when `asked` is done or the node opens another standby session.
        """
        turn = asyncio.Event()

        def respond(_: object) -> None:
            if self._turns.get(node_id) is turn:
                turn.set()

        if node_id in self._turns:
            self._turns[node_id].set()
        self._turns[node_id] = turn
        asked.add_done_callback(respond)
        try:
            await turn.wait()
        finally:
            asked.remove_done_callback(respond)
            if self._turns.get(node_id) is turn:
                del self._turns[node_id]

    def release(self) -> Collection[str]:
        """End all waits, a batch at a time. Return the ids of their nodes."""
        turns, self._turns = self._turns, {}
        for turn in turns.values():
            self._queue.wake(turn)
        return set(turns)
