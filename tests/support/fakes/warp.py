"""An event loop with a simulated clock. When no callback is ready, the clock jumps to the next timer.

Only these jumps advance the clock, so a pause of the machine has no effect.
"""

import asyncio
import selectors


class _Selector(selectors.DefaultSelector):
    """A selector that skips the time until the next timer. Without a timer it waits for threads and sockets."""

    def __init__(self) -> None:
        super().__init__()
        self.skipped = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout <= 0:
            return super().select(timeout)
        ready = super().select(0)
        if not ready:
            self.skipped += timeout
        return ready


class WarpLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._warp = _Selector()
        super().__init__(self._warp)

    def time(self) -> float:
        return self._warp.skipped

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Wait for the threads without a timeout, to which the clock would jump."""
        await super().shutdown_default_executor()
