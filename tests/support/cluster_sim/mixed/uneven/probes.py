"""Runs the product's choice and judgement of a node's probes, over the simulated links."""

from collections.abc import Sequence
from functools import partial

from core.clock import SECOND
from core.model import TaskState
from core.ports import DATA_PATH_PORT
from worker.network.peers.data_path import OwnEnd, judge
from worker.network.peers.frames import Frame, Kind, includes, task_mask
from worker.network.peers.steering import Unusable, alternatives, tasks_on
from worker.network.peers.tracker import Peers, Target
from worker.network.plan import mac_of
from worker.network.state import Networks
lazy from tests.support.cluster_sim.mixed.uneven.agent import UnevenAgent
lazy from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld

_MTU = 1450


class Probes:
    """To save time, the rounds pause while all probes return and change nothing. `resume` ends the pause."""

    def __init__(self, world: UnevenWorld, agent: UnevenAgent) -> None:
        self._world = world
        self._agent = agent
        self._peers = Peers(agent.id)
        self._networks: Networks = {}
        self._ended: Unusable = frozenset()
        """This node's own tasks that have an alternative, and have ended."""
        self._mask = 0
        self._is_running = False

    def unusable(self) -> Unusable:
        return self._peers.unusable() | self._ended

    def follow(self, networks: Networks) -> None:
        self._networks = networks
        self._peers.follow(networks)
        self._world.resume_probes()

    def restart(self) -> None:
        """Forget all results, as a new daemon does."""
        self._peers = Peers(self._agent.id)
        self.follow(self._networks)

    def resume(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._begin_round()

    def _begin_round(self) -> None:
        targets, period = self._peers.next_round(), self._peers.period
        self._world.after(int(period * SECOND), partial(self._finish_round, targets, period))

    def _finish_round(self, targets: Sequence[Target], seconds: float) -> None:
        if self._agent.is_cut:
            self._is_running = False
            return
        arrived = {target.path: self._responses_of(target) for target in targets}
        self._peers.finish_round(seconds, arrived, self._agent.connected)
        self._find_ended()
        links = {partner: self._peers.links[path] for path, partner in self._peers.partners.items()}
        self._agent.report(judge(links, OwnEnd(self._agent.id, "", DATA_PATH_PORT, _MTU)).problems)
        self._is_running = not self._is_settled()
        if self._is_running:
            self._begin_round()

    def _is_settled(self) -> bool:
        links = self._peers.links.values()
        are_sound = all(
            link.is_reachable and link.has_responded and not (link.silence or link.losses) for link in links
        )
        return are_sound and not self.unusable() and all(map(self._is_sound, self._peers.targets.values()))

    def _is_sound(self, target: Target) -> bool:
        responses = self._responses_of(target)
        return bool(responses) and all(includes(responses[-1].tasks, task_id) for task_id in target.task_ids)

    def _responses_of(self, target: Target) -> list[Frame]:
        other = self._world.agents[target.path.node_id]
        return other.networks_held.probes.respond_to(target) if self._world.reaches(self._agent, other) else []

    def respond_to(self, target: Target) -> list[Frame]:
        """Respond as the kernel does, also while the daemon is stalled. It sends only to peers that it knows."""
        network = self._networks.get(target.path.network_id)
        if network is None or all(mac_of(peer) != target.source for peer in network.peers.values()):
            return []
        return [Frame(Kind.RESPONSE, is_large=is_large, mtu=_MTU, tasks=self._mask) for is_large in (False, True)]

    def _find_ended(self) -> None:
        ended = {task_id for task_id, held in self._agent.held.items() if held.status.state > TaskState.RUNNING}
        groups = ((key, group) for key, network in self._networks.items() for group in alternatives(network))
        before = self._ended, self._mask
        self._mask = task_mask(tasks_on(self._networks, self._agent.id) - ended)
        self._ended = frozenset((key, peer.task_id) for key, group in groups for peer in group if peer.task_id in ended)
        if (self._ended, self._mask) != before:
            self._world.resume_probes()
