"""A simulated cluster with cron jobs.

The rules: no time starts twice, runs never overlap, and neither a deployment nor a rollback starts a run.
"""

from collections import Counter
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.model import CronResult, Node, NodeState, Placement, RestartPolicy, Service, ServiceMode, ServiceSpec, Task
from core.settings.cron import CRON
from manager.rules.waits import may_still_run
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim import images
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.users import ZONES
from tests.support.cluster_sim.world import World
from tests.support.memory.small_cluster import Writer, spec

_MODES = {"dump": ServiceMode.REPLICATED_JOB, "report": ServiceMode.REPLICATED_JOB, "prune": ServiceMode.GLOBAL_JOB}


class CronSimulation:
    def __init__(self, seed: int) -> None:
        self._rng = Random(seed)
        self.world = World(self._rng, nodes=3, history=self._rng.choice([0, 1, 5]))
        self._cluster = self.world.cluster
        self.outcomes: Counter[CronResult] = Counter()
        self._runs: dict[tuple[str, int], int | None] = {}
        """Maps a job's id and a scheduled time to the iteration of its tasks."""
        self._lost: set[str] = set()
        """The tasks whose nodes were down. The next run does not wait for them."""
        self._cluster.follower.watch(self._check_entry)

    def run(self, seconds: int = 150) -> Counter[CronResult]:
        """Run random actions. Then check that all jobs follow their schedules again."""
        failures, end = Failures(self.world), self.world.now + seconds * SECOND
        while self.world.now < end:
            act = self._rng.choice(("deploy",) * 4 + ("roll_back", *Failures.ACTS))
            getattr(failures if act in Failures.ACTS else self, act)()
            self.world.run(self._rng.expovariate(1 / 2))
        end_failures(self.world)
        for name in _MODES:
            self._apply(self._spec(name, "*/30 * * * * *", {"timeout": "25s"}))
        self.world.run(180)
        for job in self._cluster.store.services():
            assert self.world.now - job.cron.run.scheduled_at <= 60 * SECOND, f"{job.spec.name} runs no more"
        return self.outcomes

    def deploy(self) -> None:
        choices = {"overlap": ("skip", "replace"), "timeout": ("5s", "1m"), "paused": ("false",) * 5 + ("true",)}
        settings = {key: self._rng.choice(values) for key, values in choices.items()}
        schedule = f"*/{self._rng.choice([5, 10, 10, 10])} * * * * *"
        wanted = self._spec(self._rng.choice(list(_MODES)), schedule, settings)
        restart = self._rng.choice([None, None, RestartPolicy(max_attempts=2, delay=SECOND)])
        placement = self._rng.choice([None, None, Placement(constraints=(f"node.labels.zone=={ZONES[0]}",))])
        if wanted.mode is ServiceMode.REPLICATED_JOB:
            wanted = replace(wanted, total_completions=self._rng.choice([1, 3]), max_concurrent=2)
        self._apply(replace(wanted, task=replace(wanted.task, restart=restart, placement=placement)))

    def roll_back(self) -> None:
        job = self._cluster.store.service_by_name(self._rng.choice(list(_MODES)))
        if job is not None and job.previous_spec is not None:
            self._cluster.roll_back(job.id)

    def _spec(self, name: str, schedule: str, settings: dict[str, str]) -> ServiceSpec:
        labels = {CRON: schedule, **{f"{CRON}.{key}": value for key, value in settings.items()}}
        return replace(spec(None, name=name, mode=_MODES[name], image=self._rng.choice(images.GOOD)), labels=labels)

    def _apply(self, wanted: ServiceSpec) -> None:
        if job := self._cluster.store.service_by_name(wanted.name):
            self._cluster.update(job.id, wanted)
        else:
            self._cluster.create(wanted)

    def _check_entry(self, commit: Commit) -> None:
        for kind, item, old in commit.events:
            if isinstance(item, Task) and kind is EventKind.CREATE:
                assert 0 < item.scheduled_at <= self.world.now, f"{item.name} starts before its time"
                iteration = self._runs.setdefault((item.service_id, item.scheduled_at), item.job_iteration)
                assert iteration == item.job_iteration, f"a time of {item.service_name} starts twice"
                self._check_overlap(item)
            elif isinstance(item, Node) and item.status.state is NodeState.DOWN:
                self._lost.update(task.id for task in self._cluster.follower.tasks_of_node(item.id))
            elif isinstance(item, Service) and isinstance(old, Service) and item.cron.run != old.cron.run:
                assert self._cluster.writer is Writer.MANAGERS, f"a deployment changes the run of {item.spec.name}"
                self.outcomes[item.cron.run.result] += 1
                if item.cron.previous != old.cron.previous and item.cron.previous.result is CronResult.REPLACED:
                    self.outcomes[CronResult.REPLACED] += 1

    def _check_overlap(self, new: Task) -> None:
        view = self._cluster.follower
        for task in view.tasks_of_service(new.service_id):
            if task.job_iteration != new.job_iteration and task.id not in self._lost:
                assert not may_still_run(view, task), f"two runs of {new.service_name} overlap"
