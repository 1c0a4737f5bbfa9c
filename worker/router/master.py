"""The commands for HAProxy's master process, which starts a new worker at each reload."""

import asyncio
import re
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from worker.router import config, folder
from worker.router.process import TIMEOUT

POLL = 0.02
_START_TIMEOUT = 5.0
_MASTER = re.compile(r" master +(\d+) \[failed: (\d+)\]")


class Reloads(NamedTuple):
    total: int
    failed: int
    """Since the last successful one."""


async def count_reloads(task_folder: Path) -> Reloads | None:
    """Return None during a reload."""
    found = _MASTER.search(await _ask(task_folder, "show proc"))
    return Reloads(int(found[1]), int(found[2])) if found else None


async def wait_for_start(task_folder: Path) -> None:
    """Wait until the master responds, but only for a few seconds."""
    with suppress(OSError):  # includes the timeout
        async with asyncio.timeout(_START_TIMEOUT):
            while not await count_reloads(task_folder):  # noqa: ASYNC110 - another process sends no event
                await asyncio.sleep(POLL)


async def start_reload(task_folder: Path) -> None:
    await _ask(task_folder, "reload")


async def _ask(task_folder: Path, command: str) -> str:
    """Return the response's beginning; empty if the master closes the connection, as it does during a reload."""
    with suppress(ConnectionError, FileNotFoundError):
        reader, writer = await folder.connect(task_folder / config.MASTER_SOCKET)
        try:
            writer.write(f"{command}\n".encode())
            writer.write_eof()
            async with asyncio.timeout(TIMEOUT):
                return (await reader.readline() + await reader.readline()).decode(errors="replace")
        finally:
            writer.close()
    return ""
