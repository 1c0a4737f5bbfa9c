"""A simulated cluster in which some nodes have no engine, and some services need one."""

from dataclasses import replace
from random import Random

from core.model import LogDriver, ServiceMode, Task, TaskSpec, TaskState
from manager.state.store import Commit
from tests.support.cluster_sim.run import Simulation
from tests.support.cluster_sim.users import Users

_NATIVE = {"pyswarm.executor": "native"}


class _UsersOfEngines(Users):
    def _task(self, mode: ServiceMode) -> TaskSpec:
        task = super()._task(mode)
        return replace(task, log_driver=LogDriver("syslog")) if self._rng.random() < 0.5 else task


class NativeSimulation(Simulation):
    """Checks that no task that needs an engine is assigned to a native node."""

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        self.users = _UsersOfEngines(self.world.cluster, rng)
        self._native = list(self.world.agents)[1::2]
        for agent in map(self.world.agents.__getitem__, self._native):
            agent.description = replace(agent.description, engine_labels=_NATIVE)
            agent.connect()
        self.world.cluster.follower.watch(self._check)

    def _make_satisfiable(self) -> None:
        for service in sorted(self.world.cluster.store.services(), key=lambda service: service.id):
            if service.spec.task.log_driver or self.state.may_stay_incomplete(service):
                self.users.make_satisfiable(service)

    def _check(self, commit: Commit) -> None:
        for event in commit.events:
            task = event.object
            if isinstance(task, Task) and task.status.state is TaskState.ASSIGNED:
                is_native = task.node_id in self._native
                assert not (is_native and task.spec.log_driver), f"{task.name} needs an engine, but has a native node"
                if is_native or task.spec.log_driver:
                    self.world.volume_rules.outcomes["native task" if is_native else "task for an engine"] += 1
