"""Makes this host's bridges, devices, rules and names equal to the networks that the managers have described."""

import asyncio
from collections.abc import Awaitable, Callable, Container

from core.errors import PyswarmError
from core.faults import describe
from core.logs import logger
from core.model.ingress import IngressNetwork
from core.model.network import describe_overlap
from worker.network.dns.publisher import NamePublisher
from worker.network.engine import Bridges
from worker.network.host_subnets import overlapping_subnet
from worker.network.kernel import Kernel, interfaces, own_link
from worker.network.links import remove_bridges
from worker.network.peers.steering import Unusable, avoiding, distant_tasks
from worker.network.plan import bridge_name, ingress_network, sending_device_name
from worker.network.probe import IPV6, features
from worker.network.state import KnownNetwork, Networks
from worker.task_errors import TaskError, TemporaryError

OnIngress = Callable[[IngressNetwork | None], Awaitable[str]]
"""Called after each set-up of the networks, with the ingress network, or with None if this node does not have it. If
published ports cannot use this network, it returns the reason, otherwise an empty string."""

log = logger("worker.network")


class HostSetup:
    """Changes the host, and records the outcome. Calls of `apply` and `check` must not overlap."""

    def __init__(
        self, node_id: str, kernel: Kernel, bridges: Bridges, names: NamePublisher, on_ingress: OnIngress | None
    ) -> None:
        self._node_id = node_id
        self._kernel = kernel
        self._bridges = bridges
        self._names = names
        self._on_ingress = on_ingress
        self._created: set[str] = set()
        """Ids of the networks whose bridges the executor has created."""
        self.ready: set[str] = set()
        """Ids of the networks whose packets this node forwards."""
        self._links: set[str] = set()
        """The bridges and sending devices of these networks."""
        self.refused: dict[str, str] = {}
        """Network id -> the reason why this host cannot have the network."""
        self.has_leftovers = True
        """Whether the executor may have bridges of networks that this node does not use any more."""
        self.features = features()
        self.forwards_ports = True
        """Whether the kernel forwards published ports. The first value is a guess, which is right for most kernels.
        After a wrong guess, the node must register again."""

    async def apply(self, networks: Networks, unusable: Unusable) -> dict[str, str]:
        """Set up exactly `networks`, with clients avoiding `unusable`. The result maps network ids to errors."""
        try:
            distant = distant_tasks(networks, self._node_id)
            errors = await self._apply(avoiding(networks, unusable), distant)
            return errors | await self._connect_published_ports(networks, unusable, distant)
        except Exception as failure:
            log.exception("cannot set up the networks; retrying")
            self.ready, self._links = set(), set()
            return dict.fromkeys(networks, describe(failure))

    async def check(self) -> None:
        """Let the next call of `apply` compare everything with the host's state."""
        await asyncio.to_thread(self._kernel.check)
        self._created.clear()
        self.features = await asyncio.to_thread(features)

    def adapt_ports(self) -> bool:
        """Configure new links on the bridges. Return whether all links and IPv6 addresses of the networks exist.

        This method blocks.
        """
        try:
            self._kernel.adapt_ports()
        except (PyswarmError, OSError) as error:
            log.warning("cannot configure the ports of bridges", reason=str(error))
        return self._links <= interfaces() and self._kernel.has_dns_link() and self._kernel.has_addresses()

    async def _apply(self, networks: Networks, distant: Unusable) -> dict[str, str]:
        if self.has_leftovers or self._created - networks.keys():
            # Remove old networks before new ones are created, because a new network can have the subnet of an old one.
            await self._remove_others(networks)
        errors = await self._create_bridges(networks)
        existing = interfaces()
        present = {key: known for key, known in networks.items() if bridge_name(key) in existing}
        for network_id in networks.keys() - present.keys() - errors.keys():
            errors[network_id] = f"its bridge {bridge_name(network_id)} does not exist"
        # Names keep the distant tasks, because programs find each other by them.
        errors |= await asyncio.to_thread(self._kernel.apply, avoiding(present, distant))
        self.ready = present.keys() - errors.keys()
        self._links = {name for key in self.ready for name in (bridge_name(key), sending_device_name(present[key]))}
        errors |= await self._names.publish(present)
        errors |= await asyncio.to_thread(self._kernel.connect_dns, present)
        return errors

    async def _create_bridges(self, networks: Networks) -> dict[str, str]:
        """Create the missing bridges. The result maps network ids to errors."""
        errors: dict[str, str] = {}
        self.refused = {}
        existing = interfaces()
        for network_id, known in networks.items():
            has_bridge = bridge_name(network_id) in existing
            if network_id in self._created and has_bridge:
                continue
            try:
                if not has_bridge:
                    await asyncio.to_thread(_check_subnets, known, self.features)
                await self._bridges.create(known, own_link(networks, self._node_id), has_bridge)
                self._created.add(network_id)
            except TemporaryError as error:
                if not has_bridge:  # with a bridge, the network works while the engine is down
                    errors[network_id] = str(error)
            except TaskError as error:
                errors[network_id] = self.refused[network_id] = str(error)
        return errors

    async def _connect_published_ports(
        self, networks: Networks, unusable: Unusable, distant: Unusable
    ) -> dict[str, str]:
        """Pass the ingress network to `on_ingress`. The result maps network ids to errors."""
        if self._on_ingress is None:
            return {}
        used = {key: networks[key] for key in self.ready if networks[key].settings.ingress}
        reason = await self._on_ingress(ingress_network(used, _tasks_in(used, unusable), _tasks_in(used, distant)))
        self.forwards_ports = bool(used) and not reason
        return dict.fromkeys(used, reason) if reason else {}

    async def _remove_others(self, networks: Networks) -> None:
        """Remove the bridges of all other networks, also those of an earlier cluster.

        A bridge that a container still uses is removed later.
        """
        self._created &= networks.keys()
        try:
            self.has_leftovers = await _remove_bridges(self._bridges, networks)
        except (TemporaryError, TaskError) as error:
            log.info("the bridges of old networks are not removed yet", reason=str(error))
            self.has_leftovers = True


async def remove_all(kernel: Kernel, bridges: Bridges) -> None:
    """Remove all networks. If the engine does not answer, its networks stay until this host is in a cluster again."""
    try:
        await asyncio.to_thread(kernel.remove)
        await _remove_bridges(bridges, {})
    except (PyswarmError, TemporaryError, TaskError) as error:
        log.warning("not all networks of this host are removed", reason=str(error))


async def _remove_bridges(bridges: Bridges, kept: Networks) -> bool:
    """Remove the bridges of the networks that are not in `kept`. Return whether containers still use some."""
    used = await bridges.remove_others(kept)
    await asyncio.to_thread(remove_bridges, {bridge_name(key) for key in (*kept, *used)})
    return bool(used)


def _tasks_in(networks: Networks, tasks: Unusable) -> frozenset[str]:
    return frozenset(task_id for network_id, task_id in tasks if network_id in networks)


def _check_subnets(network: KnownNetwork, supported: Container[str]) -> None:
    """Raise TaskError if the host lacks IPv6 for a subnet of the network, or if a subnet overlaps with a subnet of the
    host."""
    for subnet in network.settings.subnets:
        if ":" in subnet.subnet and IPV6 not in supported:
            raise TaskError("IPv6 is turned off on this host: run `sysctl -w net.ipv6.conf.all.disable_ipv6=0`")
        if found := overlapping_subnet(subnet.subnet):
            raise TaskError(describe_overlap(network.settings.name, network.settings.ingress, subnet.subnet, found))
