"""Turns the results of the probes to this node's partners into reports.

A firewall outside the hosts, and a path that loses only large packets (an MTU black hole), show in no other way.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from core.model.network import DataPathState, NetworkPeer
from core.model.status import MTU_REMEDY, NodeReport, ReportCode
from core.model.tunnels import ENCRYPT_COMMAND, tunnel_remedy
from core.settings.zones import FAR
from worker.network.peers.link import Link


@dataclass(frozen=True, slots=True)
class DataPath:
    state: DataPathState = DataPathState.CHECKING
    blocked: int = 0
    """The number of partners from which or to which packets are lost."""
    problems: tuple[NodeReport, ...] = ()
    is_encrypted: bool = False

    @property
    def error(self) -> str:
        """Why a join fails: the node's tunnel reaches none of its partners. Empty if it reaches one."""
        codes = (ReportCode.DATA_PATH, ReportCode.NO_INGRESS)
        closed = [report.message for report in self.problems if report.code in codes and not report.ids]
        if not (self.is_encrypted and closed):
            return ""
        return f"the node has joined, but completes no handshake, and gets no task until it does: {'; '.join(closed)}"


class OwnEnd(NamedTuple):
    """This node in the ingress network."""

    hostname: str
    address: str
    port: int
    """The UDP port of the packets between the nodes."""
    mtu: int
    is_encrypted: bool = False
    is_behind_nat: bool = False


def judge(links: Mapping[NetworkPeer, Link], own: OwnEnd) -> DataPath:
    """Return the result for a node that has `links` to its partners."""
    state = DataPathState.CHECKED if links else DataPathState.UNCHECKED
    if any(link.is_unchecked for link in links.values()):
        state = DataPathState.CHECKING
    affected = [link for link in links.values() if link.is_closed or link.loses_large]
    problems = (
        *_closed_paths(links, own),
        *_lost_large_packets(links, own.hostname, own.mtu),
        *_heavy_loss(links, own.hostname),
        *_smaller_mtu(links, own),
    )
    return DataPath(state, len(affected), problems, own.is_encrypted)


def far_nodes(links: Mapping[NetworkPeer, Link], reported: Mapping[str, int]) -> Mapping[str, int]:
    """Return the round trips to the far partners, by hostname.

    Each report costs an entry of the Raft log. So return `reported` until a round trip differs from it by a quarter.
    """
    measured = {peer.probed_host: link.round_trip for peer, link in links.items() if link.round_trip is not None}
    pairs = ((max(time, FAR), reported.get(name, FAR)) for name, time in measured.items())
    if all(4 * abs(time - former) <= former for time, former in pairs):
        return reported
    return {name: time for name, time in measured.items() if time >= FAR}


def _closed_paths(links: Mapping[NetworkPeer, Link], own: OwnEnd) -> Iterator[NodeReport]:
    closed = [peer for peer, link in links.items() if link.is_closed]
    ids = _ids_unless_all(closed, links)
    if not closed or (own.is_encrypted and ids):
        return  # the check of the tunnel's handshakes reports single paths
    if own.is_behind_nat:
        yield NodeReport(ReportCode.DATA_PATH, _behind_nat(closed, own), ids)
        return
    without_nat = {peer: links[peer] for peer in closed if not peer.is_behind_nat}  # the others report their NATs
    for message in _closed_ports(without_nat, own):
        yield NodeReport(ReportCode.DATA_PATH, message, ids)


def _behind_nat(blocked: Collection[NetworkPeer], own: OwnEnd) -> str:
    if own.is_encrypted:
        remedy = tunnel_remedy(both_behind_nat=all(peer.is_behind_nat for peer in blocked))
    else:
        remedy = (
            f"run `{ENCRYPT_COMMAND}`, after which this node needs no open port. If the NAT is a provider's, you can "
            f"open UDP port {own.port} in its firewall instead"
        )
    return f"{own.hostname} is behind a NAT, and networks and published ports fail with {_names(blocked)}: {remedy}"


def _closed_ports(closed: Mapping[NetworkPeer, Link], own: OwnEnd) -> Iterator[str]:
    senders = _names(peer for peer, link in closed.items() if not link.receives)
    receivers = _names(peer for peer, link in closed.items() if link.receives)
    for source, target in ((senders, own.hostname), (own.hostname, receivers)):
        if source and target:
            yield (
                f"packets from {source} do not reach UDP port {own.port} of {target}, so networks and published ports "
                "fail between these nodes: open this port between all nodes, in the provider's firewall (security "
                "group) and on the hosts"
            )


def _lost_large_packets(links: Mapping[NetworkPeer, Link], hostname: str, mtu: int) -> Iterator[NodeReport]:
    if lossy := {peer: link.mtu for peer, link in links.items() if link.loses_large}:
        message = (
            f"large packets (MTU {min(mtu, *lossy.values())}) are lost between {hostname} and {_names(lossy)}, so "
            f"large requests and responses hang: {MTU_REMEDY}"
        )
        yield NodeReport(ReportCode.LARGE_PACKETS, message, _ids_unless_all(lossy, links))


def _smaller_mtu(links: Mapping[NetworkPeer, Link], own: OwnEnd) -> Iterator[NodeReport]:
    if larger := [peer for peer, link in links.items() if link.mtu > own.mtu > 0]:
        message = (
            f"containers on {own.hostname} get an MTU of {own.mtu}, and those on {_names(larger)} a larger one: give "
            "the links of all nodes the same MTU, or large UDP datagrams are lost"
        )
        yield NodeReport(ReportCode.HOST, message)


def _heavy_loss(links: Mapping[NetworkPeer, Link], hostname: str) -> Iterator[NodeReport]:
    if lossy := [peer for peer, link in links.items() if link.is_lossy and not link.is_closed]:
        message = (
            f"many packets between {hostname} and {_names(lossy)} are lost, so requests between them "
            "are slow: find the lossy hop with `mtr --udp`, and check whether a link is full or a provider limits UDP"
        )
        yield NodeReport(ReportCode.PACKET_LOSS, message, _ids_unless_all(lossy, links))


def _names(peers: Iterable[NetworkPeer]) -> str:
    return ", ".join(sorted(f"{peer.probed_host} ({peer.node_addr})" for peer in peers))


def _ids_unless_all(peers: Collection[NetworkPeer], partners: Collection[NetworkPeer]) -> tuple[str, ...]:
    """Return the ids of the peers' nodes. A report without ids concerns all partners."""
    return tuple(sorted(peer.node_id for peer in peers)) if len(peers) < len(partners) else ()
