"""Lets periodic work rest while nothing changes."""

import asyncio
from collections.abc import Awaitable, Callable


class Changes:
    """Counts the changes of something. To miss none, take `count` before you read what can change."""

    def __init__(self) -> None:
        self.count = 0
        self.listeners: list[Callable[[], None]] = []
        """They are called at each change."""
        self._next = asyncio.Event()

    def notify(self) -> None:
        self.count += 1
        self._next.set()
        self._next.clear()
        for listener in self.listeners:
            listener()

    async def wait(self, seen: int) -> None:
        """Return once `count` differs from `seen`."""
        if self.count == seen:
            await self._next.wait()

    async def repeat(self, work: Callable[[], Awaitable[bool | None]], period: float) -> None:
        """Call `work` with pauses of `period` seconds, until cancelled. After a pause, also wait for a change since the
        start of the last call, unless that call has returned true.
        """
        while True:
            seen = self.count
            has_more = await work()
            await asyncio.sleep(period)
            if not has_more:
                await self.wait(seen)
