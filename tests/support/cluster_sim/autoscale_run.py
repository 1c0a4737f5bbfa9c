"""The simulation of a cluster with autoscaled services, whose loads jump. Connected nodes report their tasks' usage.

Further rules:
- The number of replicas is 0, or within the range.
- Updates and rollbacks keep the number, unless they stop or start the service, or the range excludes the number.
- A step changes nothing but the number, and keeps the service's version.
- No service shrinks during an update, or within `down-after` of its growth or of a change of the leader.
"""

from collections import defaultdict
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.model import Service, Task, TaskState
from core.settings.autoscale import LABEL
from core.settings.service import settings_of
from manager.orchestrator.update_status import is_unfinished
from manager.state.store import Commit, EventKind
from manager.workloads.autoscaler.readings import TaskLoad
from tests.support.cluster_sim.failures import Failures
from tests.support.cluster_sim.run import Simulation
from tests.support.cluster_sim.users import Users
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.usage_reports import report_usage

_DOWN_AFTER = 30


class AutoscaleUsers(Users):
    def __init__(self, cluster: SmallCluster, rng: Random) -> None:
        super().__init__(cluster, rng)
        self.loads: dict[str, float] = defaultdict(lambda: rng.uniform(0, 9))
        """The CPUs that all tasks of each service use together."""

    def deploy(self) -> None:
        if len(self._services()) < 4:
            self._made += 1
            made = spec(self._rng.randrange(1, 6), name=f"s{self._made}", image="web:1")
            self._ask(lambda: self._cluster.create(replace(made, labels=self._labels(), **self._configs())))

    def change_options(self) -> None:
        if service := self._pick():
            labels = self._labels() if self._rng.random() < 0.8 else {}
            self._update(service, replace(service.spec, labels=labels, **self._configs()))

    def change_load(self) -> None:
        if service := self._pick():
            self.loads.pop(service.id, None)

    def _labels(self) -> dict[str, str]:
        minimum, maximum = self._rng.randrange(1, 4), self._rng.randrange(3, 10)
        return {LABEL: f"{minimum}-{maximum}", f"{LABEL}.cpu": "1", f"{LABEL}.down-after": f"{_DOWN_AFTER}s"}


class AutoscaleSimulation(Simulation):
    CHANCES = (*Failures.ACTS, "deploy", "scale", "change_tasks", "change_options", "roll_back", *["change_load"] * 24)
    """Most actions change only a load, because tasks must run for a while before they count."""

    def __init__(self, rng: Random, nodes: int, history: int) -> None:
        super().__init__(rng, nodes, history)
        self._cluster = cluster = self.world.cluster
        self.users = AutoscaleUsers(cluster, rng)
        self._leads_since = cluster.now
        self._grown_at: dict[str, int] = {}
        cluster.follower.watch(self._read)
        self._report()
        for _ in range(4):
            self.act("deploy")

    def act(self, name: str) -> None:
        if name == "change_leader":
            self._leads_since = self.world.now
        super().act(name)

    def _report(self) -> None:
        report_usage(self._cluster, self.world.sessions, self._load_of)
        self.world.after(15 * SECOND, self._report)

    def _load_of(self, task: Task) -> TaskLoad:
        tasks = self._cluster.store.tasks_of_service(task.service_id)
        running = sum(other.status.state is TaskState.RUNNING for other in tasks)
        return TaskLoad(self.users.loads[task.service_id] / running, 0)

    def _read(self, commit: Commit) -> None:
        for kind, new, old in commit.events:
            if (
                not isinstance(new, Service)
                or kind is EventKind.DELETE
                or not (settings := settings_of(new.spec).autoscale)
            ):
                continue
            count = new.spec.replicas
            assert count == 0 or settings.minimum <= count <= settings.maximum, f"{new.id} has left its range"
            if not isinstance(old, Service):
                continue
            before = old.spec.replicas
            if new.autoscale != old.autoscale:
                self._check_step(old, new)
                before = new.autoscale.after
            if new.spec_version != old.spec_version and before and count:
                assert count == min(max(before, settings.minimum), settings.maximum), f"{new.id} has lost its count"
                self.world.volume_rules.outcomes["count kept"] += 1

    def _check_step(self, old: Service, new: Service) -> None:
        step, now = new.autoscale, self.world.now
        assert step.before == old.spec.replicas != 0, f"{new.id} was stopped, or its step has a wrong number"
        # Other controllers can write the progress of an update in the same entry.
        if (new.update_status, new.rebalance, new.endpoint) == (old.update_status, old.rebalance, old.endpoint):
            assert replace(new, spec=old.spec, autoscale=old.autoscale) == old, f"a step has changed more of {new.id}"
        if step.after > step.before:
            self._grown_at[new.id] = now
        else:
            assert not is_unfinished(old), f"{new.id} shrinks during an update"
            since = max(self._leads_since, self._grown_at.get(new.id, 0))
            assert now - since >= _DOWN_AFTER * SECOND, f"{new.id} shrinks too early"
        self.world.volume_rules.outcomes["grown" if step.after > step.before else "shrunk"] += 1
