"""Rotates the data key of this member's log. Runs on the event loop."""

import asyncio
from collections.abc import Callable

from raft.algorithm.events import Event, RotateKey
from raft.api import Timing
from raft.cluster_view import ClusterView
from raft.storage.keys import check_unlock_key


async def rotate_key(
    unlock_key: bytes | None, view: ClusterView, post: Callable[[Event], None], timing: Timing
) -> None:
    """Rotate the data key; see RaftNode.rotate_key."""
    check_unlock_key(unlock_key or b"")
    view.check_running()
    loop = asyncio.get_running_loop()
    finished = asyncio.Event()

    def finish() -> None:
        finished.set()
        view.notify()

    def done() -> None:
        loop.call_soon_threadsafe(finish)

    post(RotateKey(unlock_key, done))
    await view.until(finished.is_set, timing.catch_up)
