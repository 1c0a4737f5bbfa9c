"""Chooses the addresses on which a node listens and which it advertises."""

import ipaddress
import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from core.errors import InvalidArgument
from core.host_port import HostPort, parse_host_port
from core.ports import JOINING_OFFSET, MANAGER_PORT
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.state import Membership, StateDir
from worker.network import rtnetlink
from worker.network.host_subnets import is_engine_bridge

_CONTAINER_INTERFACES = ("docker", "veth", "psw", "pvx")
ANY_ADDRESS = "0.0.0.0:2377"
_CHOSEN = ""
"""The key in interfaces.json for an interface that the node chose itself."""


@dataclass(frozen=True)
class NodeAddresses:
    advertised: HostPort
    listening: HostPort
    data_path: str
    """Empty if the packets of networks use the advertised address."""

    def __str__(self) -> str:
        data_path = self.data_path or self.advertised.host
        return f"{self.advertised} (listening on {self.listening}, data path {data_path})"


def bootstrap_address(manager: str) -> str:
    """Return the address (host:port) for certificate requests of new nodes. `manager` is the manager's main address."""
    address = parse_host_port(manager)
    return str(HostPort(address.host, address.port + JOINING_OFFSET))


def interface_addresses() -> dict[str, list[str]]:
    """Return this machine's addresses by interface, without link-local addresses.

    IPv4 addresses come first. For each IP version, the interface's main address comes before additional ones.
    """
    ranked: dict[str, list[tuple[tuple[int, bool, bool], str]]] = {}
    for address, interface in _addresses():
        rank = address.local.version, address.label != interface.name, not address.is_primary
        ranked.setdefault(interface.name, []).append((rank, str(address.local)))
    return {name: [text for _, text in sorted(own, key=lambda item: item[0])] for name, own in ranked.items()}


def without_alias(wanted: str) -> str:
    """Replace an address label (`eth0:1`) by its address, and an interface's altname by the interface's name.

    `wanted` can end with a port. If an address has the label `eth0:1`, this text does not mean port 1 on eth0.
    """
    aliases: dict[str, str] = {}
    for address, interface in _addresses():
        if address.label not in ("", interface.name):
            aliases.setdefault(address.label, str(address.local))
        aliases |= dict.fromkeys(interface.altnames, interface.name)
    name, _, port = wanted.rpartition(":")
    return aliases.get(wanted) or (f"{aliases[name]}:{port}" if name in aliases else wanted)


def _addresses() -> Iterator[tuple[rtnetlink.Address, rtnetlink.Interface]]:
    for address in rtnetlink.addresses():
        if not address.local.is_link_local and (interface := rtnetlink.interface(address.interface)) is not None:
            yield address, interface


def choose_address(wanted: str, interfaces: Mapping[str, Sequence[str]], default_port: int = MANAGER_PORT) -> HostPort:
    """Return the address to advertise to other nodes.

    `wanted` is an IP address or an interface, with or without a port. If it is empty, use the address of
    the only interface that connects the machine to others.
    Raises InvalidArgument if no address can be chosen.
    """
    if not wanted:
        return HostPort(_only_address(interfaces), default_port)
    given = parse_host_port(wanted, default_port)
    if given.host in interfaces:
        return HostPort(interfaces[given.host][0], given.port)
    try:
        address = ipaddress.ip_address(given.host)
    except ValueError:
        known = ", ".join(sorted(interfaces))
        raise InvalidArgument(
            f"cannot advertise {given.host!r}: it is neither an IP address nor an interface of this machine ({known})"
        ) from None
    if address.is_unspecified or address.is_multicast:
        raise InvalidArgument(f"cannot advertise {given.host}: give an address at which other nodes reach this node")
    return given


def source_address(remote: str) -> str:
    """Return the local IP address from which the kernel reaches `remote` (host:port); empty if there is no route."""
    target = parse_host_port(remote)
    try:
        family, _, _, _, address = socket.getaddrinfo(target.host, target.port, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(address)
            host: str = probe.getsockname()[0]
            return host
    except OSError:
        return ""


def links_in(interfaces: Mapping[str, Sequence[str]]) -> Mapping[str, Sequence[str]]:
    """Return the interfaces that connect this machine to others."""
    usable = {
        name: addresses
        for name, addresses in interfaces.items()
        if name != "lo" and not name.startswith(_CONTAINER_INTERFACES) and not is_engine_bridge(name)
    }
    # A bridge like br-lan can be the machine's link, or a network of the engine with a name that a user has chosen.
    return {name: addresses for name, addresses in usable.items() if not name.startswith("br-")} or usable


def _only_address(interfaces: Mapping[str, Sequence[str]]) -> str:
    own = links_in(interfaces)
    if not own:
        raise InvalidArgument("this machine has no address that other nodes could reach; set one with --advertise-addr")
    if len(own) > 1:
        found = " and ".join(f"{addresses[0]} on {name}" for name, addresses in sorted(own.items()))
        raise InvalidArgument(
            "could not choose an IP address to advertise since this system has multiple addresses on different "
            f"interfaces ({found}) - specify one with --advertise-addr"
        )
    return next(iter(own.values()))[0]


def node_addresses(config: DaemonConfig, state: StateDir, membership: Membership) -> NodeAddresses:
    """Return all addresses that this node uses now. Blocks and raises like `own_address`."""
    listening = _current_address(_configured_listen_address(config, membership), state)
    data_path = _resolved(membership.data_path, state).host if membership.data_path else ""
    return NodeAddresses(own_address(config, state, membership), listening, data_path)


def own_address(config: DaemonConfig, state: StateDir, membership: Membership) -> HostPort:
    """Return the address that this node advertises now.

    Blocks while a manager's host name is looked up. Raises InvalidArgument if no address can be chosen.
    """
    port = _configured_listen_address(config, membership).port
    if membership.advertise:
        return _resolved(membership.advertise, state, port)
    for manager in membership.managers:
        if host := source_address(manager):
            return HostPort(host, port)
    interface = state.interfaces().get(_CHOSEN, "")
    return _resolved(interface if interface in interface_addresses() else "", state, port)


def _resolved(wanted: str, state: StateDir, default_port: int = MANAGER_PORT) -> HostPort:
    """Return the present address for `wanted`, which is an argument of `choose_address`.

    An interface keeps its saved IP version if it can, because the other nodes use that version.
    """
    known = state.interfaces()
    interfaces = {}
    for name, addresses in interface_addresses().items():
        version = known.get(_version_key(name))
        interfaces[name] = [address for address in addresses if _version_of(address) == version] or addresses
    return _current_address(choose_address(wanted, interfaces, default_port), state)


def remember_interfaces(config: DaemonConfig, state: StateDir, membership: Membership, used: NodeAddresses) -> None:
    """Save the interface of each fixed address, and the IP version that the node uses on each interface.

    If the machine loses a fixed address, the node uses another address of the same interface. Raises OSError.
    """
    known = state.interfaces()
    by_address = {address: name for name, own in interface_addresses().items() for address in own}
    fixed = _configured_hosts(config, membership).values()
    found = {address: by_address[address] for address in fixed if address in by_address}
    if not membership.advertise and _CHOSEN not in known and used.advertised.host in by_address:
        found[_CHOSEN] = by_address[used.advertised.host]
    for address in (used.advertised.host, used.data_path):
        is_of_interface = address in by_address and address not in fixed
        if is_of_interface and (key := _version_key(by_address[address])) not in known:
            found[key] = _version_of(address)
    if not found.items() <= known.items():
        state.save_interfaces(known | found)


def forget_interfaces(state: StateDir, given: Iterable[str]) -> None:
    """Delete what is saved about the addresses and interfaces that a user has `given` anew. Raises OSError."""
    known = state.interfaces()
    hosts = {parse_host_port(text).host if text else _CHOSEN for text in given}
    outdated = hosts | {_version_key(known.get(host, host)) for host in hosts}
    state.save_interfaces({key: value for key, value in known.items() if key not in outdated})


def lost_address(config: DaemonConfig, state: StateDir, membership: Membership) -> str:
    """Return a message if the machine has lost a configured address or interface without a replacement; else empty."""
    known, interfaces = state.interfaces(), interface_addresses()
    present = {address for own in interfaces.values() for address in own}
    for flag, host in _configured_hosts(config, membership).items():
        if host in known:
            is_lost = _current_address(HostPort(host, 0), state).host not in present
        else:
            is_lost = _version_key(host) in known and host not in interfaces
        if is_lost:
            return (
                f"this machine no longer has an address for {flag} {host}: restore it, or run "
                f"`pyswarm reconnect {flag} ADDR` on this node"
            )
    return ""


def _configured_hosts(config: DaemonConfig, membership: Membership) -> dict[str, str]:
    """Return the addresses and interfaces that the user has given, without ports. The keys are the flags."""
    given = {
        "--advertise-addr": membership.advertise,
        "--listen-addr": config.listen_addr or membership.listen,
        "--data-path-addr": membership.data_path,
    }
    return {flag: parse_host_port(text).host for flag, text in given.items() if text}


def _version_key(interface: str) -> str:
    """Return the key in interfaces.json for the interface's IP version."""
    return f"version/{interface}"


def _version_of(address: str) -> str:
    return "6" if ":" in address else "4"


def _configured_listen_address(config: DaemonConfig, membership: Membership) -> HostPort:
    return parse_host_port(config.listen_addr or membership.listen or ANY_ADDRESS)


def _current_address(address: HostPort, state: StateDir) -> HostPort:
    """Return `address`, or another address of its saved interface if the machine no longer has `address`."""
    interfaces = interface_addresses()
    interface = state.interfaces().get(address.host)
    if interface is None or any(address.host in own for own in interfaces.values()):
        return address
    present = [own for own in interfaces.get(interface, ()) if _kind(own) == _kind(address.host)]
    return HostPort(present[0], address.port) if present else address


def _kind(host: str) -> tuple[int, bool]:
    """Return the IP version, and whether the address is a loopback address, which other machines cannot reach."""
    address = ipaddress.ip_address(host)
    return address.version, address.is_loopback
