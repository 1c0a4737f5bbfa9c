"""The rules for the state of the cluster: `check` for any time, `check_settled` for a cluster that has settled.

A slot is the number of a replica or, in a global service, the ID of a node. A task has the same slot as the task that
it replaces.
"""

from collections import defaultdict
from itertools import combinations

from core.clock import SECOND
from core.model import (
    Availability,
    NodeState,
    PublishMode,
    Release,
    RestartCondition,
    Service,
    ServiceMode,
    Task,
    TaskState,
    UpdateOrder,
    UpdateState,
    Volume,
)
from core.model.secrets_and_configs import key_of, references_of
from core.settings.routes import is_router
from core.settings.volumes import without_volume_settings
from manager.rules.waits import is_migration
from manager.state.store import Commit, EventKind, Slot, slot_of
from tests.support.cluster_sim import images
from tests.support.cluster_sim.log_rules import holds_slot, is_live, is_rebalanced
from tests.support.cluster_sim.updates import config_of, is_good, is_usable
from tests.support.cluster_sim.users import is_small
from tests.support.cluster_sim.volume_rules import policies_of, waits_for_move
from tests.support.cluster_sim.world import World


class StateRules:
    """Checks the state of a simulated cluster."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._cluster = world.cluster
        self._starts_first: set[str] = set()
        """Ids of tasks that start before the old task of their slot stops."""
        self._moved: set[str] = set()
        """Ids of tasks that a rebalance created. The old task of their slot may still run."""
        self._limits: dict[str, int] = {}
        """Maps service ids to the highest history limit that the service has had.

        The history limit is the maximum number of task objects in a slot.
        """
        self._counted: set[str] = set()
        """Ids of services that have had `max_attempts`. Managers keep the ended tasks of such a service, to count its
        restarts."""
        self._causes: set[str] = set()
        """Ids of tasks that have made a release fail. Managers keep such a task beyond the limit, for its log."""
        self._cluster.follower.watch(self._record_order)
        self._cluster.follower.watch(self._record_causes)

    def _record_causes(self, commit: Commit) -> None:
        for event in commit.events:
            if isinstance(event.object, Release) and event.object.cause is not None:
                self._causes.add(event.object.cause.task_id)

    def _record_order(self, commit: Commit) -> None:
        for event in commit.events:
            task = event.object
            service = self._cluster.store.service(task.service_id) if isinstance(task, Task) else None
            if service is None or event.kind is not EventKind.CREATE:
                continue
            if is_rebalanced(service):
                self._moved.add(event.object.id)
            order = (
                service.rebalance.order if is_rebalanced(service) and service.rebalance else config_of(service).order
            )
            if order is UpdateOrder.START_FIRST or config_of(service).order is UpdateOrder.START_FIRST:
                self._starts_first.add(event.object.id)

    def check(self) -> None:
        self.managers_agree()
        self.tasks_have_services()
        self.tasks_are_on_suitable_nodes()
        self.slots_are_unique()
        self.ports_are_unique()
        self.references_are_valid()
        self.history_is_bounded()
        self.copies_do_not_overlap()
        self._world.network_rules.check()

    def managers_agree(self) -> None:
        one, other = self._cluster.store, self._cluster.follower
        for kind in ("nodes", "services", "tasks", "secrets", "configs", "networks"):
            left = {item.id: item for item in getattr(one, kind)()}
            right = {item.id: item for item in getattr(other, kind)()}
            assert left == right, f"the managers' {kind} differ"
        assert one.all(Volume) == other.all(Volume), "the managers' volumes differ"

    def tasks_have_services(self) -> None:
        for task in self._cluster.store.tasks():
            if self._cluster.store.service(task.service_id) is None:
                assert task.desired_state is TaskState.REMOVE, f"{task.id} has no service"
                assert TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING, f"{task.id} was not deleted"

    def tasks_are_on_suitable_nodes(self) -> None:
        for task in self._cluster.store.tasks():
            if task.node_id and holds_slot(task):
                assert self._may_stay(task) or self._waits(task), f"{task.id} is on a node that it must leave"

    def _may_stay(self, task: Task) -> bool:
        """A pinned task stays on a node that is down. A task stays on a drained node until its volumes have moved."""
        store = self._cluster.store
        node = store.node(task.node_id)
        if node is None or is_good(node):
            return node is not None
        is_up_or_pinned = node.status.state is not NodeState.DOWN or any(
            item.waits for item in policies_of(store, task)
        )
        return is_up_or_pinned and (
            node.spec.availability is not Availability.DRAIN or waits_for_move(store, task, node)
        )

    def _waits(self, task: Task) -> bool:
        """Return whether the task may wait for its node: any task for 20 s, and some for 5 minutes.

        A new leader adds up to 10 s. Jobs and migrations also finish on drained nodes.
        """
        store = self._cluster.store
        node = store.node(task.node_id)
        main = store.task(task.main.id) if task.main is not None else task
        service = main and store.service(main.service_id)
        if node is None or service is None:
            return False
        runs_once = service.spec.mode.is_job or is_migration(store, service)
        if main.is_leaving or node.status.state is not NodeState.DOWN:
            return main.is_leaving or runs_once
        policy = service.spec.task.restart
        is_irreplaceable = runs_once or not task.slot or (policy and policy.condition is RestartCondition.NONE)
        end = node.status.down_since + (300 if is_irreplaceable or is_router(task) else 20) * SECOND
        return self._cluster.now <= max(end, self._cluster.led_since + 10 * SECOND)

    def slots_are_unique(self) -> None:
        """Check that each slot has at most one live task.

        Two live tasks are allowed while a start-first update or a rebalance replaces a task, or if one awaits the
        stop of the other.
        """
        for service in self._cluster.store.services():
            for slot, tasks in self._cluster.store.slots(service.id).items():
                assert sum(holds_slot(task) and task.is_on_trial for task in tasks) <= 1, f"{slot} has several canaries"
                live = [task.id for task in tasks if holds_slot(task) and not task.is_on_trial]
                is_prepared = any(holds_slot(task) and task.replaces in live for task in tasks)
                most = 2 if is_prepared or not (self._starts_first | self._moved).isdisjoint(live) else 1
                assert len(live) <= most, f"slot {slot} of {service.id} has {len(live)} live tasks"

    def ports_are_unique(self) -> None:
        held = [
            port.binding
            for service in self._cluster.store.services()
            if not service.is_passive  # in a rename, it has the ports of the service that gets the clients
            for port in service.endpoint.ports
            if port.publish_mode is PublishMode.INGRESS
        ]
        for one, other in combinations(held, 2):
            addresses = {one.host_ip, other.host_ip}
            is_apart = addresses in ({"127.0.0.1", "::1"}, {"127.0.0.1", "::"})
            assert one[:2] != other[:2] or is_apart, f"two services publish the same port: {one} and {other}"

    def references_are_valid(self) -> None:
        """Check that all secrets and configs of services exist."""
        store = self._cluster.store
        for service in store.services():
            missing = [
                item for item in references_of(service.spec.task.container) if not store.secret_or_config(key_of(item))
            ]
            assert not missing, f"{service.id} refers to deleted secrets or configs: {missing}"

    def history_is_bounded(self) -> None:
        cluster = self._cluster.store.cluster
        assert cluster is not None
        for service in self._cluster.store.services():
            policy = service.spec.task.restart
            attempts = policy.max_attempts if policy else 0
            limit = attempts + 1 if attempts else cluster.spec.task_history_limit
            if attempts:
                self._counted.add(service.id)
            # Managers apply a lowered limit only when another task ends.
            limit = self._limits[service.id] = max(limit, self._limits.get(service.id, 0))
            for slot, stored in self._cluster.store.slots(service.id).items():
                tasks = [task for task in stored if task.id not in self._causes]
                ended = [task for task in tasks if _has_ended(task)]
                # One ended task may be kept until the restart delay is over. With `max_attempts`, only ended tasks
                # count towards the limit, not tasks that are still stopping.
                few = len(tasks) <= limit or len(ended) <= 1 or (service.id in self._counted and len(ended) < limit)
                assert few, f"slot {slot} of {service.id} keeps {len(tasks)} task objects"

    def copies_do_not_overlap(self) -> None:
        """Check that each slot runs only one container.

        Start-first tasks, and tasks whose node was down or removed, are not counted.
        """
        copies: dict[tuple[str, Slot], list[str]] = defaultdict(list)
        for agent in self._world.agents.values():
            for task in agent.running.values():
                if task.id not in agent.lost and task.id not in self._starts_first:
                    copies[task.service_id, slot_of(task)].append(task.id)
        for (service_id, slot), tasks in copies.items():
            assert len(tasks) == 1, f"slot {slot} of {service_id} runs {tasks}"

    # A settled cluster

    def may_stay_incomplete(self, service: Service) -> bool:
        """Return whether the cluster may be unable to run the service as specified."""
        task, status = service.spec.task, service.update_status
        halted = status is not None and status.state in (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
        policy = task.restart
        gives_up = policy is not None and (policy.condition is not RestartCondition.ANY or policy.max_attempts > 0)
        placed = task.placement is not None and (task.placement.max_replicas or task.placement.constraints)
        ports = service.spec.endpoint.ports if service.spec.endpoint else ()
        crowded = any(port.publish_mode is PublishMode.HOST for port in ports)
        reserved = task.resources.reservations if task.resources else None
        scarce = reserved is not None and reserved.generic
        networks = [self._cluster.store.network(reference.network_id) for reference in task.networks]
        crowded = crowded or any(network is not None and is_small(network) for network in networks)
        cannot_run = halted or gives_up or placed or crowded or scarce or task.container.image in images.BAD
        return bool(cannot_run or service.wait_reason)

    def check_settled(self) -> None:
        self._world.network_rules.check_settled()
        self._world.volume_rules.check_settled()
        for service in self._cluster.store.services():
            if service.spec.mode.is_job:
                self._check_job(service)
            elif service.release is None or not service.release.is_one_shot:
                self._check_service(service)
        for node in self._cluster.store.nodes():
            agent = self._world.agents[node.id]
            tasks = {
                task.id: task
                for task in self._cluster.store.tasks_of_node(node.id)
                if task.status.state <= TaskState.RUNNING
            }
            assert agent.running.keys() == tasks.keys(), f"{node.id} runs {set(agent.running)} instead of {set(tasks)}"
            used = {key_of(item)[1] for task in tasks.values() for item in references_of(task.spec.container)}
            assert agent.data == used, f"{node.id} has the secrets and configs {agent.data} instead of {used}"

    def _check_service(self, service: Service) -> None:
        live = [task for task in self._cluster.tasks(service.id) if is_live(task)]
        wanted = service.spec.replicas
        if service.spec.mode is ServiceMode.GLOBAL:
            wanted = len([node for node in self._cluster.store.nodes() if is_usable(node)])
        assert len(live) == wanted, f"{service.id} has {len(live)} live tasks instead of {wanted}"
        for task in live:
            assert task.status.state is TaskState.RUNNING, f"{task.id} is {task.status.state.name}: {task.status.err}"
            is_current = without_volume_settings(task.spec) == without_volume_settings(service.spec.task)
            assert is_current, f"{task.id} was not updated"
        assert not is_rebalanced(service), f"the rebalance of {service.id} has not ended"
        status = service.update_status
        ended = status is None or status.state in (UpdateState.COMPLETED, UpdateState.ROLLBACK_COMPLETED)
        assert ended, f"the update of {service.id} has not ended: {status}"

    def _check_job(self, service: Service) -> None:
        iteration = service.job_status.iteration if service.job_status else 0
        done = [
            task
            for task in self._cluster.tasks(service.id)
            if task.job_iteration == iteration and task.status.state is TaskState.COMPLETE
        ]
        assert all(task.job_iteration == iteration for task in self._cluster.tasks(service.id)), (
            "tasks of an earlier run still exist"
        )
        wanted = service.spec.total_completions
        if service.spec.mode is ServiceMode.GLOBAL_JOB:
            wanted = len([node for node in self._cluster.store.nodes() if is_usable(node)])
        slots = {slot_of(task) for task in done}
        assert len(slots) == wanted, f"{service.id} has {len(slots)} completed slots instead of {wanted}"


def _has_ended(task: Task) -> bool:
    return task.status.state > TaskState.RUNNING and task.desired_state >= TaskState.SHUTDOWN
