"""How long a command waits for a daemon that does not respond."""

import math
from time import monotonic

from core.clock import SECOND
from core.units import format_duration
from pyswarm.client.errors import TimedOut

SILENCE = 20.0
"""Seconds without a response after which a remote manager counts as lost. Stalls of 15 s must pass."""
PROBE_INTERVAL = 4.0
"""Seconds between two checks whether a remote manager responds."""
_GRACE = 5.0
"""Seconds that the daemon has for a response even after the deadline, so that a command can show why it fails."""


class TimeLimit:
    """Limits each outage to `seconds`. After `start_countdown`, one deadline limits all outages instead.

    Times are those of `time.monotonic`.
    """

    def __init__(self) -> None:
        self.seconds = math.inf
        self._deadline: float | None = None
        self._outage_start = math.inf

    def start_countdown(self) -> None:
        self._deadline = monotonic() + self.seconds

    def note_failure(self, since: float) -> None:
        self._outage_start = min(self._outage_start, since)

    def note_success(self) -> None:
        self._outage_start = math.inf

    def seconds_left(self, silent_since: float) -> float:
        """Return how much longer a request may wait, which has had no response since `silent_since`."""
        start = min(self._outage_start, silent_since)
        end = start + self.seconds if self._deadline is None else self._deadline
        return max(end, start + _GRACE) - monotonic()

    def error(self, reason: str) -> TimedOut:
        return TimedOut(f"timed out after {format_duration(round(self.seconds * SECOND))}: {reason}")
