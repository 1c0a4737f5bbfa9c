"""A simulated cluster in which users deploy a stack with a migration, roll it back, cancel, scale and update.

The rules: no dependent starts before its migration has succeeded; a migration that succeeded runs once; migrations
never overlap, unless a node is lost; a release that has succeeded or was reverted leaves the specs that it says; every
release ends.
"""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from random import Random

from core.clock import SECOND
from core.errors import FailedPrecondition, NotFound
from core.model import (
    FailureAction,
    Node,
    NodeState,
    Release,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
)
from core.settings.releases import ACTIVE, Revert, State
from manager.releases.steps import cancel_release
from manager.rules.releases import (
    active_release,
    changed_services,
    has_mark,
    is_past_watch,
    newest_release,
    services_of,
    unpacked,
)
from manager.rules.waits import may_still_run
from manager.state.store import Commit, EventKind
from tests.support.cluster_sim import images
from tests.support.cluster_sim.agent import HeldTask, SimAgent
from tests.support.cluster_sim.failures import Failures, end_failures
from tests.support.cluster_sim.world import World
from tests.support.memory.releases import SAFE_UPDATE, migration, request_for, server, submit
from tests.support.memory.small_cluster import Writer
from worker.executor.machine import Call, Step

MIGRATES, FAILS, _FLAKY = "migrates:1", "fails:1", "flaky:1"
_LONGEST_RELEASE = 30 * 60
"""Seconds. A release and its revert can each wait for ten minutes without progress."""


class MigratingAgent(SimAgent):
    """Also runs migrations, which need not be jobs."""

    def _duration(self, held: HeldTask, step: Step) -> int | None:
        if step.call is Call.WAIT and held.task.service_name == "migrate":
            return self._world.rng.randrange(15 * SECOND)
        return super()._duration(held, step)

    def _failure(self, held: HeldTask, step: Step) -> str:
        if step.call is Call.WAIT and held.task.service_name == "migrate":
            chance = {MIGRATES: 0, _FLAKY: 0.5, FAILS: 1}[held.task.spec.container.image]
            return "task: non-zero exit (1)" if self._world.rng.random() < chance else ""
        return super()._failure(held, step)


def _version(item: ServiceSpec | Task) -> int:
    container = item.spec.container if isinstance(item, Task) else item.task.container
    return int(container.env[0].partition("=")[2])


def with_version(spec: ServiceSpec, version: int) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, container=replace(spec.task.container, env=(f"VERSION={version}",))))


class ReleaseSimulation:
    """With `restless`, each entry of the log is followed by a new leader's controllers, which remember nothing."""

    ACTS = (*("deploy",) * 5, "repeat", "roll_back", "cancel", "scale", "update", "change_leader", "fail", "fail")
    HAS_VOLUMES = False
    AGENT = MigratingAgent

    def __init__(self, seed: int, restless: bool = False) -> None:
        self._rng = Random(seed)
        self.world = World(
            self._rng, nodes=3, history=self._rng.choice([0, 1, 5]), has_volumes=self.HAS_VOLUMES, agent=self.AGENT
        )
        self._cluster, self._failures = self.world.cluster, Failures(self.world)
        self._cluster.write(lambda tx: tx.change(tx.cluster, spec=replace(tx.cluster.spec, release_history=5)))
        self.outcomes: Counter[str] = Counter()
        self._is_job = self._rng.random() < 0.3
        self._api_mode = self._rng.choice([ServiceMode.REPLICATED, ServiceMode.GLOBAL])
        self._specs: list[ServiceSpec] = []
        self._last_version = 0
        self._completed: set[tuple[int, int | None]] = set()
        """The version of each migration that has succeeded; for a job, which always runs, with the release."""
        self._runs: dict[str, tuple[int, int | None]] = {}
        self._lost: set[str] = set()
        self._writes: Counter[str] = Counter()
        self._view = self._cluster.follower
        self._view.watch(self._check_entry)
        self._restless = restless
        if restless:
            self._lead_after_each_entry()

    def run(self, seconds: int = 240) -> Counter[str]:
        end = self.world.now + seconds * SECOND
        while self.world.now < end:
            getattr(self, self._rng.choice(self.ACTS))()
            self._run(self._rng.expovariate(1 / self._rng.choice([2, 20])))
        end_failures(self.world)
        self._wait_for_end()
        self.deploy(is_good=True)
        self._wait_for_end()
        self._check_settled()
        for service in services_of(self._view, "shop").values():
            self._cluster.remove_service(service.id)
        self.world.run(61)
        assert self._restless or not self._view.all(Release), "releases outlive their stack"
        return self.outcomes

    # Users

    def deploy(self, is_good: bool = False) -> None:
        rng, self._last_version = self._rng, self._last_version + 1

        def image() -> str:
            return rng.choice(images.GOOD if is_good or rng.random() < 0.85 else (*images.BAD, images.SLOW))

        def update() -> UpdateConfig:
            return rng.choice(
                [SAFE_UPDATE, UpdateConfig(), replace(SAFE_UPDATE, failure_action=FailureAction.ROLLBACK)]
            )

        run = MIGRATES if is_good else rng.choice([MIGRATES, MIGRATES, MIGRATES, _FLAKY, FAILS])
        replicas = None if self._api_mode is ServiceMode.GLOBAL else 1
        specs = [
            migration(run, retries=rng.random() < 0.5, is_job=self._is_job),
            server("api", image(), replicas, update=update(), mode=self._api_mode),
            server("web", image(), rng.randrange(1, 4), after="migrate", needs="api", update=update()),
            *([server("extra", image(), after="migrate")] if rng.random() < 0.5 else ()),
        ]
        self._specs = [with_version(spec, self._last_version) for spec in specs]
        self.repeat(is_good)

    def repeat(self, is_good: bool = False) -> None:
        if self._specs:
            prunes = is_good or self._rng.random() < 0.7
            self._submit(*self._specs, prune=prunes, timeout=0 if is_good else self._rng.choice([0, 0, 40 * SECOND]))

    def roll_back(self) -> None:
        numbers = [release.number for release in self._view.all(Release)]
        with suppress(FailedPrecondition, NotFound):
            self._submit(is_rollback=True, rollback_to=self._rng.choice([0, self._rng.choice([0, *sorted(numbers)])]))

    def cancel(self) -> None:
        with suppress(FailedPrecondition):
            self._cluster.write(lambda tx: cancel_release(tx, "shop", "ann"))

    def scale(self) -> None:
        if web := self._cluster.store.service_by_name("web"):
            self._cluster.update(web.id, replace(web.spec, replicas=self._rng.randrange(4)))

    def update(self) -> None:
        if api := self._cluster.store.service_by_name("api"):
            self._cluster.update(api.id, with_version(api.spec, 0))

    def change_leader(self) -> None:
        self.world.change_leader()

    def fail(self) -> None:
        getattr(self._failures, self._rng.choice(Failures.ACTS))()

    def _submit(self, *specs: ServiceSpec, **fields: object) -> None:
        revert = self._rng.choice([Revert.DEFAULT, *Revert])
        result = submit(self._cluster, request_for(*specs, revert=revert, is_safe=self._rng.random() < 0.7, **fields))
        self.outcomes[result.outcome] += 1

    # Rules

    def _run(self, seconds: float) -> None:
        self.world.run(seconds)

    def _check_settled(self) -> None:
        """Check the state after the last release, which is good and has no failures."""
        release = newest_release(self._view, "shop")
        assert release.state == State.SUCCEEDED, f"a good release is {release.state}: {release.cause}"

    def _lead_after_each_entry(self) -> None:
        cluster, turn, seen = self._cluster, self._cluster.turn, self._view.index

        def with_new_leader() -> None:
            nonlocal seen
            if seen != self._view.index:
                seen = self._view.index
                cluster.lead()
            turn()

        cluster.turn = with_new_leader

    def _wait_for_end(self) -> None:
        for _ in range(_LONGEST_RELEASE // 5):
            if active_release(self._view, "shop") is None:
                return
            self._run(5)
        raise AssertionError(f"a release does not end: {active_release(self._view, 'shop')}")

    def _check_entry(self, commit: Commit) -> None:
        for kind, item, old in commit.events:
            if isinstance(item, Node) and (item.status.state is NodeState.DOWN or kind is EventKind.DELETE):
                self._lost.update(task.id for task in self._view.tasks_of_node(item.id))
            elif isinstance(item, Service) and kind is EventKind.DELETE and item.spec.name == "migrate":
                self._completed = {(version, 0) for version, _ in self._completed}  # a new service runs again
            elif isinstance(item, Task) and kind is not EventKind.DELETE:
                self._check_task(item, old)
            elif isinstance(item, Release) and kind is not EventKind.DELETE:
                self._check_writes(item)
                if item.state not in ACTIVE and (old is None or old.state in ACTIVE):
                    self._check_end(item)

    def _check_writes(self, release: Release) -> None:
        self._writes[release.id] += 1
        most = 5 + len(release.removed)
        if release.backups:
            most += 2  # their request, and their result
        if release.watch is not None:
            most += 3  # the counts from before the release, the withdrawal of names, and the end of the watch
        assert self._writes[release.id] <= most, f"release {release.number} is written again and again"

    def _check_task(self, task: Task, old: Task | None) -> None:
        starts = _may_run(task) and not (old is not None and _may_run(old))
        if task.service_name == "migrate":
            if old is None:
                mark = self._view.service(task.service_id).release
                run = self._runs[task.id] = (_version(task), mark.number if self._is_job else None)
                assert run not in self._completed, f"migration {run[0]} runs again after it has succeeded"
            if task.status.state is TaskState.COMPLETE and self._view.service(task.service_id):
                self._completed.add(self._runs[task.id])
            for other in self._view.tasks_of_service(task.service_id) if starts and task.id not in self._lost else ():
                is_rival = (
                    other.id not in (task.id, *self._lost) and _may_run(other) and may_still_run(self._view, other)
                )
                assert not is_rival, f"migration {_version(task)} starts while {_version(other)} runs"
        elif starts and self._waits_for_migration(task):
            newest = max((version for version, _ in self._completed), default=0)
            assert _version(task) <= newest, f"{task.name} starts before migration {_version(task)} has succeeded"

    def _waits_for_migration(self, task: Task) -> bool:
        return task.service_name != "api"

    def _check_end(self, release: Release) -> None:
        self.outcomes[release.state] += 1
        self.outcomes[release.cause.code if release.cause else ""] += 1
        if is_past_watch(release) and self._cluster.writer is Writer.USERS:
            return  # a user's change has ended the wait for the old tasks
        if release.state in (State.SUCCEEDED, State.REVERTED):
            specs = unpacked(release.specs)[release.state == State.REVERTED]
            services = services_of(self._view, "shop")
            for name in (member.name for member in changed_services(release) if not member.spared):
                found, wanted = services.get(name), specs.get(name)
                if is_past_watch(release) and wanted and not has_mark(release, found):
                    continue  # a user has changed it while the old tasks stopped
                assert (found and _version(found.spec)) == (wanted and _version(wanted)), (
                    f"release {release.number} is {release.state}, but {name} has another spec"
                )


def _may_run(task: Task) -> bool:
    """Return whether the task's agent may start it, or has started it."""
    is_told = task.status.state >= TaskState.ASSIGNED and task.desired_state in (TaskState.RUNNING, TaskState.COMPLETE)
    return is_told or TaskState.STARTING <= task.status.state <= TaskState.RUNNING
