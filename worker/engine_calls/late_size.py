"""Makes a command wait for its terminal's size if the engine sets the size only after the command's start."""

import asyncio

import aiohttp

from core.model import ContainerStatus
from worker.engine_calls.compatibility import number
from worker.engine_calls.container_processes import has_programs, is_in_container
from worker.engine_calls.local_engine import EngineGone, LocalEngine
from worker.engine_calls.terminal_size import SHELL, STTY, has_terminal, wait_for_size

SIZE_AT_START = "1.42"
"""The first version of Docker's API that starts a command with the terminal's size."""


async def with_size(engine: LocalEngine, container: ContainerStatus, body: bytes) -> bytes:
    """Return the exec request `body`. If the engine sets the terminal's size late, make the command wait for the size.

    Return `body` unchanged if the command has no terminal, or if the container lacks the programs for the wait. Raises
    EngineGone.
    """
    if not has_terminal(body) or number(await engine.find_api_version()) >= number(SIZE_AT_START):
        return body
    if not is_in_container(container.pid, container.container_id):
        return body
    if not await asyncio.to_thread(has_programs, container.pid, (SHELL, STTY)):
        return body
    async with engine.request("GET", f"/containers/{container.container_id}/json", None) as response:
        if response.status != 200:
            return body
        try:
            details = await response.json()
        except aiohttp.ClientError:
            raise EngineGone(engine.url) from None
    return wait_for_size(body, details["Config"]["Env"] or ())
