"""A leader and a follower in memory, with the real store and controllers.

Tests advance the clock, and report the states of tasks.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from enum import Enum
from itertools import count
from typing import Any
from zlib import crc32

from core.clock import SECOND
from core.model import (
    Cluster,
    ClusterSpec,
    ContainerSpec,
    ContainerStatus,
    Node,
    NodeState,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
    UpdateOrder,
)
from core.model.requests import RequestOutcome, SampledRequest
from core.model.traffic import NO_REPORTS, RouteCounts
from manager.controllers import new_controllers
from manager.dispatcher.nodes import Machine, register, set_state
from manager.dispatcher.reports import record_statuses
from manager.releases.controller import ReleaseSupervisor
from manager.routing.requests.route_logs import RouteLogs
from manager.routing.traffic import ServiceTraffic
from manager.state.controller_runner import ControllerRunner
from manager.state.store import Change, Commit, Event, Store, Transaction, encode_entry
from manager.transactions import services
from manager.workloads.autoscaler.readings import Readings
from tests.support.memory.stage import make_node

MAX_ENTRY = 1 << 20
_REQUEST_IDS = count()


class Writer(Enum):
    USERS = "users"
    MANAGERS = "managers"
    AGENTS = "agents"


class SmallCluster:
    def __init__(self, nodes: int = 0, history: int = 5) -> None:
        self.now = 1_700_000_000 * SECOND
        self.suspects: set[str] = set()
        self.writer = Writer.USERS
        """The author of the log entry that is being applied."""
        self.store, self.follower = Store(), Store()
        self._serial = count(1)
        self._index = count(1)
        self.write(lambda tx: tx.create(Cluster(id="cluster", spec=ClusterSpec(task_history_limit=history))))
        for number in range(nodes):
            self.put_node(make_node(f"node-{number}"))
        self.lead()

    # -- the leader

    def lead(self) -> None:
        """Start a new term with new controllers."""
        self.traffic: dict[str, ServiceTraffic] = defaultdict(ServiceTraffic)
        """The sums of each service's requests, which the routers have reported to this leader."""
        self._route_logs = RouteLogs(self.store)
        self.led_since = self.now
        self.readings = Readings()
        self.routing = NO_REPORTS
        controllers = new_controllers(self.new_id, self.suspects.__contains__, self._traffic_of, self.readings)
        releases = ReleaseSupervisor(self.new_id, lambda ids: self.routing, self._traffic_of)
        self._runner = ControllerRunner([releases, *controllers])
        self._events: list[Event] = []
        self._wake_up: int | None = self.now

    def _traffic_of(self, service_id: str) -> ServiceTraffic:
        if service := self.store.service(service_id):
            self.traffic[service_id] = self.traffic[service_id]._replace(logs=self._route_logs.of_service(service))
        return self.traffic[service_id]

    def report_requests(
        self, service_id: str, outcomes: Sequence[RequestOutcome], path: str = "GET /", **fields: bool
    ) -> None:
        """Let the routers report requests to each route of a service, in their sums and in their sample.

        `fields` are those of `SampledRequest`.
        """
        traffic = self._traffic_of(service_id)
        answered = len(outcomes) - outcomes.count(RequestOutcome.NO_RESPONSE)
        counts = RouteCounts(answered, server_errors=outcomes.count(RequestOutcome.SERVER_ERROR))
        side = "canary" if fields.get("is_canary") else "stable"
        self.traffic[service_id] = traffic._replace(**{side: getattr(traffic, side) + counts})
        request = SampledRequest(started_at=self.now, path=path, url=crc32(path.encode()), **fields)
        for log in traffic.logs.values():
            log.add([replace(request, id=next(_REQUEST_IDS), outcome=outcome) for outcome in outcomes], self.now)

    def change_leader(self) -> None:
        self.store, self.follower = self.follower, self.store
        self.lead()

    def new_id(self) -> str:
        return f"{next(self._serial):025d}"

    def turn(self) -> None:
        events, self._events = self._events, []
        self._wake_up = self.write(lambda tx: self._runner.run_turn(tx, events, self.now), Writer.MANAGERS)
        # `ControllerRunner.run_turn` must not receive the changes that it made itself.
        self._events.clear()

    def settle(self, most_turns: int = 1_000) -> None:
        """Run the controllers until none has work at the current time."""
        for _ in range(most_turns):
            if not self._events and (self._wake_up is None or self._wake_up > self.now):
                return
            self.turn()
        raise AssertionError(f"the controllers still have work after {most_turns} turns")

    def wait(self, seconds: float) -> None:
        """Advance the clock, and run the controllers at each wake-up time."""
        end = self.now + int(seconds * SECOND)
        self.settle()
        while self._wake_up is not None and self._wake_up <= end:
            self.now = self._wake_up
            self.settle()
        self.now = end

    def write[T](self, decide: Callable[[Transaction], T], writer: Writer = Writer.USERS) -> T:
        self.writer = writer
        tx = self.store.transaction()
        try:
            result = decide(tx)
            changes = tx.changes()
            if writer is Writer.MANAGERS:
                _check_stops(tx.events_since(0))
        finally:
            tx.rollback()
        if changes:
            self._commit(changes)
        return result

    def _commit(self, changes: Sequence[Change]) -> None:
        index = next(self._index)
        request_id = str(index).encode()
        entry = encode_entry(changes, self.now, self.store.spec)
        assert len(entry) < MAX_ENTRY, len(entry)
        unwatch = self.store.watch(self._take)
        self.store.expect(request_id, changes, self.now)
        self.store.apply(index, request_id, entry)
        unwatch()
        self.follower.apply(index, request_id, entry)

    def _take(self, commit: Commit) -> None:
        # The constructor writes to the store before `lead` creates `_events`.
        if hasattr(self, "_events"):
            self._events.extend(commit.events)

    # -- what users and agents do

    def put_node(self, node: Node) -> Node:
        known = self.store.node(node.id)
        if known is None:
            self.write(lambda tx: tx.create(node))
        else:
            self.write(lambda tx: tx.update(replace(node, meta=known.meta)))
        return self.node(node.id)

    def change_node(self, node_id: str, **fields: Any) -> None:
        self.put_node(replace(self.node(node_id), **fields))
        self.settle()

    def set_state(self, node_id: str, state: NodeState) -> None:
        self.change_node(node_id, status=replace(self.node(node_id).status, state=state))

    def miss_heartbeats(self, node_id: str) -> None:
        """Mark the node as down, as the dispatcher does. Unlike after `set_state`, its tasks wait for it."""
        self.write(lambda tx: set_state(tx, node_id, NodeState.DOWN, "", lambda _: True, self.now))
        self.settle()

    def reconnect(self, node_id: str) -> None:
        node = self.node(node_id)
        self.write(lambda tx: register(tx, node_id, node.description, Machine(addr=node.status.addr), self.now))
        self.settle()

    def create(self, spec: ServiceSpec) -> Service:
        service_id = f"service-{self.new_id()}"
        self.write(lambda tx: services.create_service(tx, service_id, spec, self.now))
        self.settle()
        return self.service(service_id)

    def update(self, service_id: str, spec: ServiceSpec) -> Service:
        version = self.service(service_id).meta.version
        self.write(lambda tx: services.update_service(tx, service_id, version, spec, self.now))
        self.settle()
        return self.service(service_id)

    def roll_back(self, service_id: str) -> Service:
        version = self.service(service_id).meta.version
        self.write(lambda tx: services.rollback_service(tx, service_id, version, self.now))
        self.settle()
        return self.service(service_id)

    def rebalance(self, service_id: str, max_unavailable: int, order: UpdateOrder) -> Service:
        self.write(lambda tx: services.rebalance_service(tx, service_id, max_unavailable, order, self.now))
        self.settle()
        return self.service(service_id)

    def remove_service(self, service_id: str) -> None:
        self.write(lambda tx: services.remove_service(tx, service_id))
        self.settle()

    def report_status(self, node_id: str, task_id: str, status: TaskStatus) -> None:
        self.write(lambda tx: record_statuses(tx, node_id, {task_id: status}), Writer.AGENTS)
        self.settle()

    def report(self, task_id: str, state: TaskState, exit_code: int = 0) -> None:
        """Report `state`, unless the task has already reached this state."""
        task = self.store.task(task_id)
        if task is None or task.status.state >= state:
            return
        container = ContainerStatus("c" * 64, 1, exit_code, "172.17.0.2")
        began = self.now if state is TaskState.RUNNING else task.status.started_at
        status = TaskStatus(self.now, state, state.name.lower(), container=container, started_at=began)
        self.report_status(task.node_id, task_id, status)

    def run_agents(self, without: Collection[str] = ()) -> None:
        """Report new states until all tasks have reached their desired states, except on the nodes in `without`."""
        while moved := [task for task in self.store.tasks() if task.node_id not in without and _lags(task)]:
            for task in moved:
                self.report(task.id, min(task.desired_state, TaskState.SHUTDOWN))

    def run_agents_once(self) -> None:
        """Report the desired state of each task, then advance the clock by 0.5 s."""
        for task in list(self.store.tasks()):
            self.report(task.id, min(task.desired_state, TaskState.SHUTDOWN))
        self.wait(0.5)

    def report_all_running(self, service_id: str) -> None:
        """Report all tasks of the service as running, in a single log entry to save time."""

        def run(tx: Transaction) -> None:
            for task in list(tx.tasks_of_service(service_id)):
                tx.update(replace(task, status=TaskStatus(self.now, TaskState.RUNNING, started_at=self.now)))

        self.write(run)
        self.settle()

    # -- reading the store

    def node(self, node_id: str) -> Node:
        found = self.store.node(node_id)
        assert found is not None
        return found

    def service(self, service_id: str) -> Service:
        found = self.store.service(service_id)
        assert found is not None
        return found

    def named(self, name: str) -> Service | None:
        return self.store.service_by_name(name)

    def task(self, task_id: str) -> Task:
        found = self.store.task(task_id)
        assert found is not None
        return found

    def tasks(self, service_id: str) -> list[Task]:
        """Return the service's tasks, oldest first."""
        return sorted(self.store.tasks_of_service(service_id), key=lambda task: task.id)

    def live(self, service_id: str) -> list[Task]:
        return [
            task
            for task in self.tasks(service_id)
            if task.desired_state <= TaskState.RUNNING and task.status.state <= TaskState.RUNNING
        ]

    def running(self, service_id: str) -> list[Task]:
        return [task for task in self.tasks(service_id) if task.status.state is TaskState.RUNNING]


def spec(
    replicas: int | None = 1,
    *,
    name: str = "web",
    mode: ServiceMode = ServiceMode.REPLICATED,
    image: str = "busybox",
    restart: RestartPolicy | None = None,
    **rest: object,
) -> ServiceSpec:
    """`rest` are further fields of the task spec."""
    task = TaskSpec(container=ContainerSpec(image=image), restart=restart)
    return ServiceSpec(name=name, mode=mode, replicas=replicas, task=replace(task, **rest))  # type: ignore[arg-type]


def _lags(task: Task) -> bool:
    return TaskState.ASSIGNED <= task.status.state < min(task.desired_state, TaskState.SHUTDOWN)


def _check_stops(events: Sequence[Event]) -> None:
    for _, task, old in events:
        if isinstance(old, Task) and old.desired_state < TaskState.SHUTDOWN <= task.desired_state:
            assert task.stop_reason, f"task {task.id} was stopped without the gate"
