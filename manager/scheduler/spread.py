"""Spreads a service's tasks evenly over the values of the preferred labels, and then evenly over the nodes.

Among nodes with equally many of these tasks, the node with the lowest load comes first. A pool contains the nodes that
meet a service's requirements.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import count

from core.model import Placement
from core.settings.zones import ZONE
from manager.rules.constraints import is_label, label_of
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.pool import Pool

Copies = Callable[[], Mapping[NodeInfo, int]]
"""Returns how many tasks of the service each node has."""
Penalties = Mapping[NodeInfo, int]
"""Positive numbers for the nodes to avoid. Such a node gets a task only if no node with a lower number can take it."""


def spread(pool: Pool, copies: Copies, penalties: Penalties, wanted: int) -> Iterator[NodeInfo]:
    """Yield a node for each task while any node can take a task.

    The caller must assign a task to each yielded node, or make the pool refuse the node. `wanted` is the number of
    tasks that need a node.
    """
    for skip in _skipped_in_turn(penalties):
        yield from _level_by_level(pool, copies, skip, wanted)


def _skipped_in_turn(penalties: Penalties) -> Iterator[Collection[NodeInfo]]:
    """Yield the nodes that each pass leaves out. Each pass admits the next penalty, and the last one all nodes."""
    yield penalties
    for admitted in sorted(set(penalties.values())):
        yield {node for node, penalty in penalties.items() if penalty > admitted}


def stay(pool: Pool) -> Iterator[NodeInfo]:
    """Yield the pool's only node while it can take a task."""
    for node in tuple(pool):
        while pool.admits(node):
            yield node


def _level_by_level(pool: Pool, copies: Copies, skip: Collection[NodeInfo], wanted: int) -> Iterator[NodeInfo]:
    """Yield nodes. A node with fewer tasks of the service comes first.

    The pool sorts nodes only by load. So first search the nodes without a task of the service, then the nodes with one
    such task, and so on. Each search can visit all nodes, so levels with only skipped nodes are left out.
    """
    level: int | None = 0
    while level is not None:
        batch = pool.lightest(wanted, copies(), level, skip)
        yield from batch
        if len(batch) < wanted:
            higher = (count for node, count in copies().items() if count > level and node not in skip)
            level = min(higher, default=None)


_Entry = tuple[int, int, int, NodeInfo]
"""(tasks of the service, all tasks, unique number, node). The unique number avoids comparisons of nodes."""
CanTake = Callable[[NodeInfo], bool]


class Branch:
    """A branch of a tree that groups nodes by labels. `branches` maps the values of the next label to branches.

    Only the last level has `nodes`.
    """

    def __init__(self) -> None:
        self.tasks = 0
        self.branches: dict[str, Branch] = {}
        self.nodes: list[_Entry] = []

    def take(self, can_take: CanTake) -> NodeInfo | None:
        """Return a node from the branch with the fewest tasks, or None if no node can take a task."""
        found = self._take_node(can_take) if not self.branches else self._take_from_branch(can_take)
        if found is not None:
            self.tasks += 1
        return found

    def _take_from_branch(self, can_take: CanTake) -> NodeInfo | None:
        while self.branches:
            value, branch = min(self.branches.items(), key=_order_of_branch)
            found = branch.take(can_take)
            if found is not None:
                return found
            del self.branches[value]
        return None

    def _take_node(self, can_take: CanTake) -> NodeInfo | None:
        while self.nodes:
            tasks, load, number, node = heappop(self.nodes)
            if can_take(node):
                heappush(self.nodes, (tasks + 1, load + 1, number, node))
                return node
        return None


def _order_of_branch(item: tuple[str, Branch]) -> tuple[int, bool]:
    """Return a sort key. Among equals, the nodes without the label come last: they may be in any of the groups."""
    value, branch = item
    return branch.tasks, not value


def labels_of(placement: Placement | None) -> tuple[str, ...]:
    """Return the preferences that name a label. As in Swarm, other preferences have no effect."""
    return tuple(filter(is_label, placement.preferences)) if placement is not None else ()


def spread_by_labels(
    pool: Pool,
    nodes: Iterable[NodeInfo],
    copies: Copies,
    penalties: Penalties,
    labels: Sequence[str],
    can_take: CanTake,
) -> Iterator[NodeInfo]:
    """Yield nodes like `spread`, but balance the tasks over the values of `labels` first.

    Nodes without a label are grouped together.
    """
    for skip in _skipped_in_turn(penalties):
        root = _tree(pool, nodes, copies(), skip, labels)
        while (found := root.take(can_take)) is not None:
            yield found


def spread_over_zones(
    pool: Pool, nodes: Iterable[NodeInfo], copies: Copies, penalties: Penalties, can_take: CanTake
) -> Iterator[NodeInfo]:
    """Yield nodes like `spread`. Among nodes with equally many tasks, those in the zone with the fewest come first.

    An even spread over the zones would put half of the replicas on a single server at home.
    """
    for skip in _skipped_in_turn(penalties):
        zones = _tree(pool, nodes, copies(), skip, [f"node.labels.{ZONE}"]).branches.values()
        while with_nodes := [zone for zone in zones if zone.nodes]:
            zone = min(with_nodes, key=_order_of_zone)
            tasks, load, number, node = heappop(zone.nodes)
            if can_take(node):
                zone.tasks += 1
                heappush(zone.nodes, (tasks + 1, load + 1, number, node))
                yield node


def _order_of_zone(zone: Branch) -> tuple[int, int, int]:
    tasks_of_node, load, _, _ = zone.nodes[0]
    return tasks_of_node, zone.tasks, load


def _tree(
    pool: Pool,
    nodes: Iterable[NodeInfo],
    copies: Mapping[NodeInfo, int],
    skip: Collection[NodeInfo],
    labels: Sequence[str],
) -> Branch:
    root = Branch()
    numbers = count()
    for node in nodes:
        branch = root
        branch.tasks += copies.get(node, 0)
        for label in labels:
            branch = branch.branches.setdefault(label_of(node.node, label), Branch())
            branch.tasks += copies.get(node, 0)
        if node not in skip and pool.admits(node):
            branch.nodes.append((copies.get(node, 0), node.load, next(numbers), node))
    _order(root)
    return root


def _order(branch: Branch) -> None:
    heapify(branch.nodes)
    for child in branch.branches.values():
        _order(child)
