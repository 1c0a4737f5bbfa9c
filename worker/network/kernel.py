"""Lets this host's kernel forward the packets of the node's networks. All functions block."""

import socket
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress

from core.errors import FailedPrecondition, PyswarmError
from core.linux.conntrack import Connections
from core.linux.dns_link import DNS_LINK
from core.linux.filter_tables import FilterTables, OptionalTable
from core.linux.host_changes import HostChanges, Part
from core.linux.nftables import Nftables
from core.logs import logger
from core.model.status import NodeReport, ReportCode
from worker.network import bridges, forwarding
from worker.network.conntrack_timeouts import CONNTRACK_TIMEOUTS
from worker.network.dns.rules import QUERIES, queries
from worker.network.engine_firewall import EngineFirewall
from worker.network.fast_path import FAST_PATH, fast_path_table
from worker.network.firewall_requirements import for_published, of_networks, unmet
from worker.network.firewalls import firewalls, published_ports
from worker.network.foreign_objects import VxlanDevice, id_conflict, port_conflict, table_conflict, vxlan_devices
from worker.network.host_subnets import diverted
from worker.network.links import Failures, Links, adapt_ports
from worker.network.peers.responder import Responder
from worker.network.plan import (
    BRIDGE_PREFIX,
    DEFAULT_LINK,
    EMPTY,
    Device,
    NodeLink,
    Underlay,
    bridge_name,
    concerns,
    device_name,
    is_entry,
    own_address,
    peer_of,
    plan,
)
from worker.network.probe import prepare
from worker.network.rules import MARK, TABLE, backends, rules
from worker.network.stale_connections import stale_connection_filter
from worker.network.state import KnownNetwork, Networks
from worker.network.tunnel.device import TunnelDevice
from worker.network.tunnel.encryption import Encryption
from worker.network.tunnel.wireguard import KernelWireGuard
from worker.network.uplink import link_with

_OWNER = "\0pyswarm-networks"
"""Only one daemon in a network namespace can bind this abstract Unix socket."""


log = logger("worker.network")


class Kernel:
    """Raises PyswarmError if this host does not support overlay networks, or another daemon manages its networks.

    Without `encryption`, encrypted networks fail. `has_engine` tells whether the bridges are the Docker Engine's.
    """

    def __init__(self, node_id: str, encryption: Encryption | None = None, has_engine: bool = True) -> None:
        self._has_engine = has_engine
        self._node_id = node_id
        self._encryption = encryption
        self._owner = socket.socket(socket.AF_UNIX)
        try:
            self._owner.bind(_OWNER)
        except OSError:
            self._owner.close()
            raise FailedPrecondition(
                "another pyswarm daemon manages the networks of this host: stop that daemon"
            ) from None
        try:
            if reason := prepare():
                raise FailedPrecondition(reason)
            self._nftables = Nftables()
            if reason := table_conflict(self._nftables):
                self._nftables.close()
                raise FailedPrecondition(reason)
        except PyswarmError:
            self._owner.close()
            raise
        self._changing = threading.Lock()
        """Held while the links or the connections change, because `apply` and `repair` can overlap."""
        self._links = Links()
        self._bridges: Mapping[str, int | None] = {}
        """For each network id: the interface index of its bridge when the bridge was configured."""
        self._restored: set[Part] = set()
        """The restored parts that `repair` has not returned yet."""
        self._engine_firewall = EngineFirewall(self._nftables)
        self._own_links: dict[str, NodeLink] = {}
        """A cache of `link_with` for this node's address. `link_with` takes long on hosts with many links."""
        self._filter = FilterTables(self._nftables)
        self._timeouts: FilterTables | None = FilterTables(self._nftables)
        """The table CONNTRACK_TIMEOUTS; None if the kernel does not support it."""
        self._fast_path = OptionalTable(self._nftables, FAST_PATH)
        self._fast_path_lock = threading.Lock()
        """Held while `_fast_path`, `_networks`, `_ports` or `_indexes` changes, because `apply` and `adapt_ports` can
        overlap."""
        self._networks: Networks = {}
        self._ports: Mapping[str, str] | None = None
        """The links on the bridges, each with the name of its bridge; None if unknown."""
        self._indexes: Mapping[str, int] = {}
        """The interface index of each link that `_fast_path` uses."""
        self.responder = Responder(self._nftables)
        self._queries = FilterTables(self._nftables)
        self._dns_link: int | None = None
        """The interface index of DNS_LINK at the last call of `connect_dns`."""
        self._connections = Connections()
        self._backends: Mapping[str, frozenset[str]] = {}
        """For each network id: the addresses to which virtual IPs forward new connections."""
        self.refused_peers: tuple[NodeReport, ...] = ()
        """The peers whose entries the kernel has refused in the last call of `apply`."""

    def restore(self, networks: Networks) -> None:
        """Record the networks from before the daemon's restart.

        So `apply` can delete the connections to containers that were removed in the meantime.
        """
        self._backends = backends(networks)
        if self._encryption is not None:
            self._encryption.restore(networks)

    def apply(self, networks: Networks) -> dict[str, str]:
        """Set up exactly `networks`. Their bridges must exist already. The result maps network ids to errors.

        A refused entry of a peer is no error of its network; see `refused_peers`.
        """
        with self._changing:
            return self._apply(networks)

    def _apply(self, networks: Networks) -> dict[str, str]:
        try:
            address = own_address(networks, self._node_id)
            if not self._own_links.get(address, DEFAULT_LINK).address:
                self._own_links = {address: own_link(networks, self._node_id)}
            failures = self._set_up_bridges(networks)
            link = self._own_links[address]
            underlay, tunnel_error = self._apply_tunnel(networks, link)
            wanted = plan(networks, self._node_id, link, has_tunnel=underlay is not None)
            failures |= self._links.apply(wanted, underlay)
            others = vxlan_devices() if failures else []
            foreign_ids = {device.vni for device in wanted.devices.values() if id_conflict(device, others)}
            self._filter.apply([rules(networks, self._node_id, link, foreign_ids)])
            self._apply_timeouts()
            self._apply_fast_path(networks)
            self._forget_removed(backends(networks))
        except (PyswarmError, OSError) as error:
            return dict.fromkeys(networks, str(error))
        errors = {
            network_id: _explained(command, reason, wanted.devices.get(device_name(network_id)), others)
            # Only a network's first failure is returned, because this failure can cause the network's later failures.
            for command, reason in reversed(failures.items())
            if not is_entry(command)
            for network_id, network in networks.items()
            if concerns(command, network) or command.startswith("route")
        } | {key: tunnel_error for key, network in networks.items() if tunnel_error and network.is_encrypted}
        working = (network for key, network in networks.items() if key not in errors)
        self.refused_peers = tuple(filter(None, (_refused_peers(network, failures) for network in working)))
        return errors

    def _apply_tunnel(self, networks: Networks, link: NodeLink) -> tuple[Underlay | None, str]:
        """Return the tunnel's `underlay`, and its error. An error does not concern plain networks."""
        if self._encryption is None:
            return None, "this node has no key for encrypted networks"
        device, error = self._encryption.device, ""
        generation = device.generation
        try:
            self._encryption.apply(networks, link)
        except (PyswarmError, OSError) as failure:
            error = str(failure)
        if device.generation != generation:  # the kernel has deleted the devices on the old tunnel
            self._links.forget()
            with self._fast_path_lock:
                self._ports = None
        return device.underlay, error

    def _set_up_bridges(self, networks: Networks) -> dict[str, str]:
        """Configure the bridges that are new. Return the commands that failed."""
        indexes = link_indexes()
        current = {key: indexes.get(bridge_name(key)) for key in networks}
        new = {key: networks[key] for key, number in current.items() if self._bridges.get(key) != number}
        failures = bridges.set_up(new)
        self._bridges = {} if failures else current
        if not failures:
            self._restore_forwarding(new)
        if any(network.settings.ingress for network in new.values()):  # `repair` follows all other networks in time
            self._restored |= self._open_engine_firewall(networks)
        return failures

    def _restore_forwarding(self, networks: Networks) -> None:
        if forwarding.restore(networks):
            self._restored.add(Part.FORWARDING)

    def _open_engine_firewall(self, networks: Networks) -> set[Part]:
        if not self._has_engine:
            return set()
        ingress = next((bridge_name(key) for key, network in networks.items() if network.settings.ingress), "")
        return self._engine_firewall.apply([name for name in interfaces() if name.startswith(BRIDGE_PREFIX)], ingress)

    def repair(self, changes: HostChanges) -> set[Part]:
        """Undo other programs' changes, and return the restored parts. Raises PyswarmError and OSError."""
        restored = set()
        if self._filter.repair(changes):
            restored.add(Part.NFTABLES)
            with self._changing:
                self._connections.delete_untranslated(stale_connection_filter(self._networks))
        for found in (self._queries, self._timeouts, self._fast_path, self.responder):
            if found is not None and found.repair(changes):
                restored.add(Part.NFTABLES)
        with self._changing:
            if changes.links and self._check_links():
                self._apply(self._networks)
            restored, self._restored = restored | self._restored, set()
        if changes.firewall or changes.links:
            restored |= self._open_engine_firewall(self._networks)
        return restored

    def _check_links(self) -> bool:
        """Repair the bridges. Return whether `apply` has to repair other links, addresses or routes."""
        damage = self._links.damage()
        if self._encryption is not None:
            self._encryption.forget()
        # The engine removes virtual IPv6 addresses at each of its starts, which needs no warning.
        is_unexpected = not all(line.startswith("address replace") for line in damage)
        with_bridges = {key: self._networks[key] for key in self._bridges if key in self._networks}
        self._restore_forwarding(with_bridges)
        was_damaged = bridges.repair(with_bridges)
        # Nor does a bridge that the node has created again, as after `docker network prune`.
        indexes = link_indexes()
        has_new_bridge = any(indexes.get(bridge_name(key)) != number for key, number in self._bridges.items())
        if (was_damaged or is_unexpected) and not has_new_bridge:
            self._restored.add(Part.LINKS)
        if damage:
            with self._fast_path_lock:
                self._ports = None
        return bool(damage)

    def connect_dns(self, networks: Networks) -> dict[str, str]:
        """Send the DNS queries in `networks` to the relay. The result maps network ids to errors.

        Change nothing while the relay's link is missing.
        """
        indexes = link_indexes()
        self._dns_link = indexes.get(DNS_LINK)
        if self._dns_link is not None:
            try:
                self._queries.apply([queries(networks, indexes)])
            except FailedPrecondition as error:
                reason = f"names do not resolve ({error.message}): run `modprobe nft_fwd_netdev`"
                return dict.fromkeys(networks, reason)
        return {}

    def has_dns_link(self) -> bool:
        """Return whether the relay's link is the same as at the last call of `connect_dns`."""
        return link_indexes().get(DNS_LINK) == self._dns_link

    def adapt_ports(self) -> None:
        """Configure new links on the bridges. Call this when the host's links have changed."""
        with self._fast_path_lock:
            self._ports = None
        self._apply_fast_path()

    def _apply_fast_path(self, networks: Networks | None = None) -> None:
        """Let packets between nodes skip the packet filter. By default, use the networks of the last call."""
        with self._fast_path_lock:
            if networks is not None:
                self._networks = networks
            if self._ports is None:
                self._ports = adapt_ports()
            indexes = link_indexes()
            if any(indexes.get(name) != number for name, number in self._indexes.items()):
                self._fast_path.check()  # the kernel has removed the chains of removed links
            self._indexes = {name: indexes[name] for name in self._ports if name in indexes}
            self._fast_path.apply(fast_path_table(self._networks, self._node_id, self._ports, indexes))

    def _apply_timeouts(self) -> None:
        if self._timeouts is not None:
            try:
                self._timeouts.apply([CONNTRACK_TIMEOUTS])
            except FailedPrecondition as error:
                log.info(
                    "cannot set a timeout for connection attempts, so connections to a node that loses power hang "
                    "until the node is marked as down",
                    reason=error.message,
                )
                self._timeouts = None

    def _forget_removed(self, current: Mapping[str, frozenset[str]]) -> None:
        """Delete connections to removed containers, so that the next packets go to other containers."""
        kept = self._backends.keys() & current.keys()
        removed = {address for network_id in kept for address in self._backends[network_id] - current[network_id]}
        self._connections.delete_forwarded(MARK, removed)
        self._backends = current

    def problems(self, networks: Networks) -> tuple[NodeReport, ...]:
        needs = (*of_networks(networks, self._node_id), *for_published(published_ports(self._nftables)))
        of_host = (*unmet(needs, firewalls(self._nftables)), *self._engine_firewall.problems)
        return (*(NodeReport(ReportCode.HOST, text) for text in of_host), *diverted(networks), *self.refused_peers)

    def has_addresses(self) -> bool:
        """Return whether the host still has all IPv6 addresses of the networks."""
        return self._links.has_addresses()

    def check(self) -> None:
        """Let the next call of `apply` check the kernel's state."""
        with self._changing:
            self._own_links = {}
            self._check_links()
        self._filter.check()
        self._queries.check()
        with self._fast_path_lock:
            self._ports = None
            self._fast_path.check()
        if self._timeouts is not None:
            self._timeouts.check()

    def remove(self) -> None:
        self._links.forget()
        self._links.apply(EMPTY)
        TunnelDevice(KernelWireGuard()).remove()  # also removes the device of wireguard-go
        self._filter.remove([TABLE, CONNTRACK_TIMEOUTS.name])
        self._fast_path.remove()
        self.responder.remove()
        self._engine_firewall.remove()
        with suppress(FailedPrecondition):  # the kernel does not support the table
            self._queries.remove([QUERIES])

    def close(self) -> None:
        self._nftables.close()
        self._connections.close()
        self._owner.close()


def _refused_peers(network: KnownNetwork, failures: Failures) -> NodeReport | None:
    """Return a report about the first peer of `network` whose entry is among the `failures`."""
    for command in sorted(filter(is_entry, failures)):
        if peer := peer_of(command, network):
            message = (
                f"network {network.settings.name}: a peer on node {peer.node_id} ({peer.node_addr}) is skipped, "
                f"because the kernel refuses `{command}`: {failures[command]}"
            )
            return NodeReport(ReportCode.NETWORK, message, (network.id,))
    return None


def _explained(command: str, reason: str, device: Device | None, others: Sequence[VxlanDevice]) -> str:
    """Return the error of a network with this `device`. `others` are the devices of other programs."""
    if device is not None and (conflict := id_conflict(device, others)):
        return conflict
    if device is not None and "Address already in use" in reason:
        return port_conflict(device.port, others)
    return f"the kernel refuses `ip {command}`: {reason}"


def interfaces() -> set[str]:
    return {name for _, name in socket.if_nameindex()}


def link_indexes() -> dict[str, int]:
    return {name: number for number, name in socket.if_nameindex()}


def own_link(networks: Networks, node_id: str) -> NodeLink:
    """Return the link to the other nodes.

    Behind a NAT, no interface has the node's address. Then the kernel chooses the link's address.
    """
    peers = (peer for network in networks.values() for peer in network.peers.values())
    other = min((peer.node_addr for peer in peers if peer.node_id != node_id and peer.node_addr), default="")
    return link_with(own_address(networks, node_id), other)
