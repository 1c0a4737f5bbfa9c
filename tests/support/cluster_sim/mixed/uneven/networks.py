"""The product's state and plan of a node's networks, and a model of the kernel that carries the plan out."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from core.model import NetworkPeer, NetworkUpdate, Task
from tests.support.cluster_sim.networks import HeldNetworks
from worker.network.plan import NodeLink, device_name, plan
from worker.network.state import KnownNetwork, Networks, merged

if TYPE_CHECKING:
    from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
    from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld


class PlannedNetworks(HeldNetworks):
    def __init__(self, world: "UnevenWorld", agent: "UnevenAgent", on_applied: Callable[[], None]) -> None:
        super().__init__(world, agent.id, on_applied)
        self.known: Networks = {}
        self._agent = agent

    def has_error_for(self, task: Task) -> bool:
        """Return whether the kernel refuses an entry of one of the task's networks.

        A VXLAN device takes only destinations with the IP version of its own address.
        """
        planned = plan(self.known, self._node_id, NodeLink(self._agent.address))
        used = {device_name(address.network_id) for address in task.addresses}
        return any(
            device in used and (":" in destination) != (":" in planned.devices[device].local)
            for (device, _), destination in planned.nodes.items()
        )

    def backends(self, network: KnownNetwork, service_id: str) -> Sequence[NetworkPeer]:
        """Return the tasks to which this node sends the service's new clients."""
        return network.backends(service_id)

    def _apply(self, session: int, update: NetworkUpdate) -> None:
        if session == self._session:
            self.known = merged(self.known, update)
        super()._apply(session, update)
