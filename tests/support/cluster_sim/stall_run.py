"""The simulation of stalled daemons, whose containers run on, while users deploy good releases.

Besides the rules of `release_switch_run`, among them that a service's last tasks stay reachable:

- A stall under 20 s stops no task that ran before it, and fails no release.
- A migration never runs twice at once, unless a user repeats it after its loss was reported.
- A single stop-first task runs twice only after a stall of 20 s or more.
"""

from dataclasses import replace

from core.clock import SECOND
from core.model import Release, ServiceMode, Task, TaskState, UpdateConfig
from core.settings.releases import Cause, Revert, State
from core.settings.routes import is_router
from manager.queries.releases import active_release
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim import images
from tests.support.cluster_sim.failures import LONGEST_STALL
from tests.support.cluster_sim.log_rules import is_live
from tests.support.cluster_sim.release_run import MIGRATES, with_version
from tests.support.cluster_sim.release_switch_run import SwitchSimulation, with_clients
from tests.support.memory.releases import migration, request_for, server, submit

SHORT = 20
"""Seconds."""


class StallSimulation(SwitchSimulation):
    """Without `has_long_stalls`, all stalls are short."""

    ACTS = ("deploy", "stall", "stall", "stall", "change_leader")

    def __init__(self, seed: int, has_long_stalls: bool) -> None:
        self._longest = LONGEST_STALL if has_long_stalls else SHORT - 1
        self._excused: set[str] = set()
        """The ids of tasks that have been on a node with a long stall."""
        self._has_had_long_stall = False
        self._replicas = 1 + seed % 3
        super().__init__(seed)
        self._view.watch(self._check_stalls)

    def deploy(self, is_good: bool = True) -> None:
        if active_release(self._view, "shop") is not None:
            return
        self._has_migration = True
        self._last_version += 1
        front = with_clients(self._server(self._front, True, after="migrate", needs=self._backend))
        worker = server("worker", images.GOOD[0], update=UpdateConfig())
        agent = server("agent", images.GOOD[0], None, mode=ServiceMode.GLOBAL, update=UpdateConfig())
        changed = [front, self._server(self._backend, True), worker, migration(MIGRATES, retries=True)]
        changed = [replace(spec, replicas=self._replicas if spec is front else 1) for spec in changed]
        specs = [with_version(spec, self._last_version) for spec in changed]
        submit(self._cluster, request_for(*specs, with_version(agent, 1), revert=Revert.DEFAULT))

    def stall(self) -> None:
        agents = list(self.world.agents.values())
        if not all(agent.connected for agent in agents) and self._rng.random() < 0.8:
            return
        agent = self._rng.choice(agents)
        if not agent.connected:
            return
        seconds = round(self._longest ** self._rng.random())
        self.outcomes["long stall" if seconds >= SHORT else "short stall"] += 1
        if seconds >= SHORT:
            self._has_had_long_stall = True
            self.world.after(SHORT * SECOND, lambda: self._excuse_tasks_of(agent.id))
        self.world.cut(agent, seconds)

    def _excuse_tasks_of(self, node_id: str) -> None:
        self._excused.update(task.id for task in self._view.tasks_of_node(node_id))

    def _run(self, seconds: float) -> None:
        while seconds > 0:
            super()._run(min(seconds, 1))
            self._check_containers()
            seconds -= 1

    def _check_containers(self) -> None:
        running = [task for agent in self.world.agents.values() for task in agent.running.values()]
        versions = [task.spec.container.env for task in running if task.service_name == "migrate"]
        assert len(versions) == len(set(versions)), "a migration runs twice at once"
        workers = [task.id for task in running if task.service_name == "worker" and task.id not in self._excused]
        assert len(workers) <= 1, f"a stop-first task runs twice: {workers}"

    def _check_stalls(self, commit: Commit) -> None:
        for kind, item, old in commit.events:
            if isinstance(item, Task) and kind is EventKind.UPDATE:
                self._check_task_of_stall(item, old)
            elif isinstance(item, Release) and item.cause is not None and item.state != State.SUPERSEDED:
                assert self._has_had_long_stall, f"a short stall has failed a release: {item.cause}"
                is_unknown = item.cause.code == Cause.ONE_SHOT_FAILED
                self.outcomes["lost migration"] += is_unknown

    def _check_task_of_stall(self, task: Task, old: Task) -> None:
        if old.is_leaving and not task.is_leaving:
            self.outcomes["stayed"] += 1
        if not is_live(old) or task.desired_state < TaskState.SHUTDOWN or task.status.state is not TaskState.RUNNING:
            return
        service = self._view.service(task.service_id)
        if service is None or task.spec.container != service.spec.task.container:
            return  # a release has replaced it
        if is_router(task) and self._has_had_long_stall:
            return  # the number of routers follows the number of nodes
        others = self._view.tasks_of_slot(service.id, task.slot) if task.slot else ()
        is_surplus = any(is_live(other) and other.id < task.id for other in others)
        if task.id in self._excused:
            self.outcomes["replaced"] += 1
        elif not is_surplus:
            raise AssertionError(f"{task.name} stops, although its node has had no long stall")
