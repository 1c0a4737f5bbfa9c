"""Sets up the networks of this node: the engine's networks, the kernel's devices and rules, and the DNS names.

The state is stored, so that a restarted daemon can repair the networks even if no manager can be reached.
"""

import asyncio
import math
import random
from collections.abc import Awaitable, Callable, Container, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from core.errors import PyswarmError
from core.faults import describe
from core.linux.host_changes import HostChanges, Part
from core.logs import logger
from core.model import DNSConfig, DNSService, NetworkAck, NetworkError, NetworkUpdate, Task
from core.model.ingress import IngressNetwork
from core.model.network import describe_overlap
from core.routes import is_router, valid_routes
from worker.database import Database
from worker.network import Attachment, Standalone
from worker.network.dns.container_settings import engine_settings
from worker.network.dns.resolvers import container_defaults
from worker.network.dns.zones import dns_clients, gateway, zones
from worker.network.engine import Bridges, engine_name
from worker.network.engine_firewall import GRACE
from worker.network.events import LinkEvents
from worker.network.kernel import Kernel, interfaces, own_link
from worker.network.links import remove_bridges
from worker.network.neighbours import raise_neighbour_limits
from worker.network.plan import bridge_name, device_name, ingress_network, mac_address
from worker.network.probe import IPV6, PUBLISHED_PORTS, features
from worker.network.routes import host_routes, host_subnets, overlapping_subnet
from worker.network.state import KnownNetwork, Networks, merged
from worker.network.storage import load, save
from worker.network.tunnel.device import HANDSHAKE_DELAY
from worker.network.tunnel.encryption import Encryption
from worker.task_errors import TaskError, TemporaryError

CHECK_PERIOD = 60.0
"""Seconds between two comparisons of the kernel's state with the wanted state."""
START_DELAY = 5.0
"""Seconds to wait for a manager after the start."""
RETRY_PERIOD = 5.0
"""Seconds before another attempt to set up networks that failed."""
SETTLE_TIME = 0.02
"""Seconds to wait after a change of the host's links, because a new container causes several changes."""

DNS_TIMEOUT = 10.0
"""The longest wait for the DNS server, in seconds."""

OnIngress = Callable[[IngressNetwork | None], Awaitable[str]]

log = logger("worker.network")


class NodeNetworks:
    """Implements worker.network.Networks.

    `on_ack` is called when the errors or the tunnel's report have changed in the background. `on_ingress` is called
    after each set-up of the networks, with the ingress network, or with None if this node does not have it. If
    published ports cannot use this network, `on_ingress` returns the reason, otherwise an empty string.
    """

    def __init__(
        self,
        node_id: str,
        kernel: Kernel,
        encryption: Encryption,
        bridges: Bridges,
        dns: DNSService,
        database: Database,
        on_ack: Callable[[NetworkAck], None],
        on_ingress: OnIngress | None = None,
    ) -> None:
        self._host_features = features()
        self._forwards_ports = True
        """Whether the kernel forwards published ports. The first value is a guess, which is right for most kernels.
        After a wrong guess, the node must register again."""
        self._node_id = node_id
        self._kernel = kernel
        self._encryption = encryption
        self._tunnel_changed = asyncio.Event()
        self._bridges = bridges
        self._dns = dns
        self._database = database
        self._nameservers = {task.id: own for task, _ in database.tasks() if (own := _nameservers(task))}
        """For each task id: the DNS servers in the task's spec."""
        self._standalone: Mapping[str, Standalone] = {}
        self._on_ack = on_ack
        self._on_ingress = on_ingress
        self._networks = load(database)
        kernel.restore(self._networks)
        self.problems = self._find_problems()
        self._problems_due = math.inf
        """When to look for `problems` again, by the event loop's clock."""
        self._created: set[str] = set()
        """Ids of the networks that the engine has."""
        self._ready: set[str] = set()
        """Ids of the networks whose packets this node forwards."""
        self._refused: dict[str, str] = {}
        """Network id -> the reason why this host cannot have the network."""
        self._has_leftovers = True
        """Whether the engine may have networks that are not in `_networks`."""
        self._ack = NetworkAck()
        self._changed = asyncio.Condition()
        self._updated = asyncio.Event()
        """Set once a manager has sent this node's networks."""

    @property
    def known(self) -> tuple[KnownNetwork, ...]:
        """The cluster's networks that this node uses."""
        return tuple(self._networks.values())

    @property
    def features(self) -> tuple[str, ...]:
        ports = (PUBLISHED_PORTS,) if self._forwards_ports else ()
        return (*self._host_features, *ports, *self._encryption.features)

    @property
    def encryption_problem(self) -> str:
        return self._encryption.problem

    @property
    def host_subnets(self) -> tuple[str, ...]:
        return host_subnets()

    @property
    def host_routes(self) -> tuple[str, ...]:
        return host_routes()

    @property
    def errors(self) -> tuple[str, ...]:
        """Why this node cannot set up some networks, and what to do."""
        return tuple(error.message for error in self._ack.errors)

    async def run(self) -> None:
        """Repair the networks until cancelled: at the start, after changes of the host's links, and periodically."""
        events = LinkEvents()
        loop = asyncio.get_running_loop()
        try:
            with suppress(TimeoutError):  # without a manager, use the stored networks, which can be outdated
                async with asyncio.timeout(START_DELAY):
                    await self._updated.wait()
            checked = loop.time()
            while True:
                try:
                    async with asyncio.timeout(RETRY_PERIOD):
                        await events.wait()
                    await asyncio.sleep(SETTLE_TIME)
                    is_complete = await asyncio.to_thread(self._adapt_ports)
                except TimeoutError:
                    is_complete = not self._ack.errors and not self._has_leftovers
                is_known = bool(self._networks) or self._updated.is_set()
                if is_known and (not is_complete or loop.time() > checked + CHECK_PERIOD):
                    try:
                        await self._repair()
                    except Exception:
                        log.exception("the networks are not checked; retrying")
                    checked = loop.time()
                if loop.time() > self._problems_due:
                    self._problems_due = math.inf
                    await self._update_problems()
        finally:
            events.close()

    async def watch_tunnel(self) -> None:
        """Begin rotations, check the handshakes, and report the results until cancelled."""
        encryption = self._encryption
        while True:
            await self._tunnel_changed.wait()
            # With a fixed delay, two new peers would begin their handshakes together, and both would fail.
            await asyncio.sleep(HANDSHAKE_DELAY * random.uniform(1, 2))
            try:
                if encryption.keys.is_outdated:
                    await asyncio.to_thread(encryption.begin_rotation)
                if encryption.device.is_check_due:
                    await asyncio.to_thread(encryption.check_handshakes)
            except (PyswarmError, OSError) as error:
                log.warning("repairing the tunnel for encrypted networks", reason=str(error))
                await self._repair()
                await asyncio.sleep(RETRY_PERIOD)
            async with self._changed:
                if self._ack.tunnel != encryption.report:
                    self._ack = replace(self._ack, tunnel=encryption.report)
                    self._on_ack(self._ack)
                if not encryption.device.underlay and not encryption.keys.is_outdated:
                    self._tunnel_changed.clear()

    def set_certificate(self, certificate: bytes) -> None:
        """Replace the tunnel's key if `certificate` is a new one."""
        self._encryption.keys.set_certificate(certificate)
        self._tunnel_changed.set()

    async def repair(self, changes: HostChanges) -> set[Part]:
        """Undo other programs' changes in the kernel, and return the restored parts. Raises PyswarmError, OSError."""
        try:
            return await asyncio.to_thread(self._kernel.repair, changes)
        finally:
            if changes.firewall or changes.links:
                self._problems_due = asyncio.get_running_loop().time() + GRACE

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        async with self._changed:
            known = merged(self._networks, update)
            save(self._database, self._networks, known)
            self._networks = known
            used = {task_id for network in known.values() for task_id in network.peers}
            self._nameservers = {task_id: own for task_id, own in self._nameservers.items() if task_id in used}
            self._ack = await self._set_up(update.version)
            if not self._updated.is_set():
                # Some problems concern the link to the other nodes. The first update shows which link this is.
                await self._update_problems()
                self._updated.set()
            return self._ack

    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        """Return how to connect the task's container. Raises the errors of `_are_ready`."""
        by_network: dict[str, list[str]] = {}
        for item in task.addresses:
            by_network.setdefault(item.network_id, []).append(item.address.partition("/")[0])
        own = _nameservers(task)
        needs_ingress = is_router(task) or bool(valid_routes(task.spec.service_labels))
        # An update in progress delays only tasks whose networks are not ready yet, and tasks with own DNS servers.
        if own or not by_network.keys() <= self._ready & self._networks.keys():
            async with self._changed:
                await self._changed.wait_for(lambda: self._are_ready(by_network, needs_ingress))
                if own:
                    self._nameservers[task.id] = own
                    await self._publish_dns(self._networks)
        ready = self._ready & self._networks.keys() & by_network.keys()
        found = [(self._networks[network_id], tuple(by_network[network_id])) for network_id in ready]
        # The container's default route uses the first network, so internal networks come last.
        found.sort(key=lambda item: (item[0].settings.internal, item[0].settings.ingress))
        options = {reference.network_id: reference.driver_options for reference in task.spec.networks}
        dns = engine_settings(task.spec.container.dns or DNSConfig(), [item[0] for item in found], container_defaults())
        return tuple(
            Attachment(
                network=engine_name(network),
                addresses=addresses,
                mac=mac_address(addresses),
                nameserver=gateway(network),
                internal=network.settings.internal,
                driver_options=options.get(network.id, {}),
                dns=dns,
            )
            for network, addresses in found
        )

    async def set_standalone(self, containers: Mapping[str, Standalone]) -> None:
        if containers != self._standalone:
            self._standalone = containers
            async with self._changed:
                await self._publish_dns(self._networks)

    async def close(self) -> None:
        """Stop changing the networks, and leave them as they are."""
        self._kernel.close()

    async def remove(self) -> None:
        """Remove all networks from this host. Call this when their containers have been removed."""
        await _remove(self._kernel, self._bridges)

    def _find_problems(self) -> tuple[str, ...]:
        try:
            return self._kernel.problems(self._networks)
        except Exception:  # the networks can work without this advice
            log.exception("cannot check the host's settings for networks")
            return ()

    def _adapt_ports(self) -> bool:
        """Configure new links on the bridges. Return whether all links and IPv6 addresses of the networks exist."""
        try:
            self._kernel.adapt_ports()
        except PyswarmError as error:
            log.warning("cannot configure the ports of bridges", reason=error.message)
        existing = interfaces()
        has_links = all({bridge_name(key), device_name(key)} <= existing for key in self._ready)
        return has_links and self._kernel.has_dns_link() and self._kernel.has_addresses()

    def _are_ready(self, network_ids: Iterable[str], needs_ingress: bool) -> bool:
        """Return whether all these networks are set up.

        Raises TaskError if this host cannot have a network, and TemporaryError if a set-up has failed and is retried.
        Unless the task `needs_ingress` for routes, the host may refuse the ingress network, because the relay forwards
        published ports without it.
        """
        refused = self._refused.keys() & network_ids
        for network_id in refused:
            if needs_ingress or not self._networks[network_id].settings.ingress:
                reason = self._refused[network_id]
                raise TaskError(f"this node cannot set up network {self._name(network_id)}: {reason}")
        missing = set(network_ids) - refused - self._ready
        for error in self._ack.errors:
            if error.network_id in missing:
                raise TemporaryError(f"this node cannot set up {error.message}")
        return not missing

    def _name(self, network_id: str) -> str:
        known = self._networks.get(network_id)
        return known.settings.name if known is not None else network_id

    async def _update_problems(self) -> None:
        before, self.problems = self.problems, await asyncio.to_thread(self._find_problems)
        for problem in self.problems:
            if problem not in before:
                log.warning("the host disturbs networks", reason=problem)

    async def _repair(self) -> None:
        """Compare the networks with the host's state, and set up what is missing."""
        async with self._changed:
            await asyncio.to_thread(self._kernel.check)
            self._created.clear()
            before = self._ack
            self._ack = await self._set_up(before.version)
            await self._update_problems()
            self._host_features = await asyncio.to_thread(features)
        if self._ack != before:
            self._on_ack(self._ack)

    async def _set_up(self, version: int) -> NetworkAck:
        """Make the host's state equal to `_networks`. Call this with `_changed` locked."""
        try:
            errors = await self._change_host()
        except Exception as failure:
            log.exception("cannot set up the networks; retrying")
            errors, self._ready = dict.fromkeys(self._networks, describe(failure)), set()
        self._changed.notify_all()
        found = [NetworkError(key, f"network {self._name(key)}: {reason}") for key, reason in sorted(errors.items())]
        for error in found:
            if error not in self._ack.errors:
                log.warning("cannot set up a network", reason=error.message)
        if report := self._encryption.report:
            self._tunnel_changed.set()
        return NetworkAck(version, tuple(found), report)

    async def _change_host(self) -> dict[str, str]:
        """Create and remove networks. The result maps network ids to errors."""
        if self._has_leftovers or self._created - self._networks.keys():
            # Remove old networks before new ones are created, because a new network can have the subnet of an old one.
            await self._remove_networks()
        errors = await self._create_networks()
        existing = interfaces()
        present = {key: known for key, known in self._networks.items() if bridge_name(key) in existing}
        for network_id in self._networks.keys() - present.keys() - errors.keys():
            errors[network_id] = f"its bridge {bridge_name(network_id)} does not exist"
        errors |= await asyncio.to_thread(self._kernel.apply, present)
        self._ready = present.keys() - errors.keys()
        errors |= await self._publish_dns(present)
        errors |= await asyncio.to_thread(self._kernel.connect_dns, present)
        errors |= await self._connect_published_ports()
        return errors

    async def _create_networks(self) -> dict[str, str]:
        """Create the engine's missing networks. The result maps network ids to errors."""
        errors: dict[str, str] = {}
        self._refused = {}
        existing = interfaces()
        for network_id, known in self._networks.items():
            has_bridge = bridge_name(network_id) in existing
            if network_id in self._created and has_bridge:
                continue
            try:
                if not has_bridge:
                    await asyncio.to_thread(_check_subnets, known, self._host_features)
                await self._bridges.create(known, own_link(self._networks, self._node_id), has_bridge)
                self._created.add(network_id)
            except TemporaryError as error:
                if not has_bridge:  # with a bridge, the network works while the engine is down
                    errors[network_id] = str(error)
            except TaskError as error:
                errors[network_id] = self._refused[network_id] = str(error)
        return errors

    async def _publish_dns(self, present: Networks) -> dict[str, str]:
        """Serve the names of the networks. The result maps network ids to errors."""
        clients = dns_clients(
            present, self._node_id, self._nameservers, self._standalone, container_defaults().nameservers
        )
        try:
            async with asyncio.timeout(DNS_TIMEOUT):
                errors = await self._dns.apply(zones(present, self._node_id), clients)
        except (PyswarmError, TimeoutError) as error:
            reason = str(error) or f"the relay does not answer within {DNS_TIMEOUT:g} s"
            return dict.fromkeys(present, f"names do not resolve: {reason}")
        return {error.network_id: error.message for error in errors}

    async def _connect_published_ports(self) -> dict[str, str]:
        """Pass the ingress network to `on_ingress`. The result maps network ids to errors."""
        if self._on_ingress is None:
            return {}
        used = {key: self._networks[key] for key in self._ready if self._networks[key].settings.ingress}
        reason = await self._on_ingress(ingress_network(used))
        self._forwards_ports = bool(used) and not reason
        return dict.fromkeys(used, reason) if reason else {}

    async def _remove_networks(self) -> None:
        """Remove the engine's networks that are not in `_networks`, also the networks of an earlier cluster.

        A network that a container still uses is removed later.
        """
        self._created &= self._networks.keys()
        try:
            used = await self._bridges.remove_others(self._networks)
            self._has_leftovers = bool(used)
            await asyncio.to_thread(remove_bridges, {bridge_name(key) for key in (*self._networks, *used)})
        except (TemporaryError, TaskError) as error:
            log.info("the engine's old networks are not removed yet", reason=str(error))
            self._has_leftovers = True


class UnsupportedNetworks:
    """Implements worker.network.Networks on a host that cannot have networks. `problem` is the reason."""

    features: tuple[str, ...] = ()
    known: tuple[KnownNetwork, ...] = ()
    host_subnets: tuple[str, ...] = ()
    host_routes: tuple[str, ...] = ()
    errors: tuple[str, ...] = ()
    encryption_problem = ""

    def __init__(self, problem: str) -> None:
        self.problems = (problem,) if problem else ()

    async def run(self) -> None: ...

    async def watch_tunnel(self) -> None: ...

    def set_certificate(self, certificate: bytes) -> None: ...

    async def repair(self, changes: HostChanges) -> set[Part]:
        return set()

    async def apply(self, update: NetworkUpdate) -> NetworkAck:
        ids = dict.fromkeys(change.network_id for change in update.changes)
        return NetworkAck(update.version, tuple(NetworkError(item, "; ".join(self.problems)) for item in ids))

    async def attachments(self, task: Task) -> tuple[Attachment, ...]:
        if task.spec.networks:
            raise TaskError(f"tasks on this node cannot use networks: {'; '.join(self.problems)}")
        return ()

    async def set_standalone(self, containers: Mapping[str, Standalone]) -> None: ...

    async def remove(self) -> None: ...

    async def close(self) -> None: ...


def open_networks(
    node_id: str,
    encryption: Encryption,
    bridges: Bridges,
    dns: DNSService,
    database: Database,
    on_ack: Callable[[NetworkAck], None],
    on_ingress: OnIngress | None = None,
) -> NodeNetworks | UnsupportedNetworks:
    """Return the networks of this host. For the arguments, see NodeNetworks."""
    try:
        kernel = Kernel(node_id, encryption)
    except PyswarmError as error:
        log.warning("tasks on this node cannot use networks", reason=error.message)
        return UnsupportedNetworks(error.message)
    raise_neighbour_limits()
    return NodeNetworks(node_id, kernel, encryption, bridges, dns, database, on_ack, on_ingress)


async def remove_networks(node_id: str, bridges: Bridges) -> None:
    """Remove all networks from this host. Call this only if no NodeNetworks exists."""
    try:
        kernel = Kernel(node_id)
    except PyswarmError as error:
        log.warning("the node's networks are not removed", reason=error.message)
        return
    try:
        await _remove(kernel, bridges)
    finally:
        kernel.close()


async def _remove(kernel: Kernel, bridges: Bridges) -> None:
    """Remove all networks. If the engine does not answer, its networks stay until this host is in a cluster again."""
    try:
        await asyncio.to_thread(kernel.remove)
        used = await bridges.remove_others(())
        await asyncio.to_thread(remove_bridges, {bridge_name(key) for key in used})
    except (PyswarmError, TemporaryError, TaskError) as error:
        log.warning("not all networks of this host are removed", reason=str(error))


def _check_subnets(network: KnownNetwork, supported: Container[str]) -> None:
    """Raise TaskError if the host lacks IPv6 for a subnet of the network, or if a subnet overlaps with a subnet of the
    host."""
    for subnet in network.settings.subnets:
        if ":" in subnet.subnet and IPV6 not in supported:
            raise TaskError("IPv6 is turned off on this host: run `sysctl -w net.ipv6.conf.all.disable_ipv6=0`")
        if found := overlapping_subnet(subnet.subnet):
            raise TaskError(describe_overlap(network.settings.name, network.settings.ingress, subnet.subnet, found))


def _nameservers(task: Task) -> tuple[str, ...]:
    """Return the DNS servers in the task's spec."""
    return task.spec.container.dns.nameservers if task.spec.container.dns is not None else ()
