"""Reports the progress of a step that blocks, such as reading an image from the engine."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from core.clock import SECOND
from core.units import format_duration

PERIOD = 5.0
"""Seconds between two reports."""


@contextmanager
def ticking(report: Callable[[str], None], describe: Callable[[], str]) -> Iterator[None]:
    """Report the text of `describe` and the elapsed time regularly during the block, from another thread."""
    begin = time.monotonic()
    ended = threading.Event()

    def tick() -> None:
        while not ended.wait(PERIOD):
            text = describe()
            elapsed = round(time.monotonic() - begin) * SECOND
            report(f"{text} ({format_duration(elapsed)})")

    thread = threading.Thread(target=tick, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
