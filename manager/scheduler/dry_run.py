"""Places imagined tasks with the scheduler's filters and spreading, and changes nothing in the store."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import count
from typing import NamedTuple

from core.model import Node, NodeState, Task
from manager.rules.nodes import may_return_soon
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import is_wanted
from manager.scheduler.filters import Filter, explain, filters_for, objection_of
from manager.scheduler.memory import UNMEASURED, MemoryUse
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.nodes import Nodes
from manager.scheduler.requirements import Requirements, RequirementsCache
from manager.scheduler.spread import labels_of, spread, spread_by_labels, spread_over_zones
from manager.state.store import View

HEADROOM = 1.1
"""A task needs this multiple of its expected memory to be available. A node without any page cache stalls."""


class Demand(NamedTuple):
    """An imagined task, with what it and its sidecars need."""

    task: Task
    requirements: Requirements
    node_id: str = ""
    """Its only possible node, if it is global or has data there."""
    memory: int = 0
    """The bytes that it will probably hold, whatever it reserves."""

    @property
    def needs_room(self) -> bool:
        """Whether other tasks can be in its way."""
        return any(item.follows_load for item in filters_for(self.requirements))


def why_no_node(view: View, demand: Demand) -> str:
    """Return why no node could run the task, even if it had no other tasks; empty if one could."""
    wanted = demand.requirements
    filters = filters_for(wanted)
    objections: Counter[Filter] = Counter()
    for node in filter(None, [view.node(demand.node_id)]) if demand.node_id else view.nodes():
        objection = objection_of(NodeInfo(_as_expected(node)), wanted, filters)
        if objection is None:
            return ""
        objections[objection] += 1
    return explain(objections)


class Placed(NamedTuple):
    node_id: str
    copies: int
    """The number of the service's tasks on the node, with the placed one."""
    has_memory: bool


class DryRun:
    """Begins with the cluster's live tasks. Those that are being stopped count as gone."""

    def __init__(self, view: View, memory: MemoryUse = UNMEASURED) -> None:
        self._view = view
        self._held = memory.held
        self.available = dict(memory.available)
        """The memory that is left on each measured node."""
        self.placements: list[Placed] = []
        self._nodes = Nodes(RequirementsCache(), lambda node_id: False)
        self._numbers = count()
        self._undo_steps: list[Callable[[], object]] = []
        for node in view.nodes():
            self._nodes.put(_as_expected(node))
        for task in view.tasks():
            if is_wanted(task):
                self._nodes.observe(task)
            else:
                self._add_memory(task.node_id, self._held.get(task.id, 0))

    @property
    def mark(self) -> int:
        return len(self._undo_steps)

    def rollback(self, mark: int) -> None:
        while len(self._undo_steps) > mark:
            self._undo_steps.pop()()

    def remove(self, task: Task) -> None:
        """Free the room of a stored or imagined task, and of its sidecars."""
        info = self._nodes.get(task.node_id)
        for member in (task, *tasks_beside(self._view, task)):
            if info is not None and (claim := info.claims.get(member.id)):
                self._nodes.forget(member)
                self._undo_steps.append(partial(self._nodes.place, member, info, claim.requirements))
                self._add_memory(info.id, self._held.get(member.id, 0))

    def place(self, demand: Demand, preferred_id: str = "") -> Task | None:
        """Reserve room for the task, on the preferred node if possible. Return the task with its node, or None.

        Nodes that lack the memory come last.
        """
        wanted = demand.requirements
        info = self._nodes.get(demand.node_id or preferred_id)
        if info is None or objection_of(info, wanted, filters_for(wanted)):
            info = None if demand.node_id else self._best_node(demand)
        if info is None:
            return None
        generic = info.assign_generic_resources(wanted.generic) if wanted.generic else ()
        task = replace(demand.task, id=f"imagined-{next(self._numbers)}", node_id=info.id, generic=generic)
        self._nodes.place(task, info, wanted)
        self._undo_steps.append(partial(self._nodes.forget, task))
        self.placements.append(Placed(info.id, info.tasks_of(task.service_id), not self._is_short(info.id, demand)))
        self._undo_steps.append(self.placements.pop)
        self._add_memory(info.id, -demand.memory)
        return task

    def lacks_memory(self, demand: Demand) -> bool:
        """Return whether no node that could take the task has enough memory for it."""
        if not demand.memory or not self.available:
            return False
        return all(self._is_short(node_id, demand) for node_id in self._suitable(demand))

    def most_available(self, demand: Demand) -> int:
        """Return the available memory of the best measured node that could take the task."""
        return max([0, *(self.available.get(node_id, 0) for node_id in self._suitable(demand))])

    def _suitable(self, demand: Demand) -> Iterator[str]:
        pool = self._nodes.pool(demand.requirements)
        return (info.id for info in tuple(pool) if demand.node_id in ("", info.id) and pool.admits(info))

    def _is_short(self, node_id: str, demand: Demand) -> bool:
        return node_id in self.available and max(0, self.available[node_id]) < demand.memory * HEADROOM

    def _add_memory(self, node_id: str, size: int) -> None:
        if size and node_id in self.available:
            self._undo_steps.append(partial(self.available.update, {node_id: self.available[node_id]}))
            self.available[node_id] += size

    def _best_node(self, demand: Demand) -> NodeInfo | None:
        task = demand.task
        pool = self._nodes.pool(demand.requirements)
        copies = partial(self._nodes.copies, (task.service_id, task.is_on_trial))
        short = (self._nodes.get(node_id) for node_id in self.available if self._is_short(node_id, demand))
        penalties = dict.fromkeys(filter(None, short), 1)
        if labels := labels_of(task.spec.placement):
            candidates = spread_by_labels(pool, self._nodes, copies, penalties, labels, pool.admits)
        elif self._nodes.with_zone:
            candidates = spread_over_zones(pool, self._nodes, copies, penalties, pool.admits)
        else:
            candidates = spread(pool, copies, penalties, 1)
        return next(filter(pool.admits, candidates), None)


def _as_expected(node: Node) -> Node:
    """Return a node that is only silent or reconnecting as ready. A short stall must not decide a plan."""
    if not may_return_soon(node):
        return node
    return replace(node, status=replace(node.status, state=NodeState.READY))
