"""Chooses the probes of each round, and keeps their results."""

from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from core.model.network import NetworkPeer, node_mac_address
from worker.network.peers.frames import Frame, Kind, includes
from worker.network.peers.link import FAST_PERIOD, PERIOD, Link
from worker.network.peers.path_group import Path, PathGroup
from worker.network.peers.steering import Unusable, alternatives
from worker.network.plan import mac_of
from worker.network.state import KnownNetwork, Networks

NODES_IN_A_ROUND = 16
"""With more nodes, each is probed less often. A dead one then also has a smaller share of the clients."""
PROBES_IN_DOUBT = 256
"""The most probes of a round that all nodes in doubt share."""
_SMALLEST_SAMPLE, _LARGEST_SAMPLE = 2, 32
"""The share of one group of paths. It needs a path in doubt, and one that has worked."""
HANDSHAKE_TIME = 3.0
"""Seconds until the first probe of an encrypted path. A handshake that it began too early would be refused, and the
tunnel repeats it only after 5 s."""


class Target(NamedTuple):
    path: Path
    address: str
    """The other node's address."""
    source: str
    destination: str
    """MAC addresses in the network: one on this node, and one on the other."""
    is_encrypted: bool
    partner: NetworkPeer | None = None
    """Set if the leader has chosen the node as a partner."""
    task_ids: tuple[str, ...] = ()
    """The node's tasks that have an alternative."""

    @property
    def checks_mtu(self) -> bool:
        return self.partner is not None


class Peers:
    """Call `next_round`, send its probes, wait for `period` seconds, and call `finish_round`."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self.targets: Mapping[Path, Target] = {}
        self.links: dict[Path, Link] = {}
        self._groups: dict[str, dict[bool, PathGroup]] = {}
        """By node id, and by whether the paths are encrypted."""
        self._nodes: deque[str] = deque()
        """In the order of their next probes."""
        self.partners: Mapping[Path, NetworkPeer] = {}
        self._doubtful: list[PathGroup] = []
        """The groups in doubt, the oldest first."""
        self._delays: dict[Path, float] = {}
        """The seconds until the first probes of new encrypted paths."""
        self._has_task: dict[str, bool] = {}
        """Whether a task's node still has the task, by task id. Tasks about which nothing is known are missing."""
        self._masks: dict[str, int] = {}
        """The last `task_mask` of each node, as long as reading it again would change nothing."""
        self._round: list[Path] = []
        self._has_leader = True

    def follow(self, networks: Networks) -> None:
        """Take the paths from the networks that a manager has sent."""
        found = (target for network in networks.values() for target in _targets(network, self._node_id))
        before, self.targets = self.targets, {target.path: target for target in found}
        for path in before.keys() & self.targets.keys():
            if before[path].is_encrypted != self.targets[path].is_encrypted:  # the silence concerned another port
                self.links[path] = replace(self.links[path], unexplained=0.0)
        new = [path for path in self.targets if path not in self.links]
        self._delays |= {path: HANDSHAKE_TIME for path in new if self.targets[path].is_encrypted}
        self.links = {path: self.links.get(path) or Link() for path in self.targets}
        self.partners = {path: target.partner for path, target in self.targets.items() if target.partner is not None}

        self._follow_groups()
        # The order is kept, because frequent changes would otherwise keep the last nodes from their turn.
        nodes = dict.fromkeys((*self._nodes, *self._groups))
        self._nodes = deque(node_id for node_id in nodes if node_id in self._groups)
        task_ids = {task_id for target in self.targets.values() for task_id in target.task_ids}
        self._has_task = {task_id: self._has_task[task_id] for task_id in task_ids & self._has_task.keys()}
        self._masks = {}

    def _follow_groups(self) -> None:
        members: dict[tuple[str, bool], list[Path]] = {}
        for path, target in self.targets.items():
            members.setdefault((path.node_id, target.is_encrypted), []).append(path)
        before, self._groups = self._groups, {}
        for (node_id, is_encrypted), paths in members.items():
            known = before.get(node_id, {})
            # A conversion of the networks must not give a dead node its clients back.
            link = next((group.link for group in known.values()), Link())
            group = known.get(is_encrypted) or PathGroup(link)
            group.follow(paths, self.links)
            self._groups.setdefault(node_id, {})[is_encrypted] = group
        current = {group for groups in self._groups.values() for group in groups.values()}
        self._doubtful = [group for group in self._doubtful if group in current and group.is_in_doubt]

    def _group_of(self, path: Path) -> PathGroup:
        return self._groups[path.node_id][self.targets[path].is_encrypted]

    @property
    def period(self) -> float:
        is_checking = any(self.links[path].is_unchecked for path in self.partners if path not in self._delays)
        return FAST_PERIOD if self._doubtful or (is_checking and self._has_leader) else PERIOD

    def next_round(self) -> list[Target]:
        """Return the partners, a sample of each group in doubt, and a path to each of the nodes whose turn it is."""
        paths = list(self.partners)
        sampled = self._doubtful[: PROBES_IN_DOUBT // _SMALLEST_SAMPLE]
        for group in sampled:
            paths += group.next_sample(min(PROBES_IN_DOUBT // len(sampled), _LARGEST_SAMPLE))
        for node_id in islice(self._nodes, NODES_IN_A_ROUND):
            for group in self._groups[node_id].values():
                if group not in sampled:
                    paths += group.next_turn()
        self._nodes.rotate(-NODES_IN_A_ROUND)
        self._round = [path for path in dict.fromkeys(paths) if path not in self._delays]
        return [self.targets[path] for path in self._round]

    def finish_round(
        self,
        seconds: float,
        arrived: Mapping[Path, Sequence[Frame]],
        has_leader: bool = True,
        lost_here: Collection[Path] = (),
    ) -> bool:
        """Record the frames that have arrived within `seconds`. Return whether `unusable` may have changed.

        `lost_here` has the paths of which this node may have lost a frame itself. Their silence proves nothing.
        """
        self._delays = {path: left - seconds for path, left in self._delays.items() if left > seconds}
        if has_leader != self._has_leader:
            self._has_leader, self._masks = has_leader, {}
        probed: dict[PathGroup, dict[Path, Sequence[Frame]]] = {}
        for path in filter(self.links.__contains__, self._round):
            frames = arrived.get(path, ())
            if path in lost_here and not _responses_in(frames):
                self.links[path] = self.links[path].after_own_loss(seconds)
            else:
                probed.setdefault(self._group_of(path), {})[path] = frames
        changes = [self._record_group(group, seconds, results, lost_here) for group, results in probed.items()]
        self._doubtful = [group for group in dict.fromkeys((*self._doubtful, *probed)) if group.is_in_doubt]
        return any(changes)

    def _record_group(
        self, group: PathGroup, seconds: float, results: Mapping[Path, Sequence[Frame]], lost_here: Collection[Path]
    ) -> bool:
        """Record what has arrived on the probed paths of a group. Return whether `unusable` may have changed."""
        was_reachable = group.link.is_reachable
        responses = {path: found for path, frames in results.items() if (found := _responses_in(frames))}
        group.record_round(seconds, responses)
        has_changed = group.link.is_reachable != was_reachable
        is_dead = not responses and not group.link.is_reachable
        for path, frames in results.items():
            before = self.links[path]
            if is_dead and before.is_reachable and path not in self.partners:
                # The node explains the silence. So the path returns with the node, and needs no probes of its own.
                link = replace(before, silence=0.0)
            else:
                has_sent_large = self.targets[path].checks_mtu and before.has_responded and path not in lost_here
                link = before.after(seconds, frames, has_sent_large, self._has_leader)
            self.links[path] = link
            group.record_link(path, before, link)
            has_changed |= link.is_reachable != before.is_reachable
        for path, frames in responses.items():
            has_changed |= self._record_tasks(path.node_id, frames[-1].tasks)
        return has_changed

    def _record_tasks(self, node_id: str, mask: int) -> bool:
        """Record which tasks the node's response includes. Return whether this may have changed."""
        if mask == self._masks.get(node_id):
            return False
        self._masks[node_id] = mask
        for path in (path for group in self._groups[node_id].values() for path in group.paths):
            for task_id in self.targets[path].task_ids:
                is_included = includes(mask, task_id)
                # A leader may tell this node of a new task before the task's own node shows it.
                if is_included or task_id in self._has_task or not self._has_leader:
                    self._has_task[task_id] = is_included
        return True

    def is_reachable(self, path: Path) -> bool:
        return self.links[path].is_reachable and self._group_of(path).link.is_reachable

    def unusable(self) -> Unusable:
        found = set()
        for path, target in self.targets.items():
            is_reachable = self.is_reachable(path)
            for task_id in target.task_ids:
                if not is_reachable or not self._has_task.get(task_id, True):
                    found.add((path.network_id, task_id))
        return frozenset(found)


def _responses_in(frames: Sequence[Frame]) -> list[Frame]:
    return [frame for frame in frames if frame.kind is Kind.RESPONSE]


def _targets(network: KnownNetwork, node_id: str) -> Iterator[Target]:
    """Yield a target for each partner, and for each other node with a task that has an alternative."""
    source = _own_mac(network, node_id)
    if not source:
        return
    is_encrypted = network.is_encrypted
    partners = {peer.node_id: peer for peer in network.peers.values() if peer.probed_host and peer.responds_to_probes}
    if is_encrypted:
        partners = {key: peer for key, peer in partners.items() if peer.tunnel}
    tasks: dict[str, list[NetworkPeer]] = {}
    for group in alternatives(network):
        for peer in group:
            if peer.responds_to_probes and peer.node_id != node_id:
                tasks.setdefault(peer.node_id, []).append(peer)
    for other in sorted(partners.keys() | tasks.keys()):
        peer = partners.get(other) or tasks[other][0]
        task_ids = tuple(task.task_id for task in tasks.get(other, ()))
        path = Path(other, network.id)
        yield Target(path, peer.node_addr, source, mac_of(peer), is_encrypted, partners.get(other), task_ids)


def _own_mac(network: KnownNetwork, node_id: str) -> str:
    """Return an address to which other nodes can respond; empty if this node has none in the network."""
    if network.settings.ingress:
        return node_mac_address(node_id)
    own = [peer for peer in network.peers.values() if peer.node_id == node_id]
    # Other nodes may not know a task that has not started.
    return mac_of(max(own, key=lambda peer: peer.serving)) if own else ""
