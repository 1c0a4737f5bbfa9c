"""Turns the results of the probes to this node's partners into reports.

A firewall outside the hosts, and a path that loses only large packets (an MTU black hole), show in no other way.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from core.model.network import DataPathState, NetworkPeer
from core.model.status import MTU_REMEDY, NodeReport, ReportCode
from core.settings.zones import FAR
from worker.network.peers.link import Link


@dataclass(frozen=True, slots=True)
class DataPath:
    state: DataPathState = DataPathState.CHECKING
    blocked: int = 0
    """The number of partners from which or to which packets are lost."""
    problems: tuple[NodeReport, ...] = ()


def judge(links: Mapping[NetworkPeer, Link], hostname: str, port: int, mtu: int) -> DataPath:
    """Return the result for the node `hostname`, which has `links` to its partners in a plain network."""
    state = DataPathState.CHECKED if links else DataPathState.UNCHECKED
    if any(link.is_unchecked for link in links.values()):
        state = DataPathState.CHECKING
    affected = [link for link in links.values() if link.is_closed or link.loses_large]
    problems = (
        *_closed_ports(links, hostname, port),
        *_lost_large_packets(links, hostname, mtu),
        *_heavy_loss(links, hostname),
    )
    return DataPath(state, len(affected), problems)


def judge_encrypted(links: Mapping[NetworkPeer, Link], hostname: str, port: int) -> DataPath:
    """Do the same for an encrypted network. Single closed paths are left to the check of the tunnel's handshakes."""
    reaches_nobody = all(link.is_closed for link in links.values())
    closed = tuple(_closed_ports(links, hostname, port)) if reaches_nobody else ()
    return DataPath(DataPathState.CHECKED, problems=(*closed, *_heavy_loss(links, hostname)))


def far_nodes(links: Mapping[NetworkPeer, Link], reported: Mapping[str, int]) -> Mapping[str, int]:
    """Return the round trips to the far partners, by hostname.

    Each report costs an entry of the Raft log. So return `reported` until a round trip differs from it by a quarter.
    """
    measured = {peer.probed_host: link.round_trip for peer, link in links.items() if link.round_trip is not None}
    pairs = ((max(time, FAR), reported.get(name, FAR)) for name, time in measured.items())
    if all(4 * abs(time - former) <= former for time, former in pairs):
        return reported
    return {name: time for name, time in measured.items() if time >= FAR}


def _closed_ports(links: Mapping[NetworkPeer, Link], hostname: str, port: int) -> Iterator[NodeReport]:
    blocked = [peer for peer, link in links.items() if link.is_closed]
    senders = _names(peer for peer in blocked if not links[peer].receives)
    receivers = _names(peer for peer in blocked if links[peer].receives)
    for source, target in ((senders, hostname), (hostname, receivers)):
        if source and target:
            message = (
                f"packets from {source} do not reach UDP port {port} of {target}, so networks and published ports fail "
                "between these nodes: open this port between all nodes, in the provider's firewall (security group) "
                "and on the hosts"
            )
            yield NodeReport(ReportCode.DATA_PATH, message, _ids_unless_all(blocked, links))


def _lost_large_packets(links: Mapping[NetworkPeer, Link], hostname: str, mtu: int) -> Iterator[NodeReport]:
    if lossy := {peer: link.mtu for peer, link in links.items() if link.loses_large}:
        message = (
            f"large packets (MTU {min(mtu, *lossy.values())}) are lost between {hostname} and {_names(lossy)}, so "
            f"large requests and responses hang: {MTU_REMEDY}"
        )
        yield NodeReport(ReportCode.LARGE_PACKETS, message, _ids_unless_all(lossy, links))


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
