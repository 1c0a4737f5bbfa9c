"""The labels `pyswarm.update.*`, which say how a service's new tasks take over from its old ones."""

from dataclasses import dataclass

from core.clock import SECOND
from core.settings.label_families import Family, boolean, duration, setting

PREFIX = "pyswarm.update."
SWITCH = f"{PREFIX}switch"
DRAIN_TIMEOUT = f"{PREFIX}drain-timeout"
END_STREAMS = f"{PREFIX}end-streams"
MAX_SWITCHED = 20
"""Services with more replicas are updated in batches, because twice their tasks could overload the nodes."""
_LONGEST_DRAIN = 3600 * SECOND


def _drain_timeout(text: str) -> int:
    return duration("give a duration from 0s to 1h, such as 2m", text, least=0, most=_LONGEST_DRAIN)


@dataclass(frozen=True, slots=True)
class Updates:
    """Durations are nanoseconds."""

    # fmt: off
    switch: bool = setting(SWITCH, boolean, "",
        "A release starts all new tasks beside the old ones, switches the clients at once, and keeps the old tasks "
        "until its watch is over.", default="false")
    drain_timeout: int = setting(DRAIN_TIMEOUT, _drain_timeout, "duration",
        "Longest time for which a task's stop signal waits for its open requests.", default="0s")
    end_streams: bool = setting(END_STREAMS, boolean, "",
        "The routers end the WebSockets and event streams of a task that gets no more requests, so that their clients "
        "reconnect.", default="false")
    # fmt: on


FAMILY = Family("update", PREFIX, Updates)
