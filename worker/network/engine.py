"""What the node needs from its executor's backend for networks: a bridge for each cluster network."""

from collections.abc import Collection
from typing import Protocol, runtime_checkable

from core.linux.host_changes import HostChanges, Part
from worker.network.plan import NodeLink, short
from worker.network.state import KnownNetwork

LABEL = "io.pyswarm.network"
"""The engine's networks with this label belong to this program. The value is the id of the cluster's network."""


def engine_name(network: KnownNetwork) -> str:
    """Return the name of the engine's network.

    The engine sets a container's default route to the first of its networks in alphabetical order. So the names of
    internal networks, which have no way out, come last.
    """
    return f"pyswarm{'_' if network.settings.internal else '-'}{short(network.id)}"


class Bridges(Protocol):
    """Each call may raise TemporaryError, and TaskError if this host cannot have the network."""

    async def create(self, network: KnownNetwork, link: NodeLink, bridge_exists: bool) -> None:
        """Create the bridge `plan.bridge_name` with the network's gateways, MTU and NAT, unless it exists.

        Replace it if its subnets differ.
        """
        ...

    async def remove_others(self, kept: Collection[str]) -> set[str]:
        """Remove the bridges of the networks whose ids are not in `kept`.

        Return the ids of those that containers still use. They may be shortened by `plan.short`.
        """
        ...


@runtime_checkable
class OwnBridges(Bridges, Protocol):
    """Bridges of an executor without an engine. It keeps their NAT and their exceptions in iptables itself."""

    async def repair(self, changes: HostChanges) -> set[Part]:
        """Undo other programs' changes, and return the restored parts. Raises PyswarmError and OSError."""
        ...
