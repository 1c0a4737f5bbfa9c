"""Chooses the probes of each round, and keeps their results."""

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from core.model.network import NetworkPeer, node_mac_address
from worker.network.peers.frames import Frame, Kind, includes
from worker.network.peers.link import FAST_PERIOD, PERIOD, Link
from worker.network.peers.steering import Unusable, alternatives
from worker.network.plan import mac_of
from worker.network.state import KnownNetwork, Networks

NODES_IN_A_ROUND = 16
"""With more nodes, each is probed less often. A dead one then also has a smaller share of the clients."""
HANDSHAKE_TIME = 3.0
"""Seconds until the first probe of an encrypted path. A handshake that it began too early would be refused, and the
tunnel repeats it only after 5 s."""


class Path(NamedTuple):
    node_id: str
    network_id: str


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
        self._paths: dict[str, deque[Path]] = {}
        """The paths to each node, in the order of their next probes."""
        self._nodes: deque[str] = deque()
        """In the order of their next probes."""
        self.partners: Mapping[Path, NetworkPeer] = {}
        self._doubtful: set[str] = set()
        """The nodes with a link in doubt."""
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

        # Both orders are kept, because frequent changes would otherwise keep the last ones from their turn.
        paths = [path for known in self._paths.values() for path in known if path in self.targets]
        self._paths = {}
        for path in (*new, *paths):
            self._paths.setdefault(path.node_id, deque()).append(path)
        nodes = dict.fromkeys((*self._nodes, *self._paths))
        self._nodes = deque(node_id for node_id in nodes if node_id in self._paths)
        self._doubtful &= self._paths.keys()
        task_ids = {task_id for target in self.targets.values() for task_id in target.task_ids}
        self._has_task = {task_id: self._has_task[task_id] for task_id in task_ids & self._has_task.keys()}
        self._masks = {}

    @property
    def period(self) -> float:
        is_checking = any(self.links[path].is_unchecked for path in self.partners if path not in self._delays)
        return FAST_PERIOD if self._doubtful or (is_checking and self._has_leader) else PERIOD

    def next_round(self) -> list[Target]:
        """Return the partners, all paths to nodes in doubt, and one path to each of the nodes whose turn it is."""
        paths = list(self.partners)
        for node_id in sorted(self._doubtful):
            paths += self._paths[node_id]
        for node_id in islice(self._nodes, NODES_IN_A_ROUND):
            paths.append(self._paths[node_id][0])
            self._paths[node_id].rotate(-1)
        self._nodes.rotate(-NODES_IN_A_ROUND)
        self._round = [path for path in dict.fromkeys(paths) if path not in self._delays]
        return [self.targets[path] for path in self._round]

    def finish_round(self, seconds: float, arrived: Mapping[Path, Sequence[Frame]], has_leader: bool = True) -> bool:
        """Record the frames that have arrived within `seconds`. Return whether `unusable` may have changed."""
        self._delays = {path: left - seconds for path, left in self._delays.items() if left > seconds}
        if has_leader != self._has_leader:
            self._has_leader, self._masks = has_leader, {}
        has_changed = False
        self._doubtful = set()
        for path in filter(self.links.__contains__, self._round):
            frames = arrived.get(path, ())
            before = self.links[path]
            has_sent_large = self.targets[path].checks_mtu and before.has_responded
            link = self.links[path] = before.after(seconds, frames, has_sent_large, has_leader)
            if link.is_in_doubt:
                self._doubtful.add(path.node_id)
            has_changed |= link.is_reachable != before.is_reachable
            has_changed |= self._record_tasks(path.node_id, frames)
        return has_changed

    def _record_tasks(self, node_id: str, frames: Sequence[Frame]) -> bool:
        """Record which tasks the node's response includes. Return whether this may have changed."""
        masks = [frame.tasks for frame in frames if frame.kind is Kind.RESPONSE]
        if not masks or masks[-1] == self._masks.get(node_id):
            return False
        mask = self._masks[node_id] = masks[-1]
        for path in self._paths[node_id]:
            for task_id in self.targets[path].task_ids:
                is_included = includes(mask, task_id)
                # A leader may tell this node of a new task before the task's own node shows it.
                if is_included or task_id in self._has_task or not self._has_leader:
                    self._has_task[task_id] = is_included
        return True

    def unusable(self) -> Unusable:
        found = set()
        for path, target in self.targets.items():
            is_reachable = self.links[path].is_reachable
            for task_id in target.task_ids:
                if not is_reachable or not self._has_task.get(task_id, True):
                    found.add((path.network_id, task_id))
        return frozenset(found)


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
