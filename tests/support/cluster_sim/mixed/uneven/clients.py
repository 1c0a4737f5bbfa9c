"""Finds the tasks to which a node sends new clients. A published port stands for the route too."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from core.model import NetworkPeer
from core.model.ingress import Backend, IngressState, PublishedPort
from ingress import plan
from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
from worker.network.state import KnownNetwork


class Choice(NamedTuple):
    """The tasks behind one service's name or port."""

    offered: Sequence[NetworkPeer]
    """By the leader."""
    chosen: Sequence[NetworkPeer]


def choices_of(agent: UnevenAgent) -> Iterator[Choice]:
    networks = agent.networks_held
    for network in networks.for_clients().values():
        described = networks.described[network.id]
        if network.settings.ingress:
            yield _choice_of_port(agent, described, network)
            continue
        if described.peers.keys().isdisjoint(agent.running):  # only containers use names and virtual IPs
            continue
        for service_id in described.services:
            yield Choice(described.backends(service_id), network.backends(service_id))


def _choice_of_port(agent: UnevenAgent, described: KnownNetwork, configured: KnownNetwork) -> Choice:
    offered = [described.peers[task_id] for task_id in agent.port_tasks() if task_id in described.peers]
    port = PublishedPort(backends=tuple(Backend(peer.task_id) for peer in offered if peer.task_id in configured.peers))
    unusable = {task_id for network_id, task_id in agent.networks_held.probes.unusable() if network_id == described.id}
    (port,) = plan.avoiding(IngressState(ports=(port,)), unusable).ports
    return Choice(offered, [described.peers[backend.task_id] for backend in port.backends])
