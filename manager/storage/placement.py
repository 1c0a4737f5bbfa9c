"""Tells the scheduler which nodes have a task's data, in volumes and in paths of the nodes."""

from collections.abc import Sequence

from core.ids import IdSource
from core.model import Node, Task
from manager.rules.data import node_with_cache
from manager.rules.nodes import hostname_of
from manager.scheduler.bound import Destination
from manager.state.store import Transaction, View
from manager.storage.paths.advice import PathAccess, access_of
from manager.storage.volumes.placement import WAITS, VolumePlacement

_ON_DIFFERENT_NODES = (
    "the main task and its sidecars need one node, but their volumes are on different nodes: "
    "see `pyswarm volume ls`, and use `pyswarm volume move`"
)


class DataPlacement:
    """Implements `manager.scheduler.bound.Storage`."""

    def __init__(self, ids: IdSource) -> None:
        self._volumes = VolumePlacement(ids)
        self.claim = self._volumes.claim
        self._paths: dict[tuple[str, int], PathAccess | None] = {}
        """By service and spec version."""

    def begin_step(self) -> None:
        self._paths.clear()

    def concerns(self, view: View, task: Task) -> bool:
        if self._volumes.concerns(view, task) or self._paths_of(view, task) is not None:
            return True
        return bool(node_with_cache(view, task))

    def explain(self, view: View, destination: Destination, node: Node, objection: str) -> str:
        if destination.is_for_cache:
            return f"{WAITS}its unnamed volume is on {hostname_of(node)}, which cannot take the task ({objection})"
        return self._volumes.explain(view, destination.claimants[0], node, objection)

    def locate(self, tx: Transaction, tasks: Sequence[Task], node_id: str, now: int) -> Destination:
        paths = [access for task in tasks if (access := self._paths_of(tx, task)) is not None]
        among = frozenset.intersection(*(access.node_ids for access in paths)) if paths else None
        if blocked := next((access for access in paths if access.reason), None):
            return Destination(reason=blocked.reason, is_pending=blocked.is_pending, among=among)
        claimants = [task for task in tasks if self._volumes.concerns(tx, task)]
        homes = [self._volumes.destination(tx, task, now) for task in claimants]
        chosen = _joint([Destination(node_id), *homes])
        if chosen in homes:
            claimants.insert(0, claimants.pop(homes.index(chosen)))
        if chosen == Destination():
            cache = next(filter(None, (node_with_cache(tx, task) for task in tasks)), "")
            chosen = Destination(cache, may_leave=bool(cache), is_for_cache=bool(cache))
        return chosen._replace(among=among, claimants=tuple(claimants))

    def _paths_of(self, view: View, task: Task) -> PathAccess | None:
        key = task.service_id, task.spec_version
        if key not in self._paths:
            self._paths[key] = access_of(view, task)
        return self._paths[key]


def _joint(wanted: Sequence[Destination]) -> Destination:
    if waiting := next((each for each in wanted if each.reason), None):
        return waiting
    pinned = [each for each in wanted if each.node_id and not each.may_leave]
    if len({each.node_id for each in pinned}) > 1:
        return Destination(reason=_ON_DIFFERENT_NODES)
    return next((each for each in (*pinned, *wanted) if each.node_id), Destination())
