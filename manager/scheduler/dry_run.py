"""Places imagined tasks with the scheduler's filters and spreading, and changes nothing in the store."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import count
from typing import NamedTuple

from core.model import Node, NodeState, Task
from manager.queries.nodes import may_return_soon
from manager.queries.sidecars import tasks_beside
from manager.queries.tasks import is_wanted
from manager.scheduler.filters import Filter, explain, filters_for, objection_of
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.nodes import Nodes
from manager.scheduler.requirements import Requirements, RequirementsCache
from manager.scheduler.spread import labels_of, spread, spread_by_labels
from manager.state.store import View


class Demand(NamedTuple):
    """An imagined task, with what it and its sidecars need."""

    task: Task
    requirements: Requirements
    node_id: str = ""
    """Its only possible node, if it is global or has data there."""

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


class DryRun:
    """Begins with the cluster's live tasks. Those that are being stopped count as gone."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._nodes = Nodes(RequirementsCache(), lambda node_id: False)
        self._numbers = count()
        self._undo_steps: list[Callable[[], None]] = []
        for node in view.nodes():
            self._nodes.put(_as_expected(node))
        for task in view.tasks():
            if is_wanted(task):
                self._nodes.observe(task)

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

    def place(self, demand: Demand, preferred_id: str = "") -> Task | None:
        """Reserve room for the task, on the preferred node if possible. Return the task with its node, or None."""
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
        return task

    def _best_node(self, demand: Demand) -> NodeInfo | None:
        task = demand.task
        pool = self._nodes.pool(demand.requirements)
        copies = partial(self._nodes.copies, (task.service_id, task.is_on_trial))
        if labels := labels_of(task.spec.placement):
            candidates = spread_by_labels(pool, self._nodes, copies, {}, labels, pool.admits)
        else:
            candidates = spread(pool, copies, {}, 1)
        return next(filter(pool.admits, candidates), None)


def _as_expected(node: Node) -> Node:
    """Return a node that is only silent or reconnecting as ready. A short stall must not decide a plan."""
    if not may_return_soon(node):
        return node
    return replace(node, status=replace(node.status, state=NodeState.READY))
