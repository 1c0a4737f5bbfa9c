"""Finds out whether VXLAN packets pass between this node and its partners, which the leader chooses.

Partners send each other probes through the ingress network. Each probe says whether its sender receives those of the
other side, so both know about both directions. A firewall outside the hosts shows in no other way.

A second probe is padded to the network's MTU, to find a path that loses only large packets (an MTU black hole).
"""

import asyncio
import os
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import NamedTuple

from core.model.network import DataPathState, NetworkPeer, node_mac_address
from core.model.status import MTU_REMEDY, NodeReport, ReportCode
from core.ports import DATA_PATH_PORT
from worker.network import rtnetlink
from worker.network.plan import device_name
from worker.network.state import KnownNetwork, Networks

PERIOD, FIRST_PERIOD = 2.0, 0.25
"""Seconds between two probes; the shorter time while a result is missing."""
FIRST_TIMEOUT, TIMEOUT = 10.0, 60.0
"""Seconds without a probe until they count as lost. The longer time, for a partner that was heard, lets the leader
notice first if that node is down."""
LARGE_TIMEOUT = 20.0
"""Seconds in which small probes arrive, but no large one, until large packets count as lost."""
ETHERTYPE = 0x88B5
"""Reserved for local use by IEEE 802."""
_DESTINATION = bytes.fromhex("0180c200000e")
"""A bridge passes frames to this address to the host, and never to containers."""
_MOST_READ = 1000
_CONTENT = struct.Struct("!B?H?")
"""The fields of `Probe`. Versions before 0.6.0 send and read only the first."""
_IP_MTU_DISCOVER, _IP_PMTUDISC_DONT = 10, 0


class Direction(IntEnum):
    UNKNOWN = 0
    OPEN = 1
    CLOSED = 2


class Probe(NamedTuple):
    incoming: Direction
    """Whether the sender receives the other side's probes."""
    misses_large: bool = False
    mtu: int = 0
    """The network's MTU on the sender; 0 if it sends no large probes."""
    is_large: bool = False

    @staticmethod
    def parse(content: bytes) -> "Probe":
        """Return the probe. Raises ValueError."""
        incoming, *others = _CONTENT.unpack_from(content.ljust(_CONTENT.size, b"\0"))
        return Probe(Direction(incoming), *others)


@dataclass(frozen=True, slots=True)
class Link:
    """Records whether probes pass from and to one partner."""

    incoming: Direction = Direction.UNKNOWN
    outgoing: Direction = Direction.UNKNOWN
    silence: float = 0.0
    """The seconds for which this node has listened since the last probe."""
    age: float = 0.0
    """The seconds for which this node has sent probes."""
    only_small: float = 0.0
    """The seconds in which small probes have arrived since the last large one."""
    last: Probe = Probe(Direction.UNKNOWN)  # noqa: RUF009 - immutable
    """The partner's last probe."""

    def after(self, seconds: float, *probes: Probe) -> "Link":
        """Return the link after listening for `seconds`, in which `probes` have arrived."""
        age, silence = self.age + seconds, self.silence + seconds
        if probes:
            last = probes[-1]
            is_early = last.incoming is Direction.CLOSED and age < FIRST_TIMEOUT  # the partner may have listened longer
            expects_large = last.mtu > 0 and last.incoming is Direction.OPEN
            lacks_large = expects_large and not any(probe.is_large for probe in probes)
            only_small = self.only_small + seconds if lacks_large else 0.0
            return Link(Direction.OPEN, Direction.UNKNOWN if is_early else last.incoming, 0.0, age, only_small, last)
        if silence >= (TIMEOUT if self.incoming is Direction.OPEN else FIRST_TIMEOUT):
            return Link(Direction.CLOSED, Direction.UNKNOWN, silence, age)
        return replace(self, silence=silence, age=age)

    @property
    def is_closed(self) -> bool:
        return Direction.CLOSED in (self.incoming, self.outgoing)

    @property
    def loses_large(self) -> bool:
        return self.only_small >= LARGE_TIMEOUT or self.last.misses_large

    def next_probes(self, mtu: int) -> Iterator[bytes]:
        """Yield the contents to send. The large one has the smaller of both MTUs, as TCP would negotiate."""
        small = Probe(self.incoming, self.only_small >= LARGE_TIMEOUT, mtu)
        yield _CONTENT.pack(*small)
        if self.last.mtu:
            yield _CONTENT.pack(*small._replace(is_large=True)).ljust(min(mtu, self.last.mtu), b"\0")


@dataclass(frozen=True, slots=True)
class DataPath:
    state: DataPathState = DataPathState.CHECKING
    blocked: int = 0
    """The number of partners from which or to which packets are lost."""
    problems: tuple[NodeReport, ...] = ()


def judge(links: Mapping[NetworkPeer, Link], hostname: str, port: int) -> DataPath:
    """Return the result for the node `hostname`, which has `links` to its partners."""
    state = DataPathState.CHECKED if links else DataPathState.UNCHECKED
    if any(link.outgoing is Direction.UNKNOWN and not link.is_closed for link in links.values()):
        state = DataPathState.CHECKING
    affected = {peer.node_id for peer, link in links.items() if link.is_closed or link.loses_large}
    problems = (*_closed_ports(links, hostname, port), *_lost_large_packets(links, hostname))
    return DataPath(state, len(affected), problems)


def _closed_ports(links: Mapping[NetworkPeer, Link], hostname: str, port: int) -> Iterator[NodeReport]:
    senders = _names(peer for peer, link in links.items() if link.incoming is Direction.CLOSED)
    receivers = _names(peer for peer, link in links.items() if link.outgoing is Direction.CLOSED)
    blocked = [peer for peer, link in links.items() if link.is_closed]
    for source, target in ((senders, hostname), (hostname, receivers)):
        if source and target:
            message = (
                f"packets from {source} do not reach UDP port {port} of {target}, so networks and published ports fail "
                "between these nodes: open this port between all nodes, in the provider's firewall (security group) "
                "and on the hosts"
            )
            yield NodeReport(ReportCode.DATA_PATH, message, _ids_unless_all(blocked, links))


def _lost_large_packets(links: Mapping[NetworkPeer, Link], hostname: str) -> Iterator[NodeReport]:
    if lossy := {peer: link.last.mtu for peer, link in links.items() if link.loses_large}:
        message = (
            f"large packets (MTU {min(lossy.values())}) are lost between {hostname} and {_names(lossy)}, so large "
            f"requests and responses hang: {MTU_REMEDY}"
        )
        yield NodeReport(ReportCode.LARGE_PACKETS, message, _ids_unless_all(lossy, links))


def _names(peers: Iterable[NetworkPeer]) -> str:
    return ", ".join(sorted(f"{peer.probed_host} ({peer.node_addr})" for peer in peers))


def _ids_unless_all(peers: Collection[NetworkPeer], partners: Collection[NetworkPeer]) -> tuple[str, ...]:
    """Return the ids of the peers' nodes. A report without ids concerns all partners."""
    return tuple(sorted(peer.node_id for peer in peers)) if len(peers) < len(partners) else ()


class Probes:
    """Sends and receives the probes. `on_change` is called when the problems have changed."""

    def __init__(self, node_id: str, on_change: Callable[[], None]) -> None:
        self.result = DataPath()
        self._node_id = node_id
        self._on_change = on_change
        self._network: KnownNetwork | None = None
        self._address = ""
        self._links: dict[NetworkPeer, Link] = {}
        self._wake = asyncio.Event()

    def follow(self, networks: Networks) -> None:
        """Take the partners from the networks that a manager has sent."""
        self._network = next((network for network in networks.values() if network.settings.ingress), None)
        peers = self._network.peers if self._network is not None else {}
        self._address = peers[self._node_id].node_addr if self._node_id in peers else ""
        links = {peer: self._links.get(peer, Link()) for peer in peers.values() if peer.probed_host}
        if links.keys() != self._links.keys():
            self._wake.set()
        self._set_links(links)

    async def run(self) -> None:
        with closing(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)) as receiver:
            while True:
                period = FIRST_PERIOD if self.result.state is DataPathState.CHECKING else PERIOD
                with suppress(TimeoutError):
                    async with asyncio.timeout(period if self._links else None):
                        await self._wake.wait()
                # The nominal time counts, so that a stall of this process causes no alarm.
                listened = 0.0 if self._wake.is_set() else period
                self._wake.clear()
                if self._network is not None:
                    with suppress(OSError):  # the device is missing, which is reported as the network's error
                        self._receive(receiver, self._network, listened)
                    self._send(self._network)

    def _receive(self, receiver: socket.socket, network: KnownNetwork, seconds: float) -> None:
        receiver.bind((device_name(network.id), ETHERTYPE))  # each time, because a repair replaces the device
        probes: dict[str, list[Probe]] = {}
        with suppress(BlockingIOError):
            for _ in range(_MOST_READ):
                content, (*_, sender) = receiver.recvfrom(_CONTENT.size)
                with suppress(ValueError):
                    probes.setdefault(sender.hex(":"), []).append(Probe.parse(content))
        arrived = {peer: probes.get(node_mac_address(peer.node_id), []) for peer in self._links}
        self._set_links({peer: link.after(seconds, *arrived[peer]) for peer, link in self._links.items()})

    def _send(self, network: KnownNetwork) -> None:
        header = b"\x08\0\0\0" + (network.settings.vni << 8).to_bytes(4)  # VXLAN's header (RFC 7348)
        source = bytes.fromhex(node_mac_address(self._node_id).replace(":", ""))
        header += _DESTINATION + source + ETHERTYPE.to_bytes(2)
        mtu = _mtu_of(network)
        for peer, link in self._links.items():
            family = socket.AF_INET6 if ":" in peer.node_addr else socket.AF_INET
            # The partner reports a probe that cannot be sent.
            with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
                with suppress(OSError):  # behind a NAT, no interface has the node's address
                    sender.bind((self._address, 0))
                # Routers may fragment the kernel's VXLAN packets too.
                sender.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DONT)
                for content in link.next_probes(mtu):
                    sender.sendto(header + content, (peer.node_addr, self._port))

    @property
    def _port(self) -> int:
        return (self._network.settings.data_path_port if self._network is not None else 0) or DATA_PATH_PORT

    def _set_links(self, links: dict[NetworkPeer, Link]) -> None:
        self._links, before = links, self.result
        self.result = judge(links, os.uname().nodename, self._port)
        if self._network is not None and self._network.is_encrypted:  # the tunnel has its own check
            self.result = DataPath(DataPathState.CHECKED)
        if self.result.problems != before.problems:
            self._on_change()


def _mtu_of(network: KnownNetwork) -> int:
    """Return the MTU of the network's device; 0 if the device is missing."""
    try:
        device = rtnetlink.interface(socket.if_nametoindex(device_name(network.id)))
    except OSError:
        return 0
    return device.mtu if device is not None else 0
