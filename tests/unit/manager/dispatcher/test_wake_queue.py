"""If the leader has changes for many agents, it wakes their sessions in batches."""

import asyncio

import pytest

from core.model import Role
from manager.dispatcher.session import AgentSession
from manager.dispatcher.wake_queue import WAKE_BATCH, WakeQueue
from proto.dispatcher_pb2 import SessionInfo


async def test_single_waiter_is_woken_in_the_next_loop_iteration() -> None:
    wake_queue, waiter = WakeQueue(), asyncio.Event()
    wake_queue.wake(waiter)
    assert not waiter.is_set()
    await asyncio.sleep(0)
    assert waiter.is_set()


@pytest.mark.parametrize("batch", [WAKE_BATCH, 3 * WAKE_BATCH])
async def test_many_waiters_are_woken_in_order_and_in_batches(batch: int) -> None:
    wake_queue, waiters = WakeQueue(batch), [asyncio.Event() for _ in range(2 * batch + 1)]
    for waiter in waiters:
        wake_queue.wake(waiter)
    for woken in (batch, 2 * batch, 2 * batch + 1):
        await waiters[woken - 1].wait()
        assert [waiter.is_set() for waiter in waiters] == [True] * woken + [False] * (len(waiters) - woken)


async def test_repeated_request_wakes_a_waiter_once() -> None:
    wake_queue, waiter = WakeQueue(), asyncio.Event()
    wake_queue.wake(waiter)
    wake_queue.wake(waiter)
    await asyncio.sleep(0)
    waiter.clear()
    await asyncio.sleep(0)
    assert not waiter.is_set()
    wake_queue.wake(waiter)
    await asyncio.sleep(0)
    assert waiter.is_set()


async def test_other_waiters_do_not_slow_down_a_broadcast() -> None:
    wake_queue, waiters = WakeQueue(), [asyncio.Event() for _ in range(3 * WAKE_BATCH)]
    for waiter in waiters:
        wake_queue.wake(waiter, is_broadcast=True)
    for waiter in waiters[:WAKE_BATCH]:
        wake_queue.wake(waiter)
    await asyncio.sleep(0)
    assert [waiter.is_set() for waiter in waiters] == [True] * 2 * WAKE_BATCH + [False] * WAKE_BATCH
    await waiters[-1].wait()


@pytest.mark.parametrize(
    "broadcast",
    [
        lambda session: session.send(is_broadcast=True),
        lambda session: session.send_info(SessionInfo(), is_broadcast=True),
    ],
    ids=["feed", "info"],
)
async def test_session_with_a_new_task_does_not_wait_for_a_broadcast(broadcast) -> None:
    wake_queue = WakeQueue()
    sessions = [AgentSession(f"s{number}", f"n{number}", Role.WORKER, 1, (), wake_queue) for number in range(100)]
    for session in sessions:
        broadcast(session)
    sessions[-1].send()
    await asyncio.sleep(0)
    assert [session._awake.is_set() for session in sessions[-2:]] == [False, True]
