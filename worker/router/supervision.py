"""Protects a running router from a lack of memory and CPU, and ends it if it hangs."""

import asyncio
import os
import signal
from contextlib import suppress
from functools import partial
from typing import Any

from core.faults import keep_running
from core.linux.priority import protect_from_oom_killer
from core.linux.systemd import reserve_for_router
from core.model import ContainerStatus
from worker.router.proxy import Proxy


async def supervise(proxy: Proxy, task_id: str, router: ContainerStatus, ended: asyncio.Future[Any]) -> str:
    """Wait until the container has ended. Return why it was killed; empty if it was not."""
    protect_from_oom_killer(router.pid)
    await asyncio.to_thread(reserve_for_router, router.pid, router.container_id)
    hung = asyncio.create_task(keep_running("the probing of the router", partial(proxy.until_hung, task_id)))
    try:
        await asyncio.wait((hung, ended), return_when=asyncio.FIRST_COMPLETED)
    finally:
        hung.cancel()
    if ended.done() or router.pid <= 0:
        return ""
    with suppress(ProcessLookupError):  # it would not react to its stop signal
        os.kill(router.pid, signal.SIGKILL)
    await asyncio.wait((ended,))
    return "the router did not respond, so its node has killed it"
