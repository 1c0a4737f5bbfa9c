"""Keeps the kernel's forwarding of published ports equal to the wanted state."""

import asyncio
import json
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import suppress

from core.errors import FailedPrecondition, PyswarmError
from core.host_addresses import covers
from core.linux.conntrack import Connections, Flow
from core.linux.filter_tables import FilterTables, OptionalTable, remove_tables
from core.linux.host_changes import HostChanges, Part
from core.linux.nftables import Nftables
from core.logs import logger
from core.model import Binding, IngressNetwork, PublishedPort
from core.programs import run_program
from ingress.kernel.links import clean, is_prepared, prepare
from ingress.kernel.rules import FAST_PATH, TABLES, Bridge, fast_path_table, forwarded_udp_ports, marks_of_task, tables
from ingress.kernel.user_rules import UserRules
from ingress.plan import Targets

CHECK_PERIOD = 60.0
"""A change also checks the kernel's state if the last check was more than this many seconds ago."""

log = logger("ingress.kernel")


class KernelPorts:
    """Forwards connections in the kernel. The relay process (ingress.relay) accepts all other connections."""

    def __init__(self, node_id: str, address: str = "") -> None:
        """Publish ports only on this node's `address`, or on all its addresses if `address` is empty."""
        self.problem = ""
        """The reason why the kernel refuses to forward ports; empty if it does not refuse."""
        self._node_id = node_id
        self._address = address
        self._lock = asyncio.Lock()
        self._tables: FilterTables | None = None
        self._fast_path: OptionalTable | None = None
        self._connections = Connections()
        self._prepared: object = None
        """The network's links and nodes at the last call of `prepare`; None if `prepare` must be called again."""
        self._checked = 0.0
        self._wanted: tuple[Targets, IngressNetwork, Collection[str]] | None = None
        """The arguments of the last call of `change`; None without a network."""
        self._user_rules = UserRules()
        self._served: frozenset[str] = frozenset()
        """The addresses of the tasks that get new connections."""
        self._tasks: frozenset[str] = frozenset()
        """The addresses of the tasks in the ingress network."""
        self._bridge = Bridge(0, ())
        self._udp_ports: frozenset[Binding] = frozenset()
        """The UDP ports whose flows follow the current rules."""

    @property
    def warnings(self) -> tuple[str, ...]:
        """The reasons why rules of the administrator do not close a published port."""
        return self._user_rules.problems

    async def protect(self, ports: Sequence[PublishedPort]) -> None:
        """Apply the administrator's rules in DOCKER-USER to these ports. Call this before the relay opens them."""
        self._user_rules.ports = ports
        if self._user_rules.exist:
            async with self._lock:
                await asyncio.to_thread(self._user_rules.apply)

    async def repair(self, changes: HostChanges) -> set[Part]:
        """Undo other programs' changes, and return the restored parts. Raises PyswarmError and OSError."""
        async with self._lock:
            return await asyncio.to_thread(self.restore, changes)

    def restore(self, changes: HostChanges) -> set[Part]:
        """Do the same as `repair`, but synchronously."""
        restored = set()
        for found in (self._tables, self._fast_path):
            if found is not None and found.repair(changes):
                restored.add(Part.NFTABLES)
        if restored:
            self._udp_ports = frozenset()  # the relay has accepted the flows that began in the meantime
        if (restored or changes.links) and self._wanted is not None:
            network = self._wanted[1]
            if {network.bridge, network.device} <= {name for _, name in socket.if_nameindex()}:
                if changes.links and not is_prepared(network, self._node_id):
                    self._prepared = None
                    restored.add(Part.ROUTES)
                self.change(*self._wanted)
        if changes.firewall and self._user_rules.repair():
            restored.add(Part.IPTABLES)
        return restored

    async def apply(
        self, targets: Targets, network: IngressNetwork | None, starting: Collection[str] = frozenset()
    ) -> None:
        """Make the kernel forward new connections to `targets`, or none if `network` is None.

        `starting` has the addresses of new tasks, which might still refuse connections. The kernel drops these
        refusals, so that clients try again.

        If the kernel refuses, `problem` has the reason, and the relay serves all ports.
        """
        async with self._lock:
            before, self.problem = self.problem, ""
            try:
                await asyncio.to_thread(self.change, targets, network, starting)
            except (PyswarmError, OSError) as error:
                self.problem = (
                    f"the kernel does not forward published ports, so tasks do not see clients' addresses: {error}"
                )
                with suppress(PyswarmError, OSError):
                    await asyncio.to_thread(self.change, {}, None)
            if self.problem != before:
                log.warning(self.problem or "the kernel forwards published ports again")

    def change(self, targets: Targets, network: IngressNetwork | None, starting: Collection[str] = frozenset()) -> None:
        """Do the same as `apply`, but synchronously. Raises PyswarmError or OSError if the kernel refuses."""
        self._wanted = (targets, network, starting) if network is not None else None
        if network is None:
            self._prepared, self._udp_ports = None, frozenset()
            if self._tables is not None and self._fast_path is not None:
                self._fast_path.remove()
                self._tables.remove(TABLES)
            return
        indexes = socket.if_nametoindex(network.bridge), socket.if_nametoindex(network.device)
        if self._tables is None or self._fast_path is None:
            nftables = Nftables()
            self._tables, self._fast_path = FilterTables(nftables), OptionalTable(nftables, FAST_PATH)
        is_due = time.monotonic() - self._checked > CHECK_PERIOD
        if is_due:
            self._tables.check()
            self._fast_path.check()
            self._checked = time.monotonic()
        links = (indexes, network.nodes.keys())
        if is_due or self._prepared != links:
            prepare(network, self._node_id)
            self._prepared, self._bridge = links, Bridge(indexes[0], ipv4_addresses(network.bridge))
        self._tables.apply(tables(targets, network, self._bridge, self._node_id, starting, self._address))
        bridges = {name: number for number, name in socket.if_nameindex() if name.startswith("psw")}
        self._fast_path.apply(fast_path_table(network, self._node_id, indexes[1], bridges))
        self._forget_removed(targets, frozenset(network.tasks.values()))
        self._forget_outdated_flows(forwarded_udp_ports(targets))

    def _forget_outdated_flows(self, ports: frozenset[Binding]) -> None:
        """Delete the UDP flows that began before their port was added to the rules or removed from them."""
        if numbers := {port.port for port in ports ^ self._udp_ports}:
            concerned, own = [port for port in ports if port.port in numbers], frozenset(ipv4_addresses())
            self._connections.delete_flows(numbers, lambda flow: is_outdated(flow, concerned, own, self._tasks))
        self._udp_ports = ports

    def _forget_removed(self, targets: Targets, tasks: frozenset[str]) -> None:
        """Delete the connections that must not continue.

        Once a task has answered a TCP or SCTP connection, the connection continues until the task leaves the network.
        All other connections are deleted when the kernel stops forwarding new connections to their task.
        """
        served = frozenset(address for found in targets.values() for address, _ in found)
        gone = self._tasks - tasks
        self._connections.delete(
            {marks_of_task(address)[0] for address in (self._served - served) | gone}
            | {marks_of_task(address)[1] for address in gone}
        )
        self._served, self._tasks = served, tasks


def remove_from_kernel() -> None:
    """Remove all rules and routes for published ports from the kernel. Raises PyswarmError."""
    clean()
    UserRules().remove()
    nftables = Nftables()
    try:
        OptionalTable(nftables, FAST_PATH).remove()
        remove_tables(nftables, TABLES)
    finally:
        nftables.close()


def ipv4_addresses(*interface: str) -> list[str]:
    """Return the addresses of the interface, or of all interfaces. Blocks. Raises FailedPrecondition and OSError."""
    done = run_program(["ip", "-json", "-4", "address", "show", *interface])
    if done.returncode:
        raise FailedPrecondition(f"`ip address show` failed: {done.stderr.strip()}")
    return [item["local"] for link in json.loads(done.stdout) for item in link.get("addr_info", ())]


def is_outdated(flow: Flow, ports: Collection[Binding], own: Collection[str], tasks: Collection[str]) -> bool:
    """Return whether the flow must be deleted, so that the rules apply to its next datagram.

    `ports` are the UDP ports that the kernel forwards, and `own` are this node's addresses. `tasks` are the addresses
    in the ingress network.
    """

    def is_published(address: str, number: int) -> bool:
        return any(port.port == number and covers(port.host_ip, address) for port in ports)

    if flow.responder != flow.destination and flow.responder in tasks:
        return not is_published(flow.destination, flow.destination_port)
    if flow.source in own:  # a program that had the port before may have sent the first datagram
        return flow.destination not in own and is_published(flow.source, flow.source_port)
    return flow.destination in own and is_published(flow.destination, flow.destination_port)
