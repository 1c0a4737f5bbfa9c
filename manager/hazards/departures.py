"""Predicts what becomes of a node's tasks after a change of its spec. It asks the gate and the scheduler's dry run."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from typing import NamedTuple

from core.model import Availability, Node, NodeState, RestartCondition, Service, Task, UpdateConfig
from core.settings.routes import is_router
from core.settings.stops import StopReason
from manager.rules.bindings import group_bindings, moves_on_drain
from manager.rules.conditions import serving_tasks
from manager.rules.nodes import must_leave
from manager.rules.paths import is_only_place
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import holds_slot, in_order, is_live, neighbours, was_placed
from manager.rules.update_order import is_safe, moves_start_first
from manager.rules.waits import restart_condition
from manager.scheduler.dry_run import Demand, DryRun
from manager.scheduler.requirements import current_requirements
from manager.scheduler.sidecars import joint_requirements
from manager.state.store import View
from manager.stops.gate import reason_to_leave, why_must_stay
from manager.stops.guards import Awaited, Wait, stops_without_successor


class Fate(Enum):
    LACKS_NODE = auto()
    """The task stops, and no node can take its successor."""
    COMPETES = auto()
    """Its successor needs room that a task of another service may get instead. The task then stops."""
    ENDS = auto()
    """The task stops, and gets no successor."""
    INTERRUPTED = auto()
    """The task moves, and its service is down meanwhile."""
    STAYS = auto()
    """The task runs on, because no node can take its successor."""
    INTERRUPTED_LATER = auto()
    """Like STAYS, but its service is down for a moment once a node can."""
    FINISHES = auto()
    MOVES = auto()


WITHOUT_NODE = (Fate.LACKS_NODE, Fate.COMPETES)


class Departure(NamedTuple):
    service: Service
    task: Task
    fate: Fate


class _Placed(NamedTuple):
    """The ids of the tasks whose successors have found a node in a dry run."""

    all: Collection[str]
    contested: Collection[str]


class _WithNode(View):
    """The state of `view` in which one node has changed."""

    def __init__(self, view: View, node: Node) -> None:
        super().__init__(view._tables)
        self._node = node

    def node(self, node_id: str) -> Node | None:
        return self._node if node_id == self._node.id else super().node(node_id)

    def nodes(self) -> Iterable[Node]:
        return [self._node if node.id == self._node.id else node for node in super().nodes()]


def reasons_to_leave(view: View, node: Node) -> list[tuple[Task, StopReason]]:
    """Return the main tasks that the node's new spec gives a new reason to leave."""
    before = _settled(view, view.node(node.id) or node)
    after = _settled(view, node)
    found = []
    for task in in_order(view.tasks_of_node(node.id)):
        reason = reason_to_leave(after, task) if is_live(task) and task.main is None else None
        if reason is not None and reason is not reason_to_leave(before, task):
            found.append((task, reason))
    return found


def departures(view: View, node: Node) -> list[Departure]:
    """Return what the node's new spec does to the tasks of users."""
    leaving = [(task, reason) for task, reason in reasons_to_leave(view, node) if _matters(view, task)]
    if not leaving:
        return []
    after = _settled(view, node)
    leaving += _still_draining(after, node)
    placed = _place_successors(after, [task for task, reason in leaving if not _finishes(after, task, reason)])
    found = []
    for task, reason in leaving:
        service = view.service(task.service_id)
        if service is None:
            continue
        fate = _fate(after, service, task, reason, placed)
        if task.node_id == node.id or fate in WITHOUT_NODE:
            found.append(Departure(service, task, fate))
    return found


def _still_draining(view: View, node: Node) -> list[tuple[Task, StopReason]]:
    """Return the tasks on other drained nodes whose successors still wait for a node."""
    drained = (other for other in view.nodes() if other.spec.availability is Availability.DRAIN and other.id != node.id)
    tasks = (task for other in drained for task in in_order(view.tasks_of_node(other.id)))
    leaving = (task for task in tasks if task.is_leaving and is_live(task) and _matters(view, task))
    return [(task, StopReason.DRAIN) for task in leaving if not _has_placed_successor(view, task)]


def _has_placed_successor(view: View, task: Task) -> bool:
    return any(holds_slot(other) and was_placed(other) for other in neighbours(view, task))


def _place_successors(view: View, tasks: Sequence[Task]) -> _Placed:
    """Try to place a successor for each task that gets one. The scheduler may take them in another order."""
    run = DryRun(view)
    successors: dict[str, Task] = {}
    left_out: dict[str, Demand] = {}
    for task in filter(partial(_may_move, view), tasks):
        demand = _successor(view, task)
        if successor := run.place(demand):
            successors[task.id] = successor
        else:
            left_out[task.service_id] = demand
    contested = {key for key, successor in successors.items() if _is_contested(run, successor, left_out.values())}
    return _Placed(successors.keys(), contested)


def _is_contested(run: DryRun, successor: Task, left_out: Iterable[Demand]) -> bool:
    """Return whether a task of another service, which has found no node, would fit in place of the successor."""
    mark = run.mark
    run.remove(successor)
    has_rival = any(run.place(demand) for demand in left_out if demand.task.service_id != successor.service_id)
    run.rollback(mark)
    return has_rival


def _may_move(view: View, task: Task) -> bool:
    """Return whether the task gets a successor that may run on another node."""
    service, node = view.service(task.service_id), view.node(task.node_id)
    if service is None or node is None or _ends(service, task):
        return False
    return not _is_tied_to(view, service, task, node)


def _finishes(view: View, task: Task, reason: StopReason) -> bool:
    wait = why_must_stay(view, task, reason)
    return wait is not None and wait.awaited is Awaited.JOB


def _ends(service: Service, task: Task) -> bool:
    return not task.slot or restart_condition(service) is RestartCondition.NONE


def _matters(view: View, task: Task) -> bool:
    """Return false for a router, a task on standby, and a waiting successor whose predecessor can keep running."""
    old = view.task(task.replaces)
    can_wait = old is not None and is_live(old) and not must_leave(view.node(old.node_id))
    return not (can_wait or task.is_standby or is_router(task))


def _settled(view: View, node: Node) -> View:
    """Return the state once the spec has taken effect: the role follows later, and constraints need a ready node."""
    node = replace(node, role=node.spec.role)
    if node.spec.availability is not Availability.DRAIN:
        node = replace(node, status=replace(node.status, state=NodeState.READY))
    return _WithNode(view, node)


def _fate(view: View, service: Service, task: Task, reason: StopReason, placed: _Placed) -> Fate:
    if _finishes(view, task, reason):
        return Fate.FINISHES
    if _ends(service, task):
        return Fate.ENDS
    wait = why_must_stay(view, task, reason)
    stops = wait is None or stops_without_successor(view, service, reason)
    interrupts = _interrupts(view, service, task, wait)
    if task.id not in placed.all and stops:
        return Fate.LACKS_NODE
    if task.id not in placed.all:
        return Fate.INTERRUPTED_LATER if interrupts else Fate.STAYS
    if stops and task.id in placed.contested:
        return Fate.COMPETES
    return Fate.INTERRUPTED if interrupts else Fate.MOVES


def _interrupts(view: View, service: Service, task: Task, wait: Wait | None) -> bool:
    """Return whether the service is down while the task moves. `wait` is what the task's stop waits for."""
    if wait is not None and moves_start_first(view, service, task):
        return False
    takes_turns = wait is not None and wait.awaited is Awaited.SUCCESSOR and is_safe(view, service)
    return _stops_all(view, service, task.node_id, takes_turns)


def _stops_all(view: View, service: Service, node_id: str, takes_turns: bool) -> bool:
    """Return whether the node has all tasks that serve, and they stop at the same time."""
    serving = serving_tasks(view, service)
    if {task.node_id for task in serving} != {node_id}:
        return False
    return not (takes_turns and 0 < (service.spec.update or UpdateConfig()).parallelism < len(serving))


def _is_tied_to(view: View, service: Service, task: Task, node: Node) -> bool:
    """Return whether the task's successor needs data that stays on the node."""
    if any(is_only_place(view, member) for member in _group(view, task)):
        return True
    bindings = group_bindings(view, service, task.slot) if task.slot else ()
    volumes = [item.volume for item in bindings if item.volume and item.policy.waits and item.volume.node_id == node.id]
    is_drained = node.spec.availability is Availability.DRAIN
    return any(not (is_drained and moves_on_drain(view, volume, node)) for volume in volumes)


def _successor(view: View, task: Task) -> Demand:
    return Demand(task, joint_requirements([current_requirements(member, view) for member in _group(view, task)]))


def _group(view: View, task: Task) -> list[Task]:
    return [task, *filter(is_live, tasks_beside(view, task))]
