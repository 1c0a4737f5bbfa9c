"""Where a service stands in its release. The judge finds this out, and the release's steps act on it."""

from collections.abc import Sequence
from dataclasses import dataclass

from core.model import ReleaseCause
from core.settings.releases import Pools, Progress
from manager.diagnosis import Finding, ServiceStatus

READY = (Progress.WATCHING, Progress.RETIRING, Progress.DONE)


@dataclass(frozen=True, slots=True)
class Standing:
    progress: Progress
    waits_for: Sequence[str] = ()
    """Without these, a waiting service is due, and a ready one gets its clients."""
    status: ServiceStatus | None = None
    routes: Sequence[Finding] = ()
    cause: ReleaseCause | None = None
    active_until: int = 0
    """The time (ns) of the last progress, or the end of a planned wait."""
    watch_time: int = 0
    """The monitor period (ns) of the service's new tasks; 0 if it has none."""
    was_down: bool = False
    """Whether the old tasks of a server have stopped before the new ones started."""
    has_switched: bool | None = None
    """Whether the new tasks have the clients; None unless old and new tasks run side by side for a switch."""
    can_switch: bool = False
    """Whether all new tasks of a switch are ready, and the old ones still have the clients."""
    is_testable: bool = False
    """Whether its first new tasks are ready, and only wait for the smoke tests. In a switch, all must be."""
    pools: Pools | None = None
    """Which tasks the clients with open connections use after the switch; None if no node has reported any."""
    unplaceable: Sequence[str] = ()
    """The services without a node for which this migration waits."""
