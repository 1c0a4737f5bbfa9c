"""A simulated node on a machine of its own."""

from collections.abc import Collection
from dataclasses import replace

from core.clock import MILLISECOND, SECOND, SteadyClock
from core.model import NodeDescription, NodeReport, Platform, Task, TaskState, TaskStatus
from core.model.network import PROBES
from tests.support.cluster_sim.agent import HeldTask
from tests.support.cluster_sim.mixed.agent import MixedAgent
from tests.support.cluster_sim.mixed.specs import AMD64, ARM64, is_in_stack, runs_on
from tests.support.cluster_sim.mixed.uneven.machine import Machine
from tests.support.cluster_sim.mixed.uneven.networks import PlannedNetworks
from tests.support.cluster_sim.mixed.uneven.volumes import ExpiringVolumes
from worker.executor.machine import Call, Step
from worker.network.node import RETRY_PERIOD
lazy from tests.support.cluster_sim.mixed.uneven.world import UnevenWorld

_ARM_CHANCE = 0.3
"""The first node is never one."""


class UnevenAgent(MixedAgent):
    def __init__(self, world: UnevenWorld, node_id: str, description: NodeDescription) -> None:
        number = len(world.agents)
        architecture = ARM64 if number and world.choices.random() < _ARM_CHANCE else AMD64
        features = (*description.network_features, PROBES)
        description = replace(description, platform=Platform(architecture, "linux"), network_features=features)
        super().__init__(world, node_id, description)
        self.machine = Machine(number, world.ip_version, lambda: world.now)
        self.is_cut = False
        """Whether the daemon is stalled or not running."""
        self._last_port_tasks: Collection[str] = ()
        self.networks_held = PlannedNetworks(world, self, self._find_pools)
        self.volumes = ExpiringVolumes(world, self)
        self.start_daemon()

    @property
    def is_away(self) -> bool:
        return self.is_cut

    def system_time(self) -> int:
        return self.machine.time_ns()

    def cut(self) -> None:
        if self.connected:
            self._last_port_tasks = self.port_tasks()
        super().cut()

    def port_tasks(self) -> Collection[str]:
        """Return the ids of the tasks behind the published port, as far as this node knows."""
        return self._world.port_tasks if self.connected else self._last_port_tasks

    def report(self, problems: tuple[NodeReport, ...]) -> None:
        """Send changed problems to the leader, in a new session."""
        if problems != self.description.reports:
            self.description = replace(self.description, reports=problems)
            if self.connected:
                self.connect()

    def start_daemon(self) -> None:
        self.address = self.machine.address
        with self.machine.as_host():
            self.steady_clock = SteadyClock()
        self.networks_held.probes.restart()
        self.volumes.restart()
        self._world.certificates.start_renewals(self)

    def restart_daemon(self, seconds: int) -> None:
        """Start the daemon again just before the node reconnects."""
        self._world.certificates.stop_renewals(self)
        self._world.after(seconds * SECOND - MILLISECOND, self.start_daemon)

    def die(self, seconds: int) -> None:
        super().die(seconds)
        self.machine.is_on = False
        self._world.after(seconds * SECOND - MILLISECOND, self.machine.boot)
        self.restart_daemon(seconds)
        self._world.resume_probes()

    def _set_status(self, held: HeldTask, status: TaskStatus) -> None:
        super()._set_status(held, status)
        if status.state > TaskState.RUNNING:
            self.networks_held.probes.resume()

    def _is_provided(self, held: HeldTask, step: Step) -> bool:
        """Like the product, prepare no task while one of its networks cannot be set up."""
        if step.call is Call.PREPARE and self.networks_held.has_error_for(held.task):
            self._world.after(int(RETRY_PERIOD * SECOND), lambda: self._next_step(held.task.id))
            return False
        return super()._is_provided(held, step)

    def _start_container(self, task: Task) -> None:
        if not runs_on(task.spec, self.description.platform.architecture):
            self._world.story.fail("a task starts on another architecture", task.name, task.service_name)
        super()._start_container(task)

    def _life_time(self, task: Task) -> int | None:
        if task.job_iteration is not None and not is_in_stack(task):
            return self._seconds(1, 3)
        return super()._life_time(task)
