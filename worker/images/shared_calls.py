"""Lets concurrent callers share one run of a coroutine."""

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine, Hashable
from typing import Any


class SharedCalls[T]:
    def __init__(self) -> None:
        self._runs: dict[Hashable, asyncio.Task[T]] = {}
        self._callers: Counter[Hashable] = Counter()

    async def call(self, key: Hashable, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Return the result of `work`, or of the running call with this key. It ends with its last caller."""
        if key not in self._runs:
            self._runs[key] = asyncio.create_task(work())
        run = self._runs[key]
        self._callers[key] += 1
        try:
            return await asyncio.shield(run)
        finally:
            self._callers -= Counter([key])
            if key not in self._callers:
                del self._runs[key]
                run.cancel()
                await asyncio.gather(run, return_exceptions=True)
