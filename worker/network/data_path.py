"""Finds out whether VXLAN packets pass between this node and its partners, which the leader chooses.

Partners send each other probes through the ingress network. Each probe says whether its sender receives those of the
other side, so both know about both directions. A firewall outside the hosts shows in no other way.
"""

import asyncio
import os
import socket
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from enum import IntEnum

from core.model.network import DataPathState, NetworkPeer, node_mac_address
from core.model.status import NodeReport, ReportCode
from core.ports import DATA_PATH_PORT
from worker.network.plan import device_name
from worker.network.state import KnownNetwork, Networks

PERIOD, FIRST_PERIOD = 2.0, 0.25
"""Seconds between two probes; the shorter time while a result is missing."""
FIRST_TIMEOUT, TIMEOUT = 10.0, 60.0
"""Seconds without a probe until they count as lost. The longer time, for a partner that was heard, lets the leader
notice first if that node is down."""
ETHERTYPE = 0x88B5
"""Reserved for local use by IEEE 802."""
_DESTINATION = bytes.fromhex("0180c200000e")
"""A bridge passes frames to this address to the host, and never to containers."""
_MOST_READ = 1000


class Direction(IntEnum):
    UNKNOWN = 0
    OPEN = 1
    CLOSED = 2


@dataclass(frozen=True, slots=True)
class Link:
    """Records whether probes pass from and to one partner."""

    incoming: Direction = Direction.UNKNOWN
    outgoing: Direction = Direction.UNKNOWN
    silence: float = 0.0
    """The seconds for which this node has listened since the last probe."""
    age: float = 0.0
    """The seconds for which this node has sent probes."""

    def after(self, seconds: float, probe: Direction | None) -> "Link":
        """Return the link after listening for `seconds`. `probe` is the content of the last probe in this time."""
        age, silence = self.age + seconds, self.silence + seconds
        if probe is not None:
            is_early = probe is Direction.CLOSED and age < FIRST_TIMEOUT  # the partner may have listened for longer
            return Link(Direction.OPEN, Direction.UNKNOWN if is_early else probe, 0.0, age)
        if silence >= (TIMEOUT if self.incoming is Direction.OPEN else FIRST_TIMEOUT):
            return Link(Direction.CLOSED, Direction.UNKNOWN, silence, age)
        return replace(self, silence=silence, age=age)

    @property
    def is_closed(self) -> bool:
        return Direction.CLOSED in (self.incoming, self.outgoing)


@dataclass(frozen=True, slots=True)
class DataPath:
    state: DataPathState = DataPathState.CHECKING
    blocked: int = 0
    """The number of partners from which or to which packets are lost."""
    problems: tuple[NodeReport, ...] = ()


def judge(links: Mapping[NetworkPeer, Link], hostname: str, port: int) -> DataPath:
    """Return the result for the node `hostname`, which has `links` to its partners."""

    def names(is_closed: Callable[[Link], bool]) -> str:
        found = (f"{peer.probed_host} ({peer.node_addr})" for peer, link in links.items() if is_closed(link))
        return ", ".join(sorted(found))

    senders = names(lambda link: link.incoming is Direction.CLOSED)
    receivers = names(lambda link: link.outgoing is Direction.CLOSED)
    blocked = sorted(peer.node_id for peer, link in links.items() if link.is_closed)
    problems = tuple(
        NodeReport(
            ReportCode.DATA_PATH,
            f"packets from {source} do not reach UDP port {port} of {target}, so networks and published ports fail "
            "between these nodes: open this port between all nodes, in the provider's firewall (security group) and on "
            "the hosts",
            tuple(blocked) if len(blocked) < len(links) else (),
        )
        for source, target in ((senders, hostname), (hostname, receivers))
        if source and target
    )
    is_checking = any(link.outgoing is Direction.UNKNOWN and not link.is_closed for link in links.values())
    state = DataPathState.CHECKING if is_checking else DataPathState.CHECKED if links else DataPathState.UNCHECKED
    return DataPath(state, len(blocked), problems)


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
        probes = {}
        with suppress(BlockingIOError):
            for _ in range(_MOST_READ):
                content, (*_, sender) = receiver.recvfrom(1)
                with suppress(ValueError):
                    probes[sender.hex(":")] = Direction(int.from_bytes(content))
        links = self._links.items()
        self._set_links({peer: link.after(seconds, probes.get(node_mac_address(peer.node_id))) for peer, link in links})

    def _send(self, network: KnownNetwork) -> None:
        header = b"\x08\0\0\0" + (network.settings.vni << 8).to_bytes(4)  # VXLAN's header (RFC 7348)
        source = bytes.fromhex(node_mac_address(self._node_id).replace(":", ""))
        for peer, link in self._links.items():
            probe = header + _DESTINATION + source + ETHERTYPE.to_bytes(2) + bytes([link.incoming])
            family = socket.AF_INET6 if ":" in peer.node_addr else socket.AF_INET
            # The partner reports a probe that cannot be sent.
            with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
                with suppress(OSError):  # behind a NAT, no interface has the node's address
                    sender.bind((self._address, 0))
                sender.sendto(probe, (peer.node_addr, self._port))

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
