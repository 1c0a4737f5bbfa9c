"""Tests that the Raft thread detects a blocked event loop."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

from core.clock import MILLISECOND
from raft.algorithm.events import AppliedTo, Output
from raft.messages import AppendReply
from raft.thread import Mailbox
from tests.support.waiting import TIMEOUT


class BlockedLoop:
    """An event loop that runs callbacks only in `turn`."""

    def __init__(self) -> None:
        self.now = 100.0
        self.waiting: list[Callable[[], Any]] = []

    def time(self) -> float:
        return self.now

    def call_soon_threadsafe(self, callback: Callable[[], Any]) -> None:
        self.waiting.append(callback)

    def turn(self) -> None:
        while self.waiting:
            self.waiting.pop()()


def new_mailbox() -> tuple[BlockedLoop, Mailbox, list[float]]:
    loop = BlockedLoop()
    mailbox = Mailbox(loop)  # type: ignore[arg-type]
    noticed: list[float] = []
    mailbox.stuck_after = 1500 * MILLISECOND
    mailbox.stuck = lambda: noticed.append(loop.now)
    mailbox.open(lambda receiver, message: None, lambda output: None)
    return loop, mailbox, noticed


def send_heartbeats(loop: BlockedLoop, mailbox: Mailbox, heartbeats: int) -> None:
    for _ in range(heartbeats):
        loop.now += 0.25
        mailbox.give([])


def test_blocked_loop_is_reported_repeatedly() -> None:
    loop, mailbox, noticed = new_mailbox()
    send_heartbeats(loop, mailbox, 15)
    assert noticed == [101.75, 103.25]
    loop.turn()
    send_heartbeats(loop, mailbox, 6)
    assert len(noticed) == 2


def test_slow_loop_is_not_reported() -> None:
    loop, mailbox, noticed = new_mailbox()
    for _ in range(10):
        send_heartbeats(loop, mailbox, 5)
        loop.turn()
    assert noticed == []


def test_suspended_process_is_not_reported() -> None:
    loop, mailbox, noticed = new_mailbox()
    send_heartbeats(loop, mailbox, 1)
    loop.now += 60
    send_heartbeats(loop, mailbox, 1)
    assert noticed == []


async def test_blocked_asyncio_loop_is_reported_from_another_thread() -> None:
    loop = asyncio.get_running_loop()
    noticed, pause = asyncio.Event(), threading.Event()
    mailbox = Mailbox(loop)
    mailbox.stuck_after = 50 * MILLISECOND

    def stuck() -> None:
        loop.call_soon_threadsafe(noticed.set)

    def raft_thread() -> None:
        for _ in range(20):
            mailbox.give([])
            pause.wait(0.01)

    mailbox.stuck = stuck
    thread = threading.Thread(target=raft_thread)
    thread.start()
    thread.join()  # blocks the loop
    async with asyncio.timeout(TIMEOUT):
        await noticed.wait()


async def test_messages_are_written_before_outputs_are_taken() -> None:
    order: list[str] = []
    queued, taken = asyncio.Event(), asyncio.Event()

    async def write() -> None:
        await queued.wait()
        order.append("written")

    def take(output: Output) -> None:
        order.append("taken")
        taken.set()

    writer = asyncio.create_task(write())
    await asyncio.sleep(0)
    mailbox = Mailbox(asyncio.get_running_loop())
    mailbox.open(lambda receiver, message: queued.set(), take)
    mailbox.give([AppliedTo(2)])
    mailbox.send([("leader", AppendReply(1, 4, True, False))])
    async with asyncio.timeout(TIMEOUT):
        await asyncio.gather(writer, taken.wait())
    assert order == ["written", "taken"]
