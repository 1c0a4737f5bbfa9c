"""The scheduler: assigns PENDING tasks to nodes, or stores on a task why no node can take it."""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import NamedTuple

from core.clock import SECOND
from core.model import (
    Cluster,
    HostPath,
    Network,
    Node,
    Service,
    StatusCode,
    Task,
    TaskState,
    TaskStatus,
    Team,
    Volume,
    VolumeClaim,
)
from manager.rules.data import node_with_cache
from manager.rules.encryption import changes_requirements
from manager.rules.impairments import hang_of
from manager.rules.last_servers import is_avoided
from manager.rules.members import taken_nodes
from manager.rules.mounts import may_have_volumes
from manager.rules.nodes import is_usable, node_changed
from manager.rules.pressure import may_be_node_fault
from manager.rules.sidecars import tasks_beside
from manager.rules.tasks import is_wanted, neighbours
from manager.scheduler.bound import BoundTasks, Destination, Storage
from manager.scheduler.failures import Failures
from manager.scheduler.filters import NO_SUITABLE_NODE, READY, explain, filters_for, objection_of
from manager.scheduler.memory import full_nodes, may_await_memory, task_limits_of
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.nodes import Nodes
from manager.scheduler.pool import Pool
from manager.scheduler.queue import Batch, Queue, key_of
from manager.scheduler.requirements import Requirements, RequirementsCache, features_of, special_features
from manager.scheduler.sidecars import describe_group, joint_requirements, unplaced_sidecars
from manager.scheduler.spread import Penalties, labels_of, spread, spread_by_labels, spread_over_zones, stay
from manager.state.store import Event, EventKind, Transaction, View

MAX_TASKS = 200
"""The maximum number of tasks that one step changes or checks."""
MAX_READ = 1_000
"""The maximum number of tasks that one step reads."""
SUSPECT_RETRY = SECOND
"""The time between two checks of disconnected nodes. No event reports that a node has reconnected."""
_FAILED = (TaskState.FAILED, TaskState.REJECTED)
_UNDER_PRESSURE = 1
_FULL = 2
"""The plan of a release has found no memory there."""
_FAULTY = 4
"""A higher penalty, so that a retry goes to another node even if all others are under pressure."""
_IMPAIRED = 8
"""More than all others together, because a task there may neither start nor fail."""
_NEVER_PLACED = "stopped before it had a node"


class _Wait(NamedTuple):
    """Why a task gets no node."""

    reason: str
    code: str = ""
    """A StatusCode, if one applies."""
    lacks_node: bool = False
    """Whether no node suits the task, whatever its data."""


class Scheduler:
    """Implements `manager.state.controller_runner.Controller`.

    `is_suspect` returns whether the connection to a node is broken. Without `storage`, volumes, paths and
    sidecars are ignored.
    """

    def __init__(
        self, is_suspect: Callable[[str], bool], max_tasks: int = MAX_TASKS, storage: Storage | None = None
    ) -> None:
        self._storage = storage
        self._is_suspect = is_suspect
        self._max_tasks = max_tasks
        self._unread: Iterator[str] = iter(())
        self._reset()

    def start(self, tx: Transaction, now: int) -> int | None:
        """Read all nodes. The next steps read the tasks."""
        self._reset(tx)
        self._features.update(special_features(tx))
        for node in tx.nodes():
            self._nodes.put(node)
        self._unread = iter([task.id for task in tx.tasks()])  # a copy, because later steps change the table
        return now

    def step(self, tx: Transaction, events: Sequence[Event], now: int) -> int | None:
        if self._storage is not None:
            self._storage.begin_step()
        if any(map(changes_requirements, events)):
            return self.start(tx, now)  # the requirements of many tasks change
        if any(isinstance(event.object, Team) for event in events):
            return self.start(tx, now)  # so may the constraints of a team's tasks
        for event in events:
            self._observe(event, tx, now)
        if self._read_tasks(tx):
            return now
        for info in tuple(self._nodes.suspects):
            self._nodes.update_suspect(info)
        self._queue.wake_due(now)
        left = self._max_tasks - self._shut_down_unplaced(tx, now)
        if left <= 0:
            return now
        for item in self._due():
            if isinstance(item, Batch):
                left -= max(1, self._schedule(item, tx, now, left))
            else:
                self._schedule_bound(item, tx, now)
                left -= 1
            if left <= 0:
                return now
        return self._next_wake_up(now)

    def _reset(self, view: View | None = None) -> None:
        self._features: dict[str, tuple[str, ...]] = {}
        """Maps network ids to the features that the network needs besides `overlay`."""
        cache = RequirementsCache(self._features, view)
        self._nodes = Nodes(cache, self._is_suspect)
        self._queue = Queue(cache, self._nodes.has_task)
        self._bound = BoundTasks(self._nodes.has_task)
        self._failures = Failures()
        self._unwanted: set[str] = set()

    def _read_tasks(self, tx: Transaction) -> bool:
        """Read more of the tasks that existed at the start. Return False if none were left."""
        part = list(islice(self._unread, MAX_READ))
        for task_id in part:
            task = tx.task(task_id)
            if task is None:
                continue
            self._add_task(tx, task)
            if task.status.state in _FAILED:
                self._note_failure(task, task.meta.updated_at)
        return bool(part)

    def _observe(self, event: Event, tx: Transaction, now: int) -> None:
        item, old = event.object, event.old
        deleted = event.kind is EventKind.DELETE
        if isinstance(item, Node):
            if self._bound.waiting and node_changed(event):
                self._bound.wake()  # a task may have waited for this node's return
            if deleted:
                self._nodes.drop(item.id)
                return
            is_new = self._nodes.get(item.id) is None
            self._nodes.put(item)
            if is_new:
                for task in tx.tasks_of_node(item.id):
                    self._nodes.observe(task)
        elif isinstance(item, Task):
            if deleted or item.desired_state >= TaskState.SHUTDOWN:
                self._nodes.free_kept_room(item)
            if deleted:
                self._nodes.forget(item)
                self._queue.discard(item)
                return
            before = old if isinstance(old, Task) else None
            if before is not None and before.node_id != item.node_id:
                self._queue.discard(before)
            self._add_task(tx, item)
            if item.status.state in _FAILED and before is not None and before.status.state not in _FAILED:
                self._note_failure(item, now)
        elif isinstance(item, Service) and deleted:
            self._failures.forget(item.id)
        elif isinstance(item, Volume | HostPath | Service | Cluster):
            self._bound.wake()
        elif isinstance(item, Network) and not deleted and (features := features_of(item.spec)):
            self._features[item.id] = features

    def _add_task(self, view: View, task: Task) -> None:
        if task.main is not None and task.status.state <= TaskState.PENDING:
            self._bound.due.add(task.main.id)  # the main task may wait for this sidecar
        if task.status.state > TaskState.PENDING:
            self._queue.discard(task)
            self._nodes.observe(task)
        elif task.desired_state >= TaskState.SHUTDOWN:
            self._queue.discard(task)
            if task.desired_state is TaskState.SHUTDOWN:
                self._unwanted.add(task.id)
        elif task.status.state is TaskState.PENDING:
            container = task.spec.container
            is_special = container.mounts or container.run_options or _is_placed_alone(view, task)
            has_unnamed = may_have_volumes(view, task) or node_with_cache(view, task)
            if self._storage is not None and (is_special or has_unnamed or tasks_beside(view, task)):
                self._bound.due.add(task.id)
            else:
                self._queue.add(task)

    def _note_failure(self, task: Task, time: int) -> None:
        if task.slot:  # the scheduler does not choose the nodes of global services
            self._failures.note(task.service_id, task.spec_version, task.node_id, time, may_be_node_fault(task))

    def _shut_down_unplaced(self, tx: Transaction, now: int) -> int:
        """Mark unwanted tasks without a node as SHUTDOWN, because no agent does this. Return their number."""
        closed = 0
        while self._unwanted and closed < self._max_tasks:
            task = tx.task(self._unwanted.pop())
            if task is not None and task.status.state <= TaskState.PENDING:
                tx.change(task, status=TaskStatus(now, TaskState.SHUTDOWN, _NEVER_PLACED, code=StatusCode.NEVER_PLACED))
                closed += 1
        return closed

    def _due(self) -> Iterator[Batch | str]:
        """Yield what is due, then what waits and may fit on a changed node: batches, and ids of tasks with mounts.

        Tasks with mounts come first, because other tasks could take the room on their only node.
        """
        while True:
            if self._bound.waiting:
                self._wake()
            while self._bound.due:
                yield self._bound.due.pop()
            yield from self._queue.due()
            if not self._wake() and not self._bound.due:
                return

    def _wake(self) -> bool:
        """Let waiting tasks try the nodes that have changed. Return whether any has."""
        changes = self._nodes.drain_changes()
        if changes:
            self._queue.wake(changes)
            self._bound.wake()
        return bool(changes)

    def _next_wake_up(self, now: int) -> int | None:
        """Return the time (ns) of the next step that is necessary even without an event."""
        has_waiting = self._queue.has_waiting or self._bound.waiting
        times = [now + SUSPECT_RETRY] if self._nodes.suspects and has_waiting else []
        return min([*times, *self._queue.wake_times()], default=None)

    def _schedule(self, batch: Batch, tx: Transaction, now: int, limit: int) -> int:
        """Assign up to `limit` tasks, or store why they have no node. Return the number of processed tasks."""
        wanted = 1 if batch.is_first else min(limit, len(batch))
        penalties = self._penalties(batch, tx, now)
        pool = self._pool(batch, penalties, tx, wanted)
        places = self._places(batch, pool, penalties, tx, wanted)
        placed = 0
        for task in self._tasks(batch, batch.first(wanted), tx):
            info = next(places, None)
            if info is None:
                return placed + self._store_reason(batch, pool.explain(), tx, now, limit - placed)
            self._nodes.place(_assign(tx, task, info, batch.requirements, now), info, batch.requirements)
            batch.discard(task.id)
            placed += 1
        if not batch:
            self._queue.suspend(batch)
        elif placed:
            self._queue.node_found(batch)
        return placed

    def _schedule_bound(self, task_id: str, tx: Transaction, now: int) -> None:
        """Assign a task with data, sidecars or a predecessor, or store why it waits. Pass others on to the queue."""
        task = tx.task(task_id)
        storage = self._storage
        self._bound.waiting.pop(task_id, None)
        if task is None or storage is None or not _waits(task):
            return
        if task.main is not None and not _has_node(tx.task(task.main.id)):
            return  # it gets its node together with the main task
        members = [task, *unplaced_sidecars(tx, task)]
        if len(members) == 1 and not _is_placed_alone(tx, task) and not storage.concerns(tx, task):
            self._nodes.free_kept_room(task)
            self._queue.add(task)
            return
        self._queue.discard(task)
        for member in members:
            if not _waits(member):
                reason = f"waits for its sidecar {member.service_name}: {member.status.err}"
                _store_wait(tx, task, _Wait(reason if member.status.err else ""), now)
                return
        self._schedule_group(members, storage, tx, now)

    def _schedule_group(self, members: Sequence[Task], storage: Storage, tx: Transaction, now: int) -> None:
        """Assign the members, which are a task followed by its sidecars, to one node, or store why they wait."""
        task = members[0]
        batches = [self._queue.batch_for(member) for member in members]
        requirements = [each.requirements for each in batches]
        batch = batches[0]
        batch.requirements = joint_requirements(requirements)._replace(member_nodes=taken_nodes(tx, task))
        node_of_main = task.node_id if task.main is not None else ""
        destination = storage.locate(tx, members, node_of_main, now)
        if destination.among is not None:
            batch.requirements = batch.requirements._replace(path_nodes=destination.among)
        if task.main is None:
            self._nodes.keep_room(task, destination.next_node_id, batch.requirements)
        replaced = _replaced_group(tx, task)
        is_pending = destination.is_pending
        if task.main is not None:
            found = self._beside_main(destination, batch, replaced, tx)
        else:
            full = set(full_nodes(tx, self._nodes, task))
            found = self._node_for(storage, destination, batch, replaced, full, tx, now)
            if found in full and may_await_memory(tx, task):
                found, is_pending = _Wait("waits for the memory of an old task"), True
        if isinstance(found, NodeInfo):
            for member, wanted in zip(members, requirements, strict=True):
                claims = storage.claim(tx, member, found.node, now) if member in destination.claimants else ()
                assigned = _assign(tx, member, _after_stop(found, replaced), wanted, now, claims)
                self._nodes.place(assigned, found, wanted)
                if claims and self._bound.waiting:
                    self._bound.wake()  # waiting tasks may share a volume that has a new home
            return
        self._bound.waiting[task.id] = task.service_id
        if len(members) > 1 and found.lacks_node:
            found = _Wait(f"{found.reason}; {describe_group(members, batch.requirements)}")
        for member in members:
            _store_wait(tx, member, found, now, is_pending)

    def _beside_main(
        self, destination: Destination, batch: Batch, replaced: Sequence[Task], tx: Transaction
    ) -> NodeInfo | _Wait:
        """Return the node for a sidecar whose main task has one, or the reason why the sidecar waits.

        The node may be paused: the main task stays there, and may need the sidecar.
        """
        info = self._nodes.get(destination.node_id)
        if info is None:
            return _Wait(destination.reason or NO_SUITABLE_NODE, destination.code, lacks_node=not destination.reason)
        self._refresh(info, tx)
        filters = [item for item in filters_for(batch.requirements) if item is not READY]
        objection = objection_of(_after_stop(info, replaced), batch.requirements, filters)
        return info if objection is None else _Wait(explain({objection: 1}), lacks_node=True)

    def _node_for(
        self,
        storage: Storage,
        destination: Destination,
        batch: Batch,
        replaced: Sequence[Task],
        full: Collection[NodeInfo],
        tx: Transaction,
        now: int,
    ) -> NodeInfo | _Wait:
        """Return the node for a task that may take the room of the `replaced` ones, or the reason why it waits."""
        if destination.reason:
            return _Wait(destination.reason, destination.code)
        if (home := self._nodes.get(destination.node_id)) is not None:
            self._refresh(home, tx)
            filters = [item for item in filters_for(batch.requirements) if item is not READY or home.suspect]
            objection = objection_of(_after_stop(home, replaced), batch.requirements, filters)
            if objection is None:
                return home
            # A broken connection and tasks that are stopping are no reason to leave the data behind.
            is_stopping = any(not claim.counts for claim in home.claims.values())
            if not destination.may_leave or home.suspect or (objection.follows_load and is_stopping):
                advice = "; ".join(map(str, objection.advise(batch.requirements, _after_stop(home, replaced))))
                return _Wait(storage.explain(tx, destination, home.node, advice), StatusCode.WAITS_FOR_DATA)
        penalties = self._penalties(batch, tx, now, full)
        own = self._room_of(replaced, batch, tx)
        if own is not None and own not in penalties and labels_of(replaced[0].spec.placement) == batch.preferences:
            return own
        pool = self._pool(batch, penalties, tx, 1)
        return next(self._places(batch, pool, penalties, tx, 1), None) or own or _Wait(pool.explain(), lacks_node=True)

    def _room_of(self, replaced: Sequence[Task], batch: Batch, tx: Transaction) -> NodeInfo | None:
        """Return the node of the `replaced` tasks, if it can take a task of the batch in their place."""
        info = self._nodes.get(replaced[0].node_id) if replaced else None
        if info is None:
            return None
        self._refresh(info, tx)
        objection = objection_of(_after_stop(info, replaced), batch.requirements, filters_for(batch.requirements))
        return info if objection is None else None

    def _pool(self, batch: Batch, penalties: Penalties, tx: Transaction, wanted: int) -> Pool:
        """Return a pool that contains the best nodes for `wanted` tasks, or else all suitable nodes."""
        if not batch.node_id:
            if not batch.preferences and not self._nodes.with_zone:
                found = self._nodes.lightest(batch.requirements, batch.group, wanted, penalties)
                for info in found:
                    self._refresh(info, tx)
                small = Pool(batch.requirements, (info for info in found if self._nodes.get(info.id) is info))
                if len(small) == wanted:
                    return small
            return self._nodes.pool(batch.requirements)
        known = self._nodes.get(batch.node_id)
        if known is not None:
            self._refresh(known, tx)
        still = self._nodes.get(batch.node_id)
        return Pool(batch.requirements, [still] if still else [])

    def _places(
        self, batch: Batch, pool: Pool, penalties: Penalties, tx: Transaction, wanted: int
    ) -> Iterator[NodeInfo]:
        """Yield a node for each task, until no node in `pool` can take another task."""
        copies = partial(self._nodes.copies, batch.group)

        def can_take(info: NodeInfo) -> bool:
            self._refresh(info, tx)
            return pool.admits(info)

        if batch.node_id:
            candidates = stay(pool)
        elif batch.preferences:
            candidates = spread_by_labels(pool, self._nodes, copies, penalties, batch.preferences, can_take)
        elif self._nodes.with_zone:
            candidates = spread_over_zones(pool, self._nodes, copies, penalties, can_take)
        else:
            candidates = spread(pool, copies, penalties, wanted)
        for info in candidates:
            if can_take(info):
                yield info

    def _penalties(self, batch: Batch, view: View, now: int, full: Collection[NodeInfo] = ()) -> Penalties:
        """Return the nodes that are `full`, under pressure or impaired, or where the batch's tasks have just failed."""
        penalties = dict.fromkeys(self._nodes.under_pressure, _UNDER_PRESSURE)
        for node in full:
            penalties[node] = penalties.get(node, 0) + _FULL
        for node_id in self._failures.faulty_nodes(batch.service_id, batch.spec_version, now):
            if (info := self._nodes.get(node_id)) is not None:
                penalties[info] = penalties.get(info, 0) + _FAULTY
        # If all links are bad, no node is better, and replicas should still be spread.
        has_sound_node = any(is_usable(info.node) and info not in self._nodes.impaired for info in self._nodes)
        for info in self._nodes.impaired:
            if hang_of(info.node) or (has_sound_node and is_avoided(view, info.node, view.service(batch.service_id))):
                penalties[info] = penalties.get(info, 0) + _IMPAIRED
        return penalties

    def _refresh(self, info: NodeInfo, tx: Transaction) -> None:
        """Update the node in the index.

        Events report neither broken connections nor this transaction's changes, so the index may be outdated.
        """
        node = tx.node(info.id)
        if node is None:
            self._nodes.drop(info.id)
            return
        if node is not info.node:
            self._nodes.put(node)
        self._nodes.update_suspect(info)

    def _store_reason(self, batch: Batch, reason: str, tx: Transaction, now: int, limit: int) -> int:
        """Store the reason on up to `limit` tasks that do not have it yet."""
        self._queue.no_node_found(batch, reason)
        later = batch.set_reason(reason, now)
        unexplained = batch.take_unexplained(limit)
        for task in self._tasks(batch, unexplained, tx):
            if task.status.err != reason:
                tx.change(task, status=replace(task.status, timestamp=now, err=reason, code=""))
        if batch.all_explained:
            self._queue.suspend(batch, later)
        return len(unexplained)

    def _tasks(self, batch: Batch, task_ids: Sequence[str], tx: Transaction) -> Iterator[Task]:
        """Yield the tasks that still wait for a node, and remove all other tasks from the batch."""
        for task_id in task_ids:
            task = tx.task(task_id)
            if task is None or key_of(task) != batch.key or not _waits(task):
                batch.discard(task_id)
            elif self._has_bound_data(tx, task):
                batch.discard(task_id)  # one of its volumes or paths got a home while it waited
                self._bound.due.add(task_id)
            else:
                yield task

    def _has_bound_data(self, view: View, task: Task) -> bool:
        has_mounts = bool(task.spec.container.mounts) or may_have_volumes(view, task)
        return has_mounts and self._storage is not None and self._storage.concerns(view, task)


def _is_placed_alone(view: View, task: Task) -> bool:
    """Return whether the task's node depends on single other tasks, so that it cannot be part of a batch."""
    return task.main is not None or bool(task.replaces or task_limits_of(view, task))


def _replaced_group(view: View, task: Task) -> list[Task]:
    """Return the task whose stop this one awaits, the others of its slot that are stopping, and their sidecars."""
    replaced = view.task(task.replaces)
    if replaced is None:
        return []
    stopping = (other for other in neighbours(view, task) if other.id != replaced.id and not is_wanted(other))
    return [member for main in (replaced, *stopping) for member in (main, *tasks_beside(view, main))]


def _after_stop(info: NodeInfo, replaced: Sequence[Task]) -> NodeInfo:
    task_ids = {task.id for task in replaced if task.id in info.claims}
    return info.without(task_ids) if task_ids else info


def _waits(task: Task) -> bool:
    return task.status.state is TaskState.PENDING and task.desired_state < TaskState.SHUTDOWN


def _has_node(task: Task | None) -> bool:
    return task is not None and TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING


def _store_wait(tx: Transaction, task: Task, wait: _Wait, now: int, is_pending: bool = False) -> None:
    """Store why the task waits. `is_pending` is true if the wait is a normal step of a start."""
    if is_pending:
        status = replace(task.status, message=wait.reason, err="", code="")
    else:
        status = replace(task.status, err=wait.reason, code=wait.code)
    if status != task.status:
        tx.change(task, status=replace(status, timestamp=now))


def _assign(
    tx: Transaction, task: Task, info: NodeInfo, wanted: Requirements, now: int, claims: tuple[VolumeClaim, ...] = ()
) -> Task:
    message = "scheduler assigned task to node"
    if task.node_id:
        message = "scheduler confirmed task can run on preassigned node"
    return tx.change(
        task,
        node_id=info.id,
        status=TaskStatus(now, TaskState.ASSIGNED, message),
        generic=info.assign_generic_resources(wanted.generic) if wanted.generic else (),
        volumes=claims,
    )
