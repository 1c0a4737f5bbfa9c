"""A simulated node: its machine, its Docker engine and its agent."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from core.clock import SECOND
from core.codec import unpack_tasks
from core.model import ContainerStatus, NodeDescription, NodeVolumes, Task, TaskState, TaskStatus, VolumeOrders
from core.model.secrets_and_configs import key_of, references_of
from manager.dispatcher import nodes
from manager.dispatcher.assignments import NodeAssignments
from manager.storage.volumes.orders import orders_for
from proto import dispatcher_pb2 as pb
from tests.support.cluster_sim import images
from tests.support.cluster_sim.networks import HeldNetworks
from tests.support.cluster_sim.volume_agent import VolumeAgent
from tests.support.memory.small_cluster import Writer
from worker.executor.machine import Call, Observed, Step, failed, next_step, succeeded, updated
from worker.volumes.interfaces import VolumeError
lazy from tests.support.cluster_sim.world import World

ENGINE_TIME_OUT = 15 * SECOND
"""A node without a working engine is down after this time (ns)."""
STOP_TIME = 3 * SECOND
_NODE_WITH_POOLS = "node-1"
"""Clients keep sending requests to the tasks on this node until they stop."""


@dataclass
class HeldTask:
    task: Task
    status: TaskStatus
    step: Step | None = None
    released: bool = False
    """Whether the leader lets the task stop."""
    connected: bool = False
    """Whether the task's networks are ready, so that the task may start."""
    step_number: int = 0
    """Increases when a step begins or ends. Results with an older number come from interrupted steps."""


class SimAgent:
    def __init__(self, world: World, node_id: str, description: NodeDescription) -> None:
        self.id = node_id
        self.description = description
        self.address = "192.0.2.1"
        self.connected = False
        self.silent_since = 0
        self.held: dict[str, HeldTask] = {}
        self.running: dict[str, Task] = {}
        self.pulled: set[str] = set()
        self.data: set[str] = set()
        """Ids of the secrets and configs on the node."""
        self.lost: set[str] = set()
        """Tasks whose node was down or removed. Managers replace them even if the containers still run."""
        self.networks_held = HeldNetworks(world, node_id, self._find_pools)
        self.volumes = VolumeAgent(world, self)
        self._world = world
        self._session = 0
        self._assignments = NodeAssignments(node_id)
        self._sequence = 0
        self._received_at = 0
        self._reported_at = 0
        self._sending = False
        self._engine_back = 0
        self._volumes_due = False
        self._sent_orders: VolumeOrders | None = None
        self._volumes_reported_at = 0

    # The connection

    def connect(self) -> None:
        self.connected = True
        self._world.cluster.suspects.discard(self.id)
        self._session += 1
        self._sequence = 0
        self._assignments = NodeAssignments(self.id)
        self._sending = False
        self._volumes_due, self._sent_orders = bool(self.description.volume_features), None
        self.networks_held.new_session()
        self._world.networks.open(self, pb.Register())
        self._world.register(self)
        if self.description.engine_error:
            # A node without a working engine is down, so managers replace its tasks.
            self.lose_all()
        for task_id in self.held:
            self._report(task_id)
        self.touch(None)

    def cut(self) -> None:
        """End the node's connection. The scheduler avoids the node until the node reconnects."""
        if self.connected:
            self.connected = False
            self.silent_since = self._world.now
            self._world.cluster.suspects.add(self.id)
            self._session += 1

    @property
    def node_id(self) -> str:
        return self.id

    def send(self, *feeds: object, is_broadcast: bool = False) -> None:
        self.touch(None)

    def send_volumes(self) -> None:
        self._volumes_due = True
        self.touch(None)

    def lose_all(self) -> None:
        self.lost |= self.held.keys()

    def touch(self, task_id: str | None) -> None:
        """Let the leader send all changes to this node. `task_id` is a task that has changed, if any."""
        if task_id is not None:
            self._assignments.touch(task_id)
        if self.connected and not self._sending:
            self._sending = True
            session = self._session
            self._world.after(0, lambda: self._send(session))

    def _send(self, session: int) -> None:
        if session != self._session:
            return
        self._sending = False
        networks = self._world.networks
        for update in networks.next(self):
            self._deliver(session, partial(self.networks_held.receive, update.networks))
        if self._volumes_due and (orders := orders_for(self._world.cluster.store, self.id)) != self._sent_orders:
            self._sent_orders = orders
            self._deliver(session, partial(self.volumes.follow, orders, session))
        self._volumes_due = False

        def is_released(task: Task) -> bool:
            return task.desired_state >= TaskState.SHUTDOWN and networks.may_stop(task)

        for message in self._assignments.next(self._world.cluster.store, is_released, networks.may_start):
            self._deliver(session, partial(self._receive, message))

    def _deliver(self, session: int, receive: Callable[[], None]) -> None:
        """Call `receive` when the message has arrived, unless the session has ended."""
        self._received_at = max(self._received_at, self._world.now + self._world.latency())
        self._world.after(self._received_at - self._world.now, lambda: receive() if session == self._session else None)

    def _receive(self, message: pb.Assignments) -> None:
        assert message.applies_to == self._sequence, "an assignment was lost"
        self._sequence = message.results_in
        self._update_data(message)
        # The order of tasks in a message may differ between two runs with the same seed.
        tasks = sorted(unpack_tasks(message.tasks), key=lambda task: task.id)
        removed = sorted(message.removed)
        if message.kind == pb.Assignments.COMPLETE:
            received = {task.id for task in tasks}
            removed = [task_id for task_id in self.held if task_id not in received]
        for task_id in removed:
            if (held := self.held.pop(task_id, None)) is not None:
                self._stop_removed(held)
        for task in tasks:
            held = self.held.setdefault(task.id, HeldTask(task, task.status))
            held.task = updated(held.task, task)
        for task_id in message.released:
            self.held[task_id].released = True
        for task_id in message.connected:
            self.held[task_id].connected = True
        for task_id in sorted({*(task.id for task in tasks), *message.released, *message.connected}):
            self._next_step(task_id)

    def _update_data(self, message: pb.Assignments) -> None:
        if message.kind == pb.Assignments.COMPLETE:
            self.data.clear()
        self.data |= {item.id for item in (*message.secrets, *message.configs)}
        self.data -= {*message.removed_secrets, *message.removed_configs}

    def _report(self, task_id: str) -> None:
        session, status = self._session, self.held[task_id].status
        self._reported_at = max(self._reported_at, self._world.now + self._world.latency())

        def arrive() -> None:
            if session == self._session:
                self._world.cluster.report_status(self.id, task_id, status)

        self._world.after(self._reported_at - self._world.now, arrive)

    def _find_pools(self) -> None:
        """Report which tasks have pools, after a change of the networks."""
        if self.id != _NODE_WITH_POOLS:
            return
        peers = (peer for network in self.networks_held.peers.values() for peer in network.values())
        pooled = {peer.task_id for peer in peers if peer.serves_old_clients}
        for task_id, held in self.held.items():
            if held.status.state is TaskState.RUNNING and held.status.has_pool != (task_id in pooled):
                held.status = replace(held.status, has_pool=task_id in pooled)
                if self.connected:
                    self._report(task_id)

    def report_volumes(self, report: NodeVolumes, session: int) -> None:
        """The leader stores these reports apart from those of tasks, so one may overtake the other."""
        self._volumes_reported_at = max(self._volumes_reported_at, self._world.now + self._world.latency())

        def arrive() -> None:
            if session == self._session:
                change = partial(replace, volumes=report)
                self._world.cluster.write(lambda tx: nodes.update(tx, self.id, change), Writer.AGENTS)

        self._world.after(self._volumes_reported_at - self._world.now, arrive)

    # The machine and its engine

    def system_time(self) -> int:
        return self._world.now

    @property
    def engine_outage(self) -> int:
        """The time until the engine works again (ns)."""
        return max(0, self._engine_back - self._world.now)

    def die(self, seconds: int) -> None:
        self.cut()
        self.volumes.lose_power()
        self._kill_all()
        for held in self.held.values():
            held.connected = False  # the agent does not store this
        self._engine_back = max(self._engine_back, self._world.now + seconds * SECOND)

    def break_engine(self, seconds: int, containers_die: bool) -> None:
        self._engine_back = max(self._engine_back, self._world.now + seconds * SECOND)
        if containers_die:
            self._kill_all()
        if seconds * SECOND > ENGINE_TIME_OUT:
            self._world.after(ENGINE_TIME_OUT, lambda: self._describe("the engine does not answer"))
            self._world.after(seconds * SECOND, lambda: self._describe(""))

    def repair(self) -> None:
        self._engine_back = self._world.now

    def _describe(self, engine_error: str) -> None:
        """Change the node's description. A connected agent begins a new session to send the description."""
        # The world waits in seconds, so an event can come a nanosecond early.
        repaired = engine_error == "" and self._world.now + 1 >= self._engine_back
        if engine_error or repaired:
            self.description = replace(self.description, engine_error=engine_error)
            if self.connected:
                self.connect()

    def _kill_all(self) -> None:
        for task_id in list(self.running):
            del self.running[task_id]
            if (held := self.held.get(task_id)) is not None:
                self._end(held, "container was killed")

    # Containers

    def exit(self, task_id: str, reason: str) -> None:
        """End the task's container. An empty `reason` means success."""
        held = self.held.get(task_id)
        if self.running.pop(task_id, None) is None or held is None:
            return
        if reason or held.step is None or held.step.call is not Call.WAIT:
            self._end(held, reason or "ended while it was starting")
        else:
            self._set_status(held, succeeded(held.status, held.step, self._observed(0), self.system_time()))

    def report_health(self, error: str) -> None:
        """Report the result of a health check for each running task, as for members of a quorum."""
        for task_id, held in self.held.items():
            if held.status.state is TaskState.RUNNING:
                held.status = replace(held.status, err=error)
                if self.connected:
                    self._report(task_id)

    def repeat_status(self, task_id: str) -> None:
        held = self.held[task_id]
        held.status = replace(held.status, message=f"{held.status.state.name.lower()} at {self._world.now}")
        if self.connected:
            self._report(task_id)

    def _next_step(self, task_id: str) -> None:
        """Begin the task's next step, if there is one. Only a shutdown interrupts a running step."""
        held = self.held.get(task_id)
        if held is None:
            return
        connected = held.connected or not held.task.addresses
        step = next_step(held.status.state, held.task.desired_state, held.released, connected)
        if step is None or step is held.step or (held.step is not None and step.call is not Call.SHUTDOWN):
            return
        if step.call is not None and self._world.now < self._engine_back:
            self._world.after(self._engine_back - self._world.now, lambda: self._next_step(task_id))
            return
        if step.call in (Call.PREPARE, Call.START) and not self._is_provided(held, step):
            return
        held.step = step
        held.step_number += 1
        if step.call is Call.START:
            if self._lacks_data(held.task):
                self._end(held, "a secret or config was deleted")
                return
            self._start_container(held.task)
        if step.call is Call.SHUTDOWN and held.status.state is TaskState.RUNNING:
            self._world.network_rules.check_stop(held.task)
        time = self._duration(held, step)
        if time is not None:
            number = held.step_number
            self._world.after(time, lambda: self._finish(held, step, number))

    def _is_provided(self, held: HeldTask, step: Step) -> bool:
        """Return whether the task's volumes allow the step. If not, try again later, or end the task."""
        try:
            if self.volumes.admits(held.task, starts=step.call is Call.START):
                return True
            self._world.after(SECOND // 2, lambda: self._next_step(held.task.id))
        except VolumeError as error:
            self._end(held, str(error))
        return False

    def _start_container(self, task: Task) -> None:
        self._world.network_rules.check_start(task)
        self._world.volume_rules.check_start(self.volumes, task)
        self.running[task.id] = task
        self._world.volume_rules.write(self.volumes, task)

    def _stop_container(self, task_id: str) -> None:
        if (task := self.running.pop(task_id, None)) is not None:
            self._world.volume_rules.write(self.volumes, task)

    def _lacks_data(self, task: Task) -> bool:
        """Return whether a secret or config of the task was deleted. This is allowed once no service needs it any
        more."""
        missing = [key for key in map(key_of, references_of(task.spec.container)) if key[1] not in self.data]
        known = [key for key in missing if self._world.cluster.store.secret_or_config(key)]
        assert not known, f"{task.id} starts, but its node lacks {known}, which the cluster still has"
        return bool(missing)

    def _duration(self, held: HeldTask, step: Step) -> int | None:
        rng, image = self._world.rng, held.task.spec.container.image
        if step.call is Call.PREPARE:
            return images.pull_time(rng, image)
        if step.call is Call.START:
            return images.start_time(rng, image)
        if step.call is Call.WAIT:
            return images.life_time(rng, image, held.task.job_iteration is not None)
        return rng.randrange(STOP_TIME) if step.call is Call.SHUTDOWN else 0

    def _finish(self, held: HeldTask, step: Step, number: int) -> None:
        if held.step_number != number or held.step is not step:
            return
        if step.call is not None and self._world.now < self._engine_back:
            self._world.after(self._engine_back - self._world.now, lambda: self._finish(held, step, number))
            return
        reason = self._failure(held, step)
        if step.call in (Call.SHUTDOWN, Call.WAIT) or reason:
            self._stop_container(held.task.id)
        if reason:
            self._end(held, reason)
        else:
            self._set_status(held, succeeded(held.status, step, self._observed(0), self.system_time()))

    def _failure(self, held: HeldTask, step: Step) -> str:
        image = held.task.spec.container.image
        if step.call is Call.PREPARE and image == images.MISSING:
            return "No such image"
        if step.call is Call.START and image == images.SICK:
            return "unhealthy container"
        if step.call is Call.WAIT:
            if held.task.job_iteration is None:
                return "unhealthy container" if image == images.AILING else "task: non-zero exit (1)"
            if self._world.rng.random() < images.FLAKY_JOBS and not self._world.failures_ended:
                return "task: non-zero exit (1)"
        return ""

    def _end(self, held: HeldTask, reason: str) -> None:
        self._set_status(held, failed(held.status, reason, self._observed(1), self.system_time()))

    def _set_status(self, held: HeldTask, status: TaskStatus) -> None:
        held.status, held.step = status, None
        held.step_number += 1
        if held.task.id in self.held:
            if self.connected:
                self._report(held.task.id)
            self._next_step(held.task.id)

    def _stop_removed(self, held: HeldTask) -> None:
        held.step_number += 1
        self._world.after(self._world.rng.randrange(STOP_TIME), lambda: self._stop_container(held.task.id))

    def _observed(self, exit_code: int) -> Observed:
        return Observed(ContainerStatus("c" * 64, 1, exit_code, "172.17.0.2"))
