"""Detect pauses of the whole machine.

A pause can cause an election. So a test that expects no election must repeat its check instead of failing.
"""

import threading
import time
from types import TracebackType

_LOOK = 0.02
LONG = 0.25
"""The shortest pause that counts, in seconds. It is shorter than any election timeout."""


class Standstill:
    """Measures pauses during its `with` block, and suppresses an AssertionError if a pause was longer than `LONG`."""

    def __init__(self) -> None:
        self.longest = 0.0
        """The longest pause in seconds."""
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)

    def __enter__(self) -> Standstill:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> bool:
        """Return whether to suppress the error. If so, the test must repeat its check."""
        self._ended.set()
        self._thread.join()
        return isinstance(error, AssertionError) and self.longest > LONG

    def _watch(self) -> None:
        before, ended = time.monotonic(), False
        while not ended:
            ended = self._ended.wait(_LOOK)
            now = time.monotonic()
            self.longest, before = max(self.longest, now - before), now
