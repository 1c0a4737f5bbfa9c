"""The product's state and plan of a node's networks, and a model of the kernel that carries the plan out."""

from collections.abc import Callable

from core.model import NetworkUpdate, Task
from tests.support.cluster_sim.mixed.uneven.probes import Probes
from tests.support.cluster_sim.networks import HeldNetworks
from worker.network.peers.steering import avoiding
from worker.network.plan import NodeLink, device_name, plan, without_unusable_peers
from worker.network.state import Networks, merged
lazy from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
lazy from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld


class PlannedNetworks(HeldNetworks):
    def __init__(self, world: UnevenWorld, agent: UnevenAgent, on_applied: Callable[[], None]) -> None:
        super().__init__(world, agent.id, on_applied)
        self.described: Networks = {}
        """The networks as the leader has sent them."""
        self.configured: Networks = {}
        """The same without the peers that the node skips."""
        self.probes = Probes(world, agent)
        self._agent = agent

    def for_clients(self) -> Networks:
        """Return the networks by which this node's names and virtual IPs choose a task."""
        return avoiding(self.configured, self.probes.unusable())

    def has_error_for(self, task: Task) -> bool:
        """Return whether the kernel refuses an entry of one of the task's networks.

        A VXLAN device takes only destinations with the IP version of its own address.
        """
        planned = plan(self.configured, self._node_id, NodeLink(self._agent.address))
        used = {device_name(address.network_id) for address in task.addresses}
        return any(
            device in used and (":" in destination) != (":" in planned.devices[device].local)
            for (device, _), destination in planned.nodes.items()
        )

    def _apply(self, session: int, update: NetworkUpdate) -> None:
        if session == self._session:
            self.described = merged(self.described, update)
            self.configured = without_unusable_peers(self.described, self._node_id)
            self.probes.follow(self.configured)
        super()._apply(session, update)
