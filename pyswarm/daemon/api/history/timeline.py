"""Describes what happened to a service, in order: its changes, its tasks, their nodes, volumes and folders."""

from collections.abc import Iterator, Mapping, Sequence
from heapq import merge
from typing import NamedTuple

from core.clock import SECOND
from core.model import (
    Availability,
    Certificate,
    DataLeft,
    HostPath,
    MountType,
    Node,
    NodeState,
    Service,
    Task,
    TaskState,
    Volume,
)
from core.model.certificates import OWN
from core.settings import kills
from core.settings.service import settings_of
from core.settings.stops import StopReason, stop_text
from manager.routing.certificates.keeper import names_needed_by
from manager.routing.certificates.pem import show_time
from manager.rules.clients import is_canary_task
from manager.rules.tasks import is_wanted, satisfies
from manager.state.store import Event, EventKind
from manager.state.store.kinds import paths_in
from manager.stops.gate import reason_to_vacate
from manager.streams.watch import NEVER, Changes
from pyswarm.daemon.api.history.entries import ENDS, STARTED, STOPPED, Entry, Occurrence, Place, grouped
from pyswarm.daemon.api.history.service_changes import Step, created, removed, steps
from pyswarm.daemon.api.history.volume_changes import failed_runs, folder_steps, left_step, stop_reason, volume_steps
from pyswarm.daemon.api.history.workload_changes import new_records, record_step, records_of, time_of

_AFTER_LOSS = (StopReason.NODE_DOWN, StopReason.DRAIN, StopReason.VOLUME_CHANGED)
"""On a node that is down, these stops only end the wait for it."""
_FOR_VOLUMES = (StopReason.VOLUME_MOVE, StopReason.VOLUME_RESTORE, StopReason.BACKUP)
_KILLED = "killed"
_REPLACED_WITHIN = 5 * SECOND
"""If a task with volumes is not stopped within this time (ns) after its node went down, it waits for the node."""


class Stored(NamedTuple):
    """The present state of the cluster."""

    service: Service | None
    """None if the service was removed."""
    tasks: Sequence[Task]
    nodes: Sequence[Node]
    volumes: Sequence[Volume]
    paths: Sequence[HostPath]
    network_names: Mapping[str, str]
    """Maps the networks' ids to their names."""


def history(service_id: str, changes: Sequence[Changes], stored: Stored, since: int) -> list[Entry]:
    """Return what happened since the time `since` (ns).

    `changes` are the latest changes of the service, its tasks, and all nodes, volumes, paths and certificates. For
    tasks, volumes and runs that are not in `changes`, use the times in `stored`.
    """
    past = _Past(service_id, changes, stored)
    for at, task, step in sorted(_of_stored(changes, stored, since), key=lambda item: item[0]):
        past.add(at, step, task)
    for entry in changes:
        # A change of a volume or path is the cause of the other changes in its entry.
        for event in sorted(entry.events, key=lambda event: not isinstance(event.object, Volume | HostPath)):
            past.take(entry.at, event)
    records = _stored_records(changes, stored.service, since)
    return grouped(list(merge(past.occurrences, records, key=lambda item: item.at)))


class _Past:
    """Collects occurrences while it replays the changes from the oldest to the newest."""

    def __init__(self, service_id: str, changes: Sequence[Changes], stored: Stored) -> None:
        self.occurrences: list[Occurrence] = []
        self._service_id = service_id
        self._names = stored.network_names
        self._service = stored.service
        self._nodes = {node.id: node for node in stored.nodes}
        self._hosts = {node.id: _host_of(node) for node in stored.nodes}
        self._used = {task.node_id for task in stored.tasks}
        """Ids of the nodes that had a task of the service."""
        self._claimants = {task.id: task for task in stored.tasks if _may_have_data(task)}
        """The tasks with bound volumes or with paths."""
        self._paths = {path.id: path for path in stored.paths}
        self._claimed = {claim.name for task in stored.tasks for claim in task.volumes}
        """The names of the volumes that a task of the service has used."""
        self._volumes: dict[str, Volume] = {}
        """The volumes that have changed, by name."""
        self._needs: tuple[Service | None, set[str]] = (None, set())
        self._stopped_at = _stop_times(changes)
        changed = (event.object for entry in changes for event in entry.events)
        self._replaced = {item.replaces for item in changed if isinstance(item, Task)}
        """The ids of the tasks that stop before their successors start."""
        for event in reversed([event for entry in changes for event in entry.events]):
            self._undo(event)

    def _undo(self, event: Event) -> None:
        """Return to the state before `event`."""
        match event.object:
            case Node() as node:
                self._hosts.setdefault(node.id, _host_of(node))
                if isinstance(event.old, Node):
                    self._nodes[node.id] = event.old
                else:
                    self._nodes.pop(node.id, None)
            case HostPath() as path:
                self._put_path(path.id, event.old)
            case Service():
                self._service = event.old if isinstance(event.old, Service) else None
            case Task() as task:
                self._used.add(task.node_id)
                self._claimed.update(claim.name for claim in task.volumes)
                self._put_task(task.id, event.old if isinstance(event.old, Task) else None)

    def _put_path(self, path_id: str, path: object) -> None:
        if isinstance(path, HostPath):
            self._paths[path_id] = path
        else:
            self._paths.pop(path_id, None)

    def _put_task(self, task_id: str, task: Task | None) -> None:
        if task is not None and _may_have_data(task):
            self._claimants[task_id] = task
        else:
            self._claimants.pop(task_id, None)

    def take(self, at: int, event: Event) -> None:
        """Add the steps of `event`, and go on to the state after it."""
        match event.object:
            case Node() as node:
                self._take_node(at, event, node)
            case Service() as service if service.id == self._service_id:
                self._take_service(at, event, service)
            case Task() as task:
                self._take_task(at, event, task)
            case HostPath() as path:
                self._take_path(at, event, path)
            case Certificate() as certificate if certificate.spec.name in self._certificates():
                self._take_certificate(at, event, certificate)
            case Volume() as volume if self._uses(volume.spec.name):
                self._take_volume(at, event, volume)

    def _take_node(self, at: int, event: Event, node: Node) -> None:
        if node.id in self._used:
            for step in _node_steps(event, node):
                self.add(at, step)
        if isinstance(event.old, Node) and _goes_down(event.old, node):
            self._add_waiting(at, node)
        if event.kind is EventKind.DELETE:
            self._nodes.pop(node.id, None)
        else:
            self._nodes[node.id] = node

    def _take_service(self, at: int, event: Event, service: Service) -> None:
        for step in self._service_steps(event, service):
            self.add(at, step)
        self._service = None if event.kind is EventKind.DELETE else service

    def _take_task(self, at: int, event: Event, task: Task) -> None:
        if event.kind is EventKind.DELETE:
            self._put_task(task.id, None)
            return
        old = event.old if isinstance(event.old, Task) else Task()
        for step in self._task_steps(old, task):
            self.add(at, step, task)
        self._put_task(task.id, task)

    def _take_path(self, at: int, event: Event, path: HostPath) -> None:
        if event.kind is EventKind.DELETE:
            self._put_path(path.id, None)
            return
        if self._service is not None and path.spec.name in paths_in(self._service.spec.task):
            for step in folder_steps(self._paths.get(path.id), path):
                self.add(at, step)
        self._put_path(path.id, path)

    def _take_certificate(self, at: int, event: Event, certificate: Certificate) -> None:
        old = event.old if isinstance(event.old, Certificate) else None
        for step in certificate_steps(old, certificate):
            self.add(at, step)

    def _take_volume(self, at: int, event: Event, volume: Volume) -> None:
        name = volume.spec.name
        old = event.old if isinstance(event.old, Volume) else None
        new = None if event.kind is EventKind.DELETE else volume
        for step in volume_steps(old, new, self._hosts):
            self.add(at, step)
        for step in failed_runs(old or volume, volume):
            self.occurrences.append(Occurrence(at, step, Place("", name, name)))
        self._volumes[name] = volume

    def _certificates(self) -> set[str]:
        """Return the names of the certificates that the service's routes need at this point."""
        if self._needs[0] is not self._service:
            self._needs = self._service, names_needed_by(self._service) if self._service else set()
        return self._needs[1]

    def _uses(self, name: str) -> bool:
        """Return whether the service exists and uses the volume `name`."""
        if self._service is None:
            return False
        mounts = self._service.spec.task.container.mounts
        return name in self._claimed or any(item.type is MountType.VOLUME and item.source == name for item in mounts)

    def _add_waiting(self, at: int, node: Node) -> None:
        """Add the tasks that stay with their volumes or folders on a node that has gone down."""
        folders = {path.spec.name for path in self._paths.values() if path.is_home and path.node_id == node.id}
        for task in self._claimants.values():
            is_replaced = self._stopped_at.get(task.id, NEVER) <= at + _REPLACED_WITHIN
            names = ", ".join([*(claim.name for claim in task.volumes), *sorted(folders & set(paths_in(task.spec)))])
            if names and task.node_id == node.id and is_wanted(task) and not is_replaced:
                self.add(at, Step("waiting", f"the node is down, and has the data of {names}"), task)

    def add(self, at: int, step: Step, task: Task | None = None) -> None:
        self.occurrences.append(Occurrence(at, step, None if task is None else self._place(task)))

    def _place(self, task: Task) -> Place:
        name = f"{task.service_name}.{task.shown_slot}" if task.slot else task.service_name
        shown = f"{name} on {self._hosts.get(task.node_id, task.node_id)}" if task.node_id else name
        return Place(task.id, name if task.slot else shown, shown)

    def _service_steps(self, event: Event, service: Service) -> Iterator[Step]:
        if event.kind is EventKind.DELETE:
            yield removed(service)
        elif isinstance(event.old, Service):
            yield from steps(event.old, service, self._names)
            yield from (record_step(service, record) for record in new_records(event.old, service))
        else:
            yield created(service)

    def _task_steps(self, old: Task, new: Task) -> Iterator[Step]:
        before, now = old.status, new.status
        if now.state is TaskState.PENDING and now.err and now.err != before.err:
            yield Step("waiting", now.err)
        if now.state is TaskState.RUNNING and before.state < TaskState.RUNNING:
            yield Step(STARTED)
        elif now.state is TaskState.RUNNING and now.err != before.err and settings_of(new.spec).quorum:
            yield Step("unhealthy" if now.err else "healthy", now.err)
        if now.state in ENDS and before.state not in ENDS:
            yield from _end(new)
        elif is_wanted(old) and not is_wanted(new) and before.state <= TaskState.RUNNING and self._service is not None:
            reason = self._stop_reason(self._service, new)
            yield Step(STOPPED, f"a successor that had not started: {reason}" if new.replaces else reason)
        elif new.is_leaving and not old.is_leaving:
            end = "is prepared" if new.id in self._replaced else "does"
            yield Step("leaving", f"it runs on until its replacement {end}")
        elif old.is_leaving and not new.is_leaving:
            yield Step("staying")
        if now.killed_after and not before.killed_after:
            yield Step(_KILLED, kills.report(new))

    def _stop_reason(self, service: Service, task: Task) -> str:
        """Return why the managers have stopped a task that had not ended."""
        node = self._nodes.get(task.node_id)
        reason = task.stop_reason or (reason_to_vacate(node) if task.node_id else None)
        if reason in _AFTER_LOSS and node is not None and node.status.state is NodeState.DOWN:
            is_drained = node.spec.availability is Availability.DRAIN
            return "the node is down and drained" if is_drained else stop_text(StopReason.NODE_DOWN)
        if task.stop_reason in ("", *_FOR_VOLUMES):
            for claim in task.volumes:
                if claim.name in self._volumes and (text := stop_reason(self._volumes[claim.name])):
                    return text
        return stop_text(reason or _assumed_reason(service, task, node))


def _assumed_reason(service: Service, task: Task, node: Node | None) -> str:
    """Return the likely reason for a stop on a usable node. Tasks stopped before version 0.6.0 store none."""
    if node is not None and task.spec == service.spec.task and not satisfies(node, task.spec):
        return StopReason.CONSTRAINT
    if task.scheduled_at:
        return StopReason.RUN_ENDED
    if task.is_on_trial:
        return StopReason.CANARY_ENDED if is_canary_task(task) else StopReason.UNDONE
    if task.spec_version != service.spec_version and task.spec != service.spec.task:
        return StopReason.UPDATE
    if task.is_leaving:
        return StopReason.REPLACED
    if service.rebalance is not None and not service.rebalance.completed_at:
        return StopReason.REBALANCE
    if task.desired_state is TaskState.REMOVE:
        return StopReason.SCALED_DOWN
    return StopReason.MAIN_STOPPED if task.main is not None else ""


def _may_have_data(task: Task) -> bool:
    return bool(task.volumes or paths_in(task.spec))


def _stop_times(changes: Sequence[Changes]) -> dict[str, int]:
    """Return when the managers stopped each task."""
    return {
        event.object.id: entry.at
        for entry in changes
        for event in entry.events
        if isinstance(event.object, Task) and isinstance(event.old, Task)
        if is_wanted(event.old) and not is_wanted(event.object)
    }


def _of_stored(changes: Sequence[Changes], stored: Stored, since: int) -> Iterator[tuple[int, Task | None, Step]]:
    """Yield the starts and ends of stored tasks, and the starts without data, that are not in `changes`."""
    seen = {event.object.id for entry in changes for event in entry.events}
    claimed = {claim.volume_id for task in stored.tasks for claim in task.volumes}
    known = {left for entry in changes for event in entry.events if (left := _new_left(event)) is not None}
    for volume in stored.volumes:
        if volume.id in claimed and volume.left is not None and volume.left.at >= since and volume.left not in known:
            yield volume.left.at, None, left_step(volume, volume.left)
    for task in stored.tasks:
        if task.id in seen:
            continue
        status = task.status
        if status.started_at >= since:
            yield status.started_at, task, Step(STARTED)
        if status.state in ENDS and status.timestamp >= since:
            yield from ((status.timestamp, task, step) for step in _end(task))
        if status.state is TaskState.SHUTDOWN and task.stop_reason and status.timestamp >= since:
            yield status.timestamp, task, Step(STOPPED, stop_text(task.stop_reason))
        if status.killed_after and status.timestamp >= since:
            yield status.timestamp, task, Step(_KILLED, kills.report(task))


def _stored_records(changes: Sequence[Changes], service: Service | None, since: int) -> Iterator[Occurrence]:
    """Yield the stored runs, dropped times and steps of the autoscaler that are not in `changes`."""
    if service is None or not (records := records_of(service)):
        return
    known = {
        record
        for entry in changes
        for event in entry.events
        if isinstance(event.object, Service) and isinstance(event.old, Service)
        for record in new_records(event.old, event.object)
    }
    for record in records:
        if record not in known and time_of(record) >= since:
            yield Occurrence(time_of(record), record_step(service, record))


def _new_left(event: Event) -> DataLeft | None:
    """Return the record of a start without data, if the event has added one."""
    before = event.old.left if isinstance(event.old, Volume) else None
    return event.object.left if isinstance(event.object, Volume) and event.object.left != before else None


def _end(task: Task) -> Iterator[Step]:
    """Yield the end of a task, unless it has completed in a cron job's run, whose result is an event of its own."""
    status = task.status
    if status.state is not TaskState.COMPLETE:
        yield Step(ENDS[status.state], status.err or status.message)
    elif not task.scheduled_at:
        yield Step(ENDS[status.state], status.err)


def _node_steps(event: Event, node: Node) -> Iterator[Step]:
    host = _host_of(node)
    if event.kind is EventKind.DELETE:
        yield Step("node", f"{host} was removed")
    if not isinstance(event.old, Node) or event.kind is EventKind.DELETE:
        return
    before, now = event.old.status.state, node.status.state
    if _goes_down(event.old, node):
        yield Step("node", ": ".join(filter(None, (f"{host} is down", node.status.message))))
    if before is NodeState.DOWN and now is NodeState.READY:
        yield Step("node", f"{host} is ready again")
    if node.spec.availability is not event.old.spec.availability:
        yield Step("node", f"the availability of {host} is now {node.spec.availability.name.lower()}")
    yield from _machine_steps(event.old, node)


def _machine_steps(old: Node, new: Node) -> Iterator[Step]:
    host = _host_of(new)
    for addr in new.clones:
        if addr not in old.clones:
            yield Step("node", f"a clone of {host} is refused at {addr}")
    if old.machine_id and new.machine_id and old.machine_id != new.machine_id:
        yield Step("node", f"{host} continues on another machine, at {new.status.addr}")


def _goes_down(old: Node, new: Node) -> bool:
    return new.status.state is NodeState.DOWN and old.status.state is not NodeState.DOWN


def _host_of(node: Node) -> str:
    return node.description.hostname if node.description is not None else node.id


def certificate_steps(old: Certificate | None, new: Certificate) -> Iterator[Step]:
    """Yield a step for a new chain, or for a failure with a new cause."""
    old, name = old or Certificate(), new.spec.name
    if new.chain != old.chain:
        first, later = ("read", "replaced") if new.spec.issuer == OWN else ("issued", "renewed")
        yield Step("certificate", f"{name} was {later if old.chain else first}, valid until {show_time(new.not_after)}")
    elif new.error not in ("", old.error):
        yield Step("certificate failed", f"{name}: {new.error}")
