"""What other programs have taken on this host. `check`, `init`, `join` and `status` show the same conflicts.

The leader avoids the numbers in `HostUse`. docs/reference/hosts.md lists all that pyswarm takes.
"""

import asyncio
from collections.abc import Callable, Mapping

from core.errors import FailedPrecondition
from core.linux.listening import Owner
from core.logs import logger
from core.model import Binding
from core.model.status import HostUse, NodeReport, ReportCode, UsedPort
from core.ports import AUTOMATIC_PORTS
from ingress.kernel.links import mark_conflicts
from worker.network.foreign_objects import name_conflicts, route_conflicts, vxlan_devices

_PERIOD = 60.0
_MOST_REPORTED = 250
"""Of each kind, because the size of a node's description is limited."""

log = logger("node")


def conflicts() -> tuple[str, ...]:
    """Return the conflicts that no free choice avoids, with advice. Blocks. Raises FailedPrecondition and OSError."""
    return (*name_conflicts(), *route_conflicts(), *mark_conflicts())


class SharedHost:
    """`listening` returns the TCP ports of other programs."""

    def __init__(self, listening: Callable[[], Mapping[Binding, Owner]]) -> None:
        self.reports: tuple[NodeReport, ...] = ()
        self._listening = listening
        self._vnis: tuple[int, ...] = ()

    def use(self) -> HostUse:
        """Return what matters to the leader. Other ports are left out, because each change costs a log entry."""
        ports = [
            UsedPort(binding.port, binding.host_ip, owner.is_ssh_server)
            for binding, owner in sorted(self._listening().items())
            if owner.is_ssh_server or binding.port in AUTOMATIC_PORTS
        ]
        return HostUse(tuple(ports[:_MOST_REPORTED]), self._vnis)

    async def check(self) -> None:
        try:
            devices = await asyncio.to_thread(vxlan_devices)
            problems = await asyncio.to_thread(conflicts)
        except (FailedPrecondition, OSError, ValueError) as error:  # the networks report a missing or broken `ip`
            log.info("cannot list the devices and routes of other programs", reason=str(error))
            return
        self._vnis = tuple(sorted({device.vni for device in devices})[-_MOST_REPORTED:])
        self.reports = tuple(NodeReport(ReportCode.HOST, text) for text in problems[:_MOST_REPORTED])

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_PERIOD)
            await self.check()
