"""Keeps work on many services off the event loop, where it would delay a leader's heartbeats."""

import asyncio
from collections.abc import Callable

from core.limits import MANY_SERVICES
from manager.state.store import Store, View


async def compute[T](services: int, work: Callable[[], T]) -> T:
    """Return the result of `work`, which handles this number of services. It must not read the store."""
    return work() if services <= MANY_SERVICES else await asyncio.to_thread(work)


async def compute_on[T](view: View, services: int, work: Callable[[View], T]) -> T:
    """Like `compute`, but give `work` a state of `view` that does not change."""
    if services > MANY_SERVICES and isinstance(view, Store):
        copy = view.copy()
        return await asyncio.to_thread(lambda: work(copy()))
    return await compute(services, lambda: work(view))
