"""The rules for the changes in each log entry.

A slot is the number of a replica or, in a global service, the ID of a node. A task and its replacement share a slot.
"""

from collections.abc import Iterable

from core.model import Config, Node, NodeState, Secret, Service, ServiceMode, Task, TaskState, UpdateOrder, UpdateState
from core.model.secrets_and_configs import key_of, references_of
from core.settings.stops import StopReason
from core.settings.volumes import without_volume_settings
from manager.orchestrator.ordered import waits_for_slot
from manager.rules.bindings import exclusive_volumes
from manager.rules.host_ports import needs_ports_of_old_tasks
from manager.state.store import Commit, Event, EventKind, slot_of
from tests.support.cluster_sim.updates import UpdateProgress, config_of, is_good, is_usable
from tests.support.cluster_sim.volume_rules import is_stopped_for_volume, waits_for_move
from tests.support.memory.small_cluster import SmallCluster, Writer

ROLLING = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)
_MANAGER_STATES = (TaskState.REJECTED, TaskState.ORPHANED)
"""The only states that managers may set after a task is assigned. The node's agent reports all other states."""


class LogRules:
    """Checks every log entry after the cluster's follower has applied it."""

    def __init__(self, cluster: SmallCluster) -> None:
        self._cluster = cluster
        self._store = cluster.follower
        self.entries = 0
        self._changed: dict[str, int] = {}
        """The time of each node's last change by a user or an agent. Only such a change allows managers to delete the
        node's unfinished tasks."""
        self._updates: dict[str, UpdateProgress] = {}
        self._store.watch(self._read)

    def _read(self, commit: Commit) -> None:
        self.entries += 1
        for event in commit.events:
            if isinstance(event.object, Node) and self._cluster.writer is not Writer.MANAGERS:
                self._changed[event.object.id] = self._cluster.now
        tasks = [event for event in commit.events if isinstance(event.object, Task)]
        for event in tasks:
            self._check_task(event)
            self._check_writer(event)
        self._check_placement([event.object for event in tasks if _assigns_task(event)])  # type: ignore[misc]
        self._check_start_first(tasks)
        for service_id in {event.object.service_id for event in tasks}:  # type: ignore[union-attr]
            service = self._store.service(service_id)
            if service is not None and service.spec.mode is ServiceMode.REPLICATED_JOB:
                self._check_concurrency(service, tasks)
            if service is not None and is_rebalanced(service):
                self._check_moves(service, tasks)
            if service is not None and not service.spec.mode.is_job:
                progress = self._updates.setdefault(service_id, UpdateProgress())
                progress.read(self._store, service, tasks, self._cluster.now)
        for event in commit.events:
            if isinstance(event.object, Service):
                self._check_completed(event, event.object)
            elif isinstance(event.object, Secret | Config) and event.kind is EventKind.DELETE:
                self._check_deleted_data(event.object)

    def _check_deleted_data(self, item: Secret | Config) -> None:
        if self._cluster.writer is not Writer.MANAGERS:
            return
        for task in self._store.tasks():
            used = map(key_of, references_of(task.spec.container))
            assert not is_live(task) or key_of(item) not in used, f"{item.id} was deleted although {task.id} uses it"

    def _check_concurrency(self, job: Service, events: Iterable[Event]) -> None:
        """Check that at most `max_concurrent` slots of the job have live tasks after a new slot is started."""
        made = [event.object for event in events if event.kind is EventKind.CREATE]
        started = [
            task
            for task in made
            if isinstance(task, Task) and task.service_id == job.id and self._is_first_of_slot(task)
        ]
        busy = {task.slot for task in self._store.tasks_of_service(job.id) if is_live(task)}
        most = job.spec.max_concurrent or 1
        assert not started or len(busy) <= most, f"{len(busy)} slots of {job.id} are in progress; the limit is {most}"

    def _check_moves(self, service: Service, events: Iterable[Event]) -> None:
        moved = [slot for slot, tasks in self._store.slots(service.id).items() if sum(map(holds_slot, tasks)) > 1]
        made = [event.object for event in events if event.kind is EventKind.CREATE]
        started = [task for task in made if isinstance(task, Task) and task.service_id == service.id]
        rolling = service.update_status is not None and service.update_status.state in ROLLING
        if service.rebalance is not None and not rolling and any(task.slot in moved for task in started):
            most = service.rebalance.max_unavailable
            assert len(moved) <= most, f"{len(moved)} tasks of {service.id} are moved at a time; the limit is {most}"

    def _is_first_of_slot(self, task: Task) -> bool:
        """Return whether `task` is the first task of its slot in its job iteration."""
        tasks = self._store.tasks_of_slot(task.service_id, slot_of(task))
        return sum(other.job_iteration == task.job_iteration for other in tasks) == 1

    # Tasks

    def _check_task(self, event: Event) -> None:
        task, old = event.object, event.old
        assert isinstance(task, Task)
        if event.kind is EventKind.DELETE:
            unfit = self._changed.get(task.node_id) == self._cluster.now
            assert unfit or task.status.state > TaskState.RUNNING or task.status.state < TaskState.ASSIGNED, (
                f"{task.id} was deleted while it was {task.status.state.name}"
            )
        if not isinstance(old, Task) or event.kind is EventKind.DELETE:
            return
        assert task.status.state >= old.status.state, (
            f"{task.id} went back from {old.status.state.name} to {task.status.state.name}"
        )
        assert task.desired_state >= old.desired_state, (
            f"{task.id} went back from desired state {old.desired_state.name} to {task.desired_state.name}"
        )
        assert (task.service_id, task.slot, task.spec) == (old.service_id, old.slot, old.spec), (
            f"the service, slot or spec of {task.id} has changed"
        )
        assert not old.node_id or task.node_id == old.node_id, f"{task.id} was moved to another node"

    def _check_writer(self, event: Event) -> None:
        task, old = event.object, event.old
        if not isinstance(task, Task) or not isinstance(old, Task) or event.kind is EventKind.DELETE:
            return
        if self._cluster.writer is Writer.AGENTS:
            assert task.desired_state is old.desired_state, (
                f"an agent set the desired state of {task.id} to {task.desired_state.name}"
            )
        elif task.status.state is not old.status.state and old.status.state >= TaskState.ASSIGNED:
            assert task.status.state in _MANAGER_STATES, (
                f"a manager set the state of {task.id} to {task.status.state.name}"
            )

    # Nodes

    def _check_placement(self, placed: Iterable[Task]) -> None:
        for task in placed:
            node = self._store.node(task.node_id)
            assert node is not None, f"{task.id} was assigned to a node that does not exist"
            # A rollback in the same entry can end the move that allowed the assignment. It then also stops the task.
            is_stopped = bool(task.volumes) and task.desired_state >= TaskState.SHUTDOWN
            is_moving = node.status.state is NodeState.READY and (is_stopped or waits_for_move(self._store, task, node))
            assert is_usable(node) or is_moving, f"{task.id} was assigned to a node that accepts no tasks"
            self._check_resources(node, bool(task.spec.resources))
            placement = task.spec.placement
            for constraint in placement.constraints if placement else ():
                zone = constraint.removeprefix("node.labels.zone==")
                assert node.spec.labels.get("zone") == zone, f"{task.id} is in another zone than {zone}"
            if placement and placement.max_replicas:
                copies = [
                    other
                    for other in self._store.tasks_of_node(node.id)
                    if other.spec == task.spec and other.service_id == task.service_id and is_live(other)
                ]
                assert len(copies) <= placement.max_replicas, f"{node.id} has {len(copies)} copies of {task.service_id}"

    def _check_resources(self, node: Node, reserves: bool) -> None:
        """Check that the node has the CPUs, generic resources and host ports that its tasks reserve.

        CPUs are checked only if the new task `reserves` resources. A node that has lost CPUs may be overcommitted, and
        still accepts tasks that reserve nothing.
        """
        holding = [task for task in self._store.tasks_of_node(node.id) if _holds_resources(task)]
        replaced = {task.replaces for task in holding}  # these stop before their successors start
        holding = [task for task in holding if task.id not in replaced]
        assert node.description is not None
        cpus = sum(
            task.spec.resources.reservations.nano_cpus
            for task in holding
            if task.spec.resources and task.spec.resources.reservations
        )
        assert not reserves or cpus <= node.description.resources.nano_cpus, (
            f"the tasks of {node.id} reserve {cpus} nano-CPUs, which is more than the node has"
        )
        given = [resource for task in holding for resource in task.generic]
        names = [(resource.kind, resource.id) for resource in given if resource.id]
        assert len(names) == len(set(names)), f"a named resource of {node.id} was assigned twice: {names}"
        for resource in node.description.resources.generic:
            units = sum(other.value for other in given if other.kind == resource.kind and not other.id)
            assert resource.id or units <= resource.value, (
                f"{units} units of {resource.kind} were assigned on {node.id}, which has {resource.value}"
            )
        ports = [port for task in holding for port in task.ports if port.publish_mode.name == "HOST"]
        assert len(ports) == len(set(ports)), f"a host port of {node.id} was assigned twice"

    # Updates

    def _check_start_first(self, events: Iterable[Event]) -> None:
        """Check that start-first updates stop a running task only after another task of its slot runs."""
        if self._cluster.writer is not Writer.MANAGERS:
            return
        for event in events:
            task, old = event.object, event.old
            if not isinstance(task, Task) or not isinstance(old, Task) or event.kind is EventKind.DELETE:
                continue
            stopped = old.desired_state < TaskState.SHUTDOWN is task.desired_state
            service = self._store.service(task.service_id)
            if not stopped or task.is_on_trial or task.status.state is not TaskState.RUNNING or service is None:
                continue
            if is_rebalanced(service) and service.rebalance.order is UpdateOrder.STOP_FIRST:
                continue
            if config_of(service).order is UpdateOrder.START_FIRST and self._may_stay(task, service):
                others = self._store.tasks_of_slot(task.service_id, slot_of(task))
                runs = any(is_live(other) and other.status.state is TaskState.RUNNING for other in others)
                is_surplus = task.status.has_pool and self._has_all_new_tasks(service)  # the release scales down
                assert runs or is_surplus, f"{task.id} was stopped before another task of its slot ran"

    def _has_all_new_tasks(self, service: Service) -> bool:
        new = (task for task in self._store.tasks_of_service(service.id) if task.is_on_trial and is_live(task))
        return len({task.slot for task in new if task.status.state is TaskState.RUNNING}) == service.spec.replicas

    def _may_stay(self, task: Task, service: Service) -> bool:
        """Return whether the task can keep running until its replacement runs."""
        node = self._store.node(task.node_id)
        if node is None or not is_good(node):
            return False
        if exclusive_volumes(self._store, service) or is_stopped_for_volume(self._store, task):
            return False
        if needs_ports_of_old_tasks(self._store, service):
            return False
        placement = service.spec.task.placement
        zones = [item.removeprefix("node.labels.zone==") for item in placement.constraints] if placement else []
        is_moved = task.is_leaving or task.stop_reason == StopReason.CONSTRAINT
        is_updated = bool(task.slot) and not is_moved  # a move needs room on another node
        return is_updated or all(node.spec.labels.get("zone") == zone for zone in zones)

    def _check_completed(self, event: Event, service: Service) -> None:
        """Check that all live tasks have the service's spec when an update or rollback is completed."""
        status, old = service.update_status, event.old
        if status is None or status.state not in (UpdateState.COMPLETED, UpdateState.ROLLBACK_COMPLETED):
            return
        before = old.update_status if isinstance(old, Service) else None
        if event.kind is EventKind.DELETE or (before is not None and before.state is status.state):
            return
        for task in self._store.tasks_of_service(service.id):
            if not holds_slot(task) or not (task.slot or is_usable(self._store.node(task.node_id))):
                continue
            held, wanted = (without_volume_settings(spec).container for spec in (task.spec, service.spec.task))
            alike = task.spec_version == service.spec_version or held == wanted
            assert alike, f"{service.id} is {status.state.name}, but {task.id} has another spec"
            if status.state is UpdateState.ROLLBACK_COMPLETED and not (is_rebalanced(service) or waits_for_slot(task)):
                assert task.status.state is TaskState.RUNNING, (
                    f"{service.id} is rolled back, but {task.id} does not run"
                )


def _holds_resources(task: Task) -> bool:
    return TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING


def is_live(task: Task) -> bool:
    return task.desired_state < TaskState.SHUTDOWN and task.status.state <= TaskState.RUNNING


def holds_slot(task: Task) -> bool:
    return is_live(task) and not task.is_leaving and not task.is_standby


def _assigns_task(event: Event) -> bool:
    task, old = event.object, event.old
    if not isinstance(task, Task) or task.status.state is not TaskState.ASSIGNED:
        return False
    return not isinstance(old, Task) or old.status.state < TaskState.ASSIGNED


def is_rebalanced(service: Service) -> bool:
    return service.rebalance is not None and not service.rebalance.completed_at
