"""Keeps the host's side of the tasks' networks: bridges, NAT and the rules of host-mode ports."""

import asyncio
import os
import threading
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import cached_property
from ipaddress import IPv4Network
from pathlib import Path

from core.errors import FailedPrecondition, PyswarmError
from core.linux.conntrack import Connections
from core.linux.filter_tables import FilterTables
from core.linux.host_changes import HostChanges, Part
from core.linux.nftables import Nftables
from core.model import Protocol, Subnet
from core.model.network import DEVICE_PREFIX
from worker.executor.native.network import devices, plan, rules
from worker.executor.native.network.forwarding import Forwarding
from worker.executor.native.network.record import Record
from worker.network import rtnetlink
from worker.network.bridges import gateway_command
from worker.network.foreign_objects import has_foreign_default_bridge, name_conflict
from worker.network.host_subnets import host_routes, host_subnets, is_engine_bridge
from worker.network.kernel import link_indexes
from worker.network.links import AGEING_TIME, query, run_all, run_batch
from worker.network.plan import BRIDGE_PREFIX, DEFAULT_BRIDGE, DEFAULT_LINK, NodeLink, bridge_name, is_bridge, mtu
from worker.network.state import KnownNetwork
from worker.network.uplink import default_mtu
from worker.task_errors import TaskError, TemporaryError

_OWN_MAC = "06:"
"""The beginning of the MAC address of each bridge that this module has created."""


class HostNetwork:
    """Implements worker.network.engine.OwnBridges. The methods that are not coroutines block.

    Nothing changes on the host before the first call that needs it.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._forwarding = Forwarding()
        self._connections = Connections()
        self._default: Subnet | None = None
        """The subnet of the default bridge; None while the host is not set up."""
        self.tasks: dict[Path, Record] = {}
        """The connected tasks by their folders, the newest last. Call `apply_ports` after a change of their ports."""
        self._nftables: Nftables | None = None

    @cached_property
    def _table(self) -> FilterTables:
        self._nftables = Nftables()
        return FilterTables(self._nftables)

    def prepare(self) -> Subnet:
        """Set up the host if necessary, and return the default bridge's subnet. Raises PyswarmError and OSError."""
        if (subnet := self._default) is not None:
            return subnet
        with self._lock:
            if self._default is None:
                if has_foreign_default_bridge():
                    raise FailedPrecondition(name_conflict(DEFAULT_BRIDGE))
                subnet = _default_subnet()
                self._repair_default_bridge(subnet)
                self._apply_rules(subnet)
                self._forwarding.enable(4)
                self._default = subnet
            return self._default

    def apply_ports(self, changed: Record) -> None:
        """Open or close the host-mode ports of a task that was added or removed. Raises PyswarmError and OSError."""
        with self._lock:
            self._apply_rules(self.prepare())
            if ports := {port.published_port for port in changed.ports if port.protocol == Protocol.UDP}:
                # Otherwise, a client that keeps sending would keep its old destination.
                own = {str(address.local) for address in rtnetlink.addresses()}
                self._connections.delete_flows(
                    ports, lambda flow: flow.destination_port in ports and flow.destination in own
                )

    async def create(self, network: KnownNetwork, link: NodeLink, bridge_exists: bool) -> None:
        await _in_thread(self._create, network, link, bridge_exists)

    async def remove_others(self, kept: Collection[str]) -> set[str]:
        return await _in_thread(_remove_bridges, kept)

    async def repair(self, changes: HostChanges) -> set[Part]:
        return await asyncio.to_thread(self._repair, changes)

    async def remove(self) -> None:
        """Remove the default bridge and all rules. Call this after the last task's end. Raises TemporaryError."""
        await _in_thread(self._remove)

    async def close(self) -> None:
        self._connections.close()
        if self._nftables is not None:
            await asyncio.to_thread(self._nftables.close)

    def _create(self, network: KnownNetwork, link: NodeLink, bridge_exists: bool) -> None:
        name, subnets = bridge_name(network.id), network.settings.subnets
        self.prepare()
        with self._lock:
            if any(":" in subnet.subnet for subnet in subnets):
                self._forwarding.enable(6)
            if not bridge_exists:
                _add_bridge(name, subnets, mtu(network, link))
                self._plug_again(name)
            elif not _has_addresses(name, subnets):  # a killed daemon has left it incomplete
                run_all(_address_commands(name, subnets))

    def _repair(self, changes: HostChanges) -> set[Part]:
        restored = set()
        with self._lock:
            if self._default is None:
                return set()
            if self._table.repair(changes):
                restored.add(Part.NFTABLES)
            if changes.links and self._repair_default_bridge(self._default):
                restored.add(Part.LINKS)
            if changes.firewall:  # an engine changes the firewall for each of its bridges
                self._apply_rules(self._default)
                if self._forwarding.repair():
                    restored.add(Part.IPTABLES)
        return restored

    def _remove(self) -> None:
        with self._lock:
            self._default = None
            links = query("ip", "link", "show", "type", "bridge")
            if any(link["ifname"] == DEFAULT_BRIDGE and link["address"].startswith(_OWN_MAC) for link in links):
                run_all([f"link delete {DEFAULT_BRIDGE}"])
            self._table.remove([rules.TABLE])
            self._forwarding.remove()

    def _apply_rules(self, default: Subnet) -> None:
        foreign = [name for name in link_indexes() if is_engine_bridge(name) and name != DEFAULT_BRIDGE]
        # The newest task comes first, because the rules of an ended task with the same port can still exist.
        self._table.apply([rules.table(default.subnet, list(self.tasks.values())[::-1], foreign)])

    def _repair_default_bridge(self, subnet: Subnet) -> bool:
        """Return whether the bridge or one of its settings was missing."""
        if DEFAULT_BRIDGE not in link_indexes():
            _add_bridge(DEFAULT_BRIDGE, (subnet,), min(default_mtu(4), DEFAULT_LINK.mtu))
            self._plug_again(DEFAULT_BRIDGE)
        elif query("ip", "link", "show", DEFAULT_BRIDGE, "up") and _has_addresses(DEFAULT_BRIDGE, (subnet,)):
            return False
        else:
            run_all(_address_commands(DEFAULT_BRIDGE, (subnet,)))
        return True

    def _plug_again(self, bridge: str) -> None:
        """Connect the running tasks to a bridge that another program had removed."""
        existing = link_indexes()
        for task in list(self.tasks.values()):
            for link in task.links:
                if link.bridge == bridge and link.name in existing:
                    run_batch("ip", [f"link set {link.name} master {bridge}"])  # the task may have ended meanwhile
                    if task.ports:
                        devices.route_loopback(bridge)


async def _in_thread[T](function: Callable[..., T], *arguments: object) -> T:
    try:
        return await asyncio.to_thread(function, *arguments)
    except (PyswarmError, OSError) as error:
        raise TemporaryError(str(error)) from error


def _default_subnet() -> Subnet:
    """Return the subnet of the default bridge. If it has none, choose one."""
    index = link_indexes().get(DEFAULT_BRIDGE)
    found = [address for address in rtnetlink.addresses() if address.local.version == 4]
    own = [Subnet(str(item.subnet), str(item.local)) for item in found if item.interface == index]
    used = [IPv4Network(item) for item in (*host_subnets(), *(address.subnet for address in found))]
    routed = [IPv4Network(route) for route in host_routes()]
    try:
        return own[0] if own else plan.default_subnet(used + routed)
    except TaskError:  # a VPN can have routes for all private addresses
        return plan.default_subnet(used)


def _add_bridge(name: str, subnets: Sequence[Subnet], size: int) -> None:
    # Without an address and an MTU of its own, a bridge takes those of its ports, which come and go.
    mac = _OWN_MAC + os.urandom(5).hex(":")
    creation = f"link add {name} address {mac} type bridge ageing_time {AGEING_TIME}"
    run_all([creation, f"link set {name} mtu {size}", *_address_commands(name, subnets)])


def _address_commands(name: str, subnets: Iterable[Subnet]) -> list[str]:
    return [f"link set {name} up", *(gateway_command(name, subnet) for subnet in subnets)]


def _has_addresses(name: str, subnets: Iterable[Subnet]) -> bool:
    index = link_indexes().get(name)
    found = {str(address.local) for address in rtnetlink.addresses() if address.interface == index}
    return all(subnet.gateway in found for subnet in subnets)


def _remove_bridges(kept: Collection[str]) -> set[str]:
    """Delete the bridges of networks that are not in `kept`. Return the short ids of those that tasks still use."""
    names = {name for name in link_indexes() if is_bridge(name)} - set(map(bridge_name, kept))
    used = names & {port.bridge for port in rtnetlink.bridge_ports() if not port.name.startswith(DEVICE_PREFIX)}
    run_all([f"link delete {name}" for name in names - used])
    return {name.removeprefix(BRIDGE_PREFIX) for name in used}
