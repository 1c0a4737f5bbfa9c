"""Creates and deletes a task's network namespace and its veth pairs. All functions block, and start no process.

They raise OSError or FailedPrecondition if the kernel refuses.
"""

import errno
import os
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from ipaddress import ip_address
from pathlib import Path

from core.linux import netlink
from core.linux.netlink import ACKNOWLEDGE, NESTED, pack_attribute
from core.linux.nftables import Nftables
from core.model.dns import RESOLVER
from worker.executor.native.network.record import Link, Record
from worker.executor.native.network.rules import resolver_rules
from worker.network import rtnetlink
from worker.network.links import use_all_processors
from worker.network.namespace import call_in

_NEW_LINK, _DELETE_LINK, _NEW_ADDRESS, _NEW_ROUTE = 16, 17, 20, 24
_CREATE = 0x600
"""The flags NLM_F_CREATE and NLM_F_EXCL."""
_MAC, _NAME, _MTU, _MASTER, _INFO, _NAMESPACE, _SEND_QUEUES, _RECEIVE_QUEUES = 1, 3, 4, 10, 18, 28, 31, 32
"""Attributes of a link."""
_KIND, _DATA, _PORT_DATA, _PEER, _HAIRPIN = 1, 2, 5, 1, 4
"""Attributes inside _INFO, _DATA and _PORT_DATA."""
_ADDRESS, _LOCAL, _BROADCAST = 1, 2, 4
_DESTINATION, _DEVICE, _GATEWAY, _SOURCE = 1, 4, 5, 7
_UP, _NO_DAD, _LOOPBACK_INDEX = 0x1, 0x02, 1
_UNICAST, _LOCAL_ROUTE = (254, 3, 0, 1), (255, 3, 254, 2)
"""A route's table, protocol, scope and type."""

_LINK = struct.Struct("=4xiII")
_ADDRESS_HEADER = struct.Struct("=BBBxI")
_ROUTE = struct.Struct("=BBxxBBBB4x")
_number = struct.Struct("=I").pack

_SETTINGS = "/proc/sys/net"
_Request = tuple[int, int, bytes]
"""A message's type, flags and body."""


def plug(namespace: int, record: Record, gateways: Sequence[str], nameserver: str) -> None:
    """Connect the namespace with the descriptor `namespace` to the bridges.

    With a `nameserver`, the namespace forwards queries from RESOLVER to it.
    """
    _change(_new_pair(link, f"eth{number}", namespace) for number, link in enumerate(record.links))
    for link in record.links:
        _turn_off_ipv6(link.name)  # a port of a bridge needs no address
        use_all_processors(link.name)
    _change(_enable_port(link) for link in record.links)
    call_in(path_of(namespace), lambda: _configure(record, gateways, nameserver), "the task's network")


def unplug(links: Iterable[Link]) -> None:
    """Delete the pairs that still exist. The kernel deletes them together with the namespace, but that can be late."""
    for link in links:
        try:
            _change([(_DELETE_LINK, 0, _LINK.pack(0, 0, 0) + _name(link.name))])
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise


def path_of(namespace: int) -> Path:
    """Return the path at which other processes open the namespace."""
    return Path(f"/proc/{os.getpid()}/fd/{namespace}")


def route_loopback(bridge: str) -> None:
    """Let the host's programs reach the bridge's tasks through ports on loopback addresses."""
    _set(f"ipv4/conf/{bridge}/route_localnet", b"1")


def _new_pair(link: Link, inner_name: str, namespace: int) -> _Request:
    bridge = rtnetlink.interface(index := socket.if_nametoindex(link.bridge))
    if bridge is None:
        raise OSError(errno.ENODEV, os.strerror(errno.ENODEV))
    # By default, the kernel prepares a queue for each processor, and then waits while it removes them again.
    sizes = {_MTU: bridge.mtu, _SEND_QUEUES: 1, _RECEIVE_QUEUES: 1}
    common = _LINK.pack(0, 0, 0) + b"".join(pack_attribute(kind, _number(size)) for kind, size in sizes.items())
    peer = (
        common
        + _name(inner_name)
        + pack_attribute(_MAC, bytes.fromhex(link.mac.replace(":", "")))
        + pack_attribute(_NAMESPACE, _number(namespace))
    )
    info = pack_attribute(_KIND, b"veth") + pack_attribute(_DATA | NESTED, pack_attribute(_PEER, peer))
    body = common + _name(link.name) + pack_attribute(_MASTER, _number(index)) + pack_attribute(_INFO | NESTED, info)
    return _NEW_LINK, _CREATE, body


def _enable_port(link: Link) -> _Request:
    """Return the request that turns on the host's end, in hairpin mode (see `worker.network.links.adapt_ports`)."""
    info = pack_attribute(_PORT_DATA | NESTED, pack_attribute(_HAIRPIN, b"\1"))
    return _NEW_LINK, 0, _LINK.pack(0, _UP, _UP) + _name(link.name) + pack_attribute(_INFO | NESTED, info)


def _configure(record: Record, gateways: Sequence[str], nameserver: str) -> None:
    """Set up the namespace of the calling thread."""
    if len(record.links) > 1:  # the route back to a packet's sender can lead through another network
        _set("ipv4/conf/all/rp_filter", b"2")
    requests = [_enable(_LOOPBACK_INDEX)]
    for number, link in enumerate(record.links):
        if not any(":" in address for address in link.addresses):
            _turn_off_ipv6(f"eth{number}")
        index = socket.if_nametoindex(f"eth{number}")
        requests += [_enable(index), *(_new_address(index, address) for address in link.addresses)]
    requests += [_new_route(gateway, 0, _UNICAST, {_GATEWAY: ip_address(gateway).packed}) for gateway in gateways]
    if nameserver:
        # Queries get the task's own address as their source. So no packet with a loopback address leaves the task.
        route = {_DESTINATION: socket.inet_aton(RESOLVER), _SOURCE: socket.inet_aton(record.address)}
        requests.append(_new_route(RESOLVER, 32, _LOCAL_ROUTE, route | {_DEVICE: _number(_LOOPBACK_INDEX)}))
    _change(requests)
    if nameserver:
        with closing(Nftables()) as nftables:
            nftables.run(resolver_rules(nameserver))


def _enable(index: int) -> _Request:
    return _NEW_LINK, 0, _LINK.pack(index, _UP, _UP)


def _new_address(index: int, address: str) -> _Request:
    text, _, length = address.partition("/")
    own = ip_address(text)
    values = {_ADDRESS: own.packed, _LOCAL: own.packed}
    if own.version == 4:
        values[_BROADCAST] = (int(own) | 0xFFFFFFFF >> int(length)).to_bytes(4)
    header = _ADDRESS_HEADER.pack(_family(text), int(length), _NO_DAD if own.version == 6 else 0, index)
    return _NEW_ADDRESS, _CREATE, header + b"".join(_attributes(values))


def _new_route(address: str, length: int, kind: tuple[int, ...], values: dict[int, bytes]) -> _Request:
    return _NEW_ROUTE, _CREATE, _ROUTE.pack(_family(address), length, *kind) + b"".join(_attributes(values))


def _attributes(values: dict[int, bytes]) -> Iterator[bytes]:
    return (pack_attribute(kind, value) for kind, value in values.items())


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _name(name: str) -> bytes:
    return pack_attribute(_NAME, name.encode() + b"\0")


def _change(requests: Iterable[_Request]) -> None:
    """Send all requests in one message, in the namespace of the calling thread."""
    packed = [netlink.pack_request(kind, flags | ACKNOWLEDGE, body) for kind, flags, body in requests]
    with netlink.open_socket(netlink.ROUTE) as sock:
        netlink.send(sock, b"".join(packed))
        for _ in packed:
            for response in netlink.receive(sock):
                if response.error:
                    raise OSError(response.error, os.strerror(response.error))


def _turn_off_ipv6(interface: str) -> None:
    with suppress(FileNotFoundError):  # the kernel has no IPv6
        _set(f"ipv6/conf/{interface}/disable_ipv6", b"1")


def _set(setting: str, value: bytes) -> None:
    with open(f"{_SETTINGS}/{setting}", "wb", buffering=0) as file:
        file.write(value)
