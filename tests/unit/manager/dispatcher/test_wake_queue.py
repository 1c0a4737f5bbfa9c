"""If the leader has changes for many agents, it wakes their sessions in batches."""

import asyncio

from manager.dispatcher.session import WAKE_BATCH, WakeQueue


async def test_single_waiter_is_woken_in_the_next_loop_iteration() -> None:
    wake_queue, waiter = WakeQueue(), asyncio.Event()
    wake_queue.wake(waiter)
    assert not waiter.is_set()
    await asyncio.sleep(0)
    assert waiter.is_set()


async def test_many_waiters_are_woken_in_order_and_in_batches() -> None:
    wake_queue, waiters = WakeQueue(), [asyncio.Event() for _ in range(2 * WAKE_BATCH + 1)]
    for waiter in waiters:
        wake_queue.wake(waiter)
    for woken in (WAKE_BATCH, 2 * WAKE_BATCH, 2 * WAKE_BATCH + 1):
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


async def test_waiters_pass_a_long_broadcast_but_do_not_stop_it() -> None:
    wake_queue = WakeQueue()
    broadcast, others = ([asyncio.Event() for _ in range(2 * WAKE_BATCH)] for _ in range(2))
    for waiter in broadcast:
        wake_queue.wake(waiter, is_broadcast=True)
    for waiter in others:
        wake_queue.wake(waiter)
    await asyncio.sleep(0)
    assert [sum(waiter.is_set() for waiter in group) for group in (broadcast, others)] == [WAKE_BATCH // 2] * 2
    await asyncio.gather(*(waiter.wait() for waiter in broadcast + others))
