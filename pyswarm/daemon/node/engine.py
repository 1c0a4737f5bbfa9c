"""Gets the Docker Engine's part of the output of `pyswarm info`."""

import asyncio
from collections.abc import Mapping
from typing import Any

import aiohttp

from worker.engine_calls.local_engine import EngineGone, LocalEngine


async def engine_info(url: str, seconds: float = 3.0) -> Mapping[str, Any]:
    """Return the Docker Engine's response to GET /info, or nothing if the engine does not answer in time."""
    engine = LocalEngine(url)
    if not await engine.is_served():
        return {}
    try:
        async with asyncio.timeout(seconds), engine.request("GET", "/info", None) as response:
            found: Mapping[str, Any] = await response.json() if response.status == 200 else {}
            return found
    except EngineGone, aiohttp.ClientError, TimeoutError, ValueError:
        return {}
