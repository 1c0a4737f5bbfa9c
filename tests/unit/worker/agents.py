"""Opens the sessions of an agent, reads what it reports, and runs its watch for hangs."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from worker.hangs import Check, HangWatch


async def open_session(cluster, addr="m1:2377", **welcome):
    session = await cluster.managers[addr].session()
    session.welcome(**welcome)
    return session


def reported_state(session, task_id="task-1"):
    status = session.statuses().get(task_id)
    return status.state if status is not None else None


@asynccontextmanager
async def watching(watch: HangWatch, check: Check) -> AsyncIterator[None]:
    async with asyncio.TaskGroup() as group:
        running = group.create_task(watch.run(lambda: [check]))
        yield
        running.cancel()
