"""Runs the two directions of a connection together."""

import asyncio
from collections.abc import Coroutine
from typing import Any


async def run_together(*directions: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until all have ended. If one fails, cancel the others and raise its error."""
    running = [asyncio.create_task(direction) for direction in directions]
    try:
        for next_ended in asyncio.as_completed(running):
            await next_ended
    finally:
        for direction in running:
            direction.cancel()
        await asyncio.gather(*running, return_exceptions=True)
