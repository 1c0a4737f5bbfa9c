"""Detects the times in which the machine is starved, so that tests say nothing about the product.

The product rightly reacts if its processes get no CPU time: a node is down after three seconds without a heartbeat.
"""

import os
import re
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

_WORK = 0.05
"""The CPU time (s) of one probe."""
_PAUSE = 2.0
LONGEST_PROBE = 2.0
"""The machine is starved if a probe ends later than this (s)."""

KERNEL_LOG = Path("/dev/kmsg")
_LONGEST_MESSAGE = 8192
_STALL = re.compile(rb"soft lockup|workqueue lockup|detected (expedited )?stall")
_REPORTED_AFTER = 150.0
"""The kernel reports a stall at most this time (s) after its beginning."""


class Episode(NamedTuple):
    """A time in which the machine was starved, by the wall clock."""

    start: float
    stop: float
    evidence: str


class Starvation:
    """Measures how long a little work takes, and reads the stalls in the kernel's log, which may spare that work."""

    def __init__(self) -> None:
        self._episodes: list[Episode] = []

    def watch(self) -> None:
        """Watch the machine in threads, until the process ends."""
        threading.Thread(target=self._probe, daemon=True).start()
        with suppress(OSError):  # only root may read the kernel's log
            log = KERNEL_LOG.open("rb", buffering=0)
            log.seek(0, os.SEEK_END)
            threading.Thread(target=self.follow, args=(log,), daemon=True).start()

    def during(self, start: float, stop: float) -> list[str]:
        """Return the evidence that the machine was starved between the two times."""
        return [episode.evidence for episode in self._episodes if episode.start <= stop and start <= episode.stop]

    def follow(self, log: BinaryIO) -> None:
        """Read messages until the end of `log`. The kernel's log has no end."""
        while True:
            try:
                message = log.read(_LONGEST_MESSAGE)
            except BrokenPipeError:  # the kernel has overwritten messages that were not read yet
                continue
            if not message:
                return
            if stall := _STALL.search(message):
                self._add(_REPORTED_AFTER, f"the kernel reported: {stall[0].decode()}")

    def _probe(self) -> None:
        while True:
            due = time.monotonic() + _PAUSE
            time.sleep(_PAUSE)
            done = time.thread_time() + _WORK
            while time.thread_time() < done:
                pass
            seconds = time.monotonic() - due
            if seconds > LONGEST_PROBE:
                load = f"the load was {os.getloadavg()[0]:.0f} on {os.cpu_count()} cores"
                self._add(seconds, f"{_WORK} s of work took {seconds:.1f} s, and {load}")

    def _add(self, seconds: float, what: str) -> None:
        now = time.time()
        self._episodes.append(Episode(now - seconds, now, f"{time.strftime('%H:%M:%S')}: {what}"))
