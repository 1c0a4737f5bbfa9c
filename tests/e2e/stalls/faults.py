"""Random stalls of a daemon and network outages of a host."""

import math
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random

from pyswarm.tools.dev import Host
from pyswarm.tools.dev.network import Direction
from tests.support.lab.engine_log import clock

_SHORTEST = 2.0
_LONGEST = 15.0
_OUTAGES: dict[Direction | None, int] = {None: 6, "both": 4, "in": 1, "out": 1}
"""The weights of the kinds of faults. None is a stall."""


@dataclass
class Fault:
    number: int
    host: str
    seconds: float
    outage: Direction | None
    """The direction in which the host's packets are dropped; None if only its daemon stalls."""
    began: float = math.inf
    recovered: float = math.inf
    """When the cluster was in order again."""
    leader: str = ""
    """The leader when the fault began."""
    retired_tasks: set[str] = field(default_factory=set)
    """The tasks that the cluster no longer wanted when it had recovered. Their containers may stop much later."""

    def __str__(self) -> str:
        kind = f"outage ({self.outage})" if self.outage else "stall"
        start = f"from {clock(self.began)}, leader {self.leader}"
        return f"fault {self.number}: {kind} of {self.host} for {self.seconds:.1f} s {start}"

    def apply(self, host: Host) -> None:
        """Cause the fault, and return when it is over."""
        self.began = time.time()
        if self.outage is None:
            with host.stalled():
                time.sleep(self.seconds)
            return
        host.cut(self.outage)
        try:
            time.sleep(self.seconds)
        finally:
            host.reconnect()


def random_fault(rng: Random, number: int, hosts: Sequence[str]) -> Fault:
    (outage,) = rng.choices(list(_OUTAGES), list(_OUTAGES.values()))
    return Fault(number, rng.choice(hosts), rng.uniform(_SHORTEST, _LONGEST), outage)
