"""Chooses the next task to move, and its new node. Each move spreads a replicated service better over the nodes.

Spread preferences divide the nodes into failure domains, such as datacenters and their racks. The parts of a domain are
smaller domains or single nodes. The domain is balanced if the task counts of its parts differ by at most one. Once all
domains are balanced, tasks move to nodes with a lower load: the number of their tasks of all services.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import product
from typing import NamedTuple

from core.model import Node, Service
from core.settings.zones import zone_of
from manager.rules.constraints import label_of
from manager.rules.tasks import in_order, is_live, may_have
from manager.scheduler.spread import labels_of
from manager.state.store import Slot, View

_Path = tuple[str, ...]
"""A node's labels for the spread preferences, then its id."""


class Loads(Counter[str]):
    """Maps node ids to numbers of tasks. A slot that is being moved counts only on its new node.

    A task and its sidecars count as one, because they move together.
    """

    def __init__(self, view: View) -> None:
        super().__init__()
        self._places: dict[tuple[str, Slot], str] = {}
        for service in view.services():
            for slot in view.slots(service.id):
                self.update_slot(view, service.id, slot)

    def update_slot(self, view: View, service_id: str, slot: Slot) -> None:
        before = self._places.pop((service_id, slot), "")
        if before:
            self[before] -= 1
        live = in_order(task for task in view.tasks_of_slot(service_id, slot) if is_live(task) and task.main is None)
        if live and live[-1].node_id:
            self._places[service_id, slot] = live[-1].node_id
            self[live[-1].node_id] += 1


class Move(NamedTuple):
    slot: int
    node_id: str


class _Place(NamedTuple):
    node_id: str
    former: str
    """The node from which the slot is being moved, if any."""
    movable: bool


class Layout:
    """Slots on paused or unsuitable nodes are not counted and not moved."""

    def __init__(self, view: View, service: Service, loads: Mapping[str, int]) -> None:
        self._loads = loads
        placement = service.spec.task.placement
        labels = labels_of(placement)
        self._max_replicas = placement.max_replicas if placement else 0
        self._depths = range(len(labels) + 1)
        self._paths = {node.id: _path(node, labels) for node in view.nodes() if may_have(view, node, service)}
        self._zones = {node.id: "" if labels else zone_of(node) for node in view.nodes()}
        """They decide between nodes with equally many tasks, unless the service has preferences."""
        self._zone_counts: Counter[str] = Counter()
        self._places: dict[int, _Place] = {}
        self._counts: Counter[_Path] = Counter()
        self._movable: dict[str, set[int]] = defaultdict(set)
        self._leaving: Counter[str] = Counter()
        """The number of tasks that leave each node."""

    def __len__(self) -> int:
        return len(self._places)

    def put(self, slot: int, node_id: str, *, former: str = "", movable: bool = False) -> None:
        self.remove(slot)
        self._places[slot] = _Place(node_id, former, movable)
        self._count(slot, 1)

    def remove(self, slot: int) -> None:
        if slot in self._places:
            self._count(slot, -1)
            del self._places[slot]

    def is_better(self, slot: int) -> bool:
        """Return whether the current move of `slot` improves the spread or the loads."""
        place = self._places[slot]
        there, here = self._paths.get(place.former), self._paths.get(place.node_id)
        if there is None or here is None:
            return here is not None
        part = next(depth for depth in self._depths if there[: depth + 1] != here[: depth + 1]) + 1
        more = self._counts[there[:part]] - self._counts[here[:part]]
        if more != -1:
            return more >= 0
        gain_of_return = self._zone_gain(here, there)
        return gain_of_return < 0 or (gain_of_return == 0 and self._loads[place.former] >= self._loads[place.node_id])

    def next_move(self, excluded: Collection[str] = (), evens_loads: bool = True) -> Move | None:
        """Return the next move, or None if no move is an improvement. Nodes in `excluded` get no tasks.

        Without `evens_loads`, only a better spread of the service itself is an improvement.
        """
        sources = [self._paths[node_id] for node_id, slots in self._movable.items() if slots and node_id in self._paths]
        targets = [
            path for node_id, path in self._paths.items() if node_id not in excluded and not self._is_full(node_id)
        ]
        load_moves: list[tuple[int, int, _Path, _Path]] = []
        for depth in self._depths:
            fullest, emptiest = self._by_domain(sources, depth), self._by_domain(targets, depth)
            for place in sorted(fullest.keys() & emptiest.keys()):
                source = max(fullest[place], key=lambda path: self._usage(path, depth))
                target = min(emptiest[place], key=lambda path: self._usage(path, depth))
                if self._counts[source[: depth + 1]] - self._counts[target[: depth + 1]] > 1:
                    return self._move(source, target)
                load_moves += self._load_moves(fullest[place], emptiest[place], depth)
        zone_gain, load_gain, source, target = max(load_moves, default=(0, 0, (), ()))
        is_better = zone_gain > 0 or (zone_gain == 0 and evens_loads and load_gain > 1)
        return self._move(source, target) if is_better else None

    def _move(self, source: _Path, target: _Path) -> Move:
        return Move(max(self._movable[source[-1]]), target[-1])

    def _load_moves(
        self, sources: Iterable[_Path], targets: Iterable[_Path], depth: int
    ) -> Iterator[tuple[int, int, _Path, _Path]]:
        """Yield (zone gain, load difference, source, target) for moves that keep a balanced domain balanced.

        The source and the target are nodes in different parts of the domain. The source's part has one task more than
        the target's part, so a move swaps these counts.
        """
        givers, takers = self._by_count(sources, depth), self._by_count(targets, depth)
        for ((count, _), own), ((lower_count, _), others) in product(givers.items(), takers.items()):
            if lower_count == count - 1:
                source = max(own, key=lambda path: self._usage(path, depth + 1))
                target = min(others, key=lambda path: self._usage(path, depth + 1))
                load_gain = self._loads[source[-1]] - self._loads[target[-1]]
                yield self._zone_gain(source, target), load_gain, source, target

    def _zone_gain(self, source: _Path, target: _Path) -> int:
        """Return a positive number if a move would make the zones more even, and a negative one if less."""
        own, other = self._zones[source[-1]], self._zones[target[-1]]
        return 0 if own == other else self._zone_counts[own] - self._zone_counts[other] - 1

    def _count(self, slot: int, change: int) -> None:
        place = self._places[slot]
        if place.former:
            self._leaving[place.former] += change
        if place.movable:
            (self._movable[place.node_id].add if change > 0 else self._movable[place.node_id].discard)(slot)
        if (path := self._paths.get(place.node_id)) is not None:
            self._zone_counts[self._zones[place.node_id]] += change
            for depth in self._depths:
                self._counts[path[: depth + 1]] += change

    def _is_full(self, node_id: str) -> bool:
        return 0 < self._max_replicas <= self._counts[self._paths[node_id]] + self._leaving[node_id]

    def _usage(self, path: _Path, depth: int) -> tuple[list[int], int, int, _Path]:
        """Return a sort key: the task counts from level `depth` down to the node and in its zone, then its load."""
        counts = [self._counts[path[: below + 1]] for below in self._depths[depth:]]
        return counts, self._zone_counts[self._zones[path[-1]]], self._loads[path[-1]], path

    def _by_count(self, paths: Iterable[_Path], depth: int) -> Mapping[tuple[int, str], list[_Path]]:
        """Group the nodes by the task count of their part at level `depth`, and by their zone."""
        found: dict[tuple[int, str], list[_Path]] = defaultdict(list)
        for path in paths:
            found[self._counts[path[: depth + 1]], self._zones[path[-1]]].append(path)
        return found

    def _by_domain(self, paths: Iterable[_Path], depth: int) -> Mapping[_Path, list[_Path]]:
        """Nodes of the same domain have the same first `depth` path elements."""
        found: dict[_Path, list[_Path]] = defaultdict(list)
        for path in paths:
            found[path[:depth]].append(path)
        return found


def _path(node: Node, labels: Iterable[str]) -> _Path:
    return (*(label_of(node, label) for label in labels), node.id)
