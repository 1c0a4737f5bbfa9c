"""Seeds whose stack has smoke tests, and in which many releases give wrong pages with the status 200.

A wrong version reaches no visitor unless the plan said so, and its release does not succeed. A test runs once in each
release that changes what it tests, and again only after a fault.
"""

from collections import defaultdict
from dataclasses import replace
from random import Random

from core.model import Release, ReleaseRequest, Task
from core.settings.releases import Action, State
from manager.rules.releases import unpacked
from manager.state.store import Commit
from tests.support.cluster_sim.agent import HeldTask
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.agent import MixedAgent
from tests.support.cluster_sim.mixed.containers import End
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.project import Project, Table
from tests.support.cluster_sim.mixed.run import MixedSimulation
from tests.support.cluster_sim.mixed.specs import API, TESTS, WEB, Image, image_of, label_of, version_of
from tests.support.cluster_sim.mixed.world import MixedWorld
from worker.executor.machine import Call, Step

_BAD_PAGES = (Image.WRONG, Image.ERRORS, Image.HANGING)


class ProjectWithTests(Project):
    """The tests call `web`, which calls `api`. The file says so in one of two ways."""

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        self.skips_tests = False
        needed = ["web"]
        if "api" in self.services and "api" not in self.services["web"].get("depends_on", ()):
            needed.append("api")
        for name in TESTS[: rng.choice([1, 1, 2])]:
            self._add(name.removeprefix("shop_")).update({"depends_on": needed, "x-smoke-test": True})

    def request(self, services: dict[str, Table]) -> ReleaseRequest:
        request = super().request(services)
        return replace(request, options=replace(request.options, skips_tests=self.skips_tests))


def _path_from(addresses: Addresses, fronts: list[Task]) -> list[Task]:
    """Return the tasks that a request to these tasks of `web` can pass."""
    return [*fronts, *(task for front in fronts for task in addresses.reached_by(front, API))]


class AgentWithTests(MixedAgent):
    def _life_time(self, task: Task) -> int | None:
        if task.service_name in TESTS:
            return self._seconds(1, self._world.rng.choice([3, 3, 10, 40]))
        return super()._life_time(task)

    def _failure(self, held: HeldTask, step: Step) -> str:
        task = held.task
        if task.service_name not in TESTS or step.call is not Call.WAIT or self._gets_pages(task):
            return super()._failure(held, step)
        self._containers.end(task.id, End.CRASHED)
        return "task: non-zero exit (22)"

    def _gets_pages(self, test: Task) -> bool:
        addresses = self._world.addresses
        fronts = addresses.reached_by(test, WEB)
        called = _path_from(addresses, fronts)
        if any(item.service == API for item in self._world.view.service(test.service_id).spec.depends_on):
            called += addresses.reached_by(test, API)
        return bool(fronts) and not any(image_of(task.spec) in _BAD_PAGES for task in called)


class WorldWithTests(MixedWorld):
    AGENT = AgentWithTests
    addresses: Addresses


class SmokeRules:
    def __init__(self, world: MixedWorld, addresses: Addresses, faults: Faults) -> None:
        self._world = world
        self._story = world.story
        self._addresses = addresses
        self._faults = faults
        self._announced: set[tuple[str, int]] = set()
        """The services and versions of which a plan has said that visitors can meet them untested."""
        self._starts: dict[tuple[str, int], list[Task]] = defaultdict(list)
        """By the test's name and the number of its release."""
        self._numbers: dict[str, int] = {}
        """The number of the release that has created each task of a test."""
        self._completed: set[tuple[str, int]] = set()
        self._evicted: set[str] = set()
        """The ids of the tasks whose nodes have run out of memory."""
        world.containers.on_start.append(self._check_start)
        world.containers.on_end.append(self._note_end)
        world.view.watch(self._read)

    def _read(self, commit: Commit) -> None:
        for _, item, old in commit.events:
            if isinstance(item, Task) and old is None and item.service_name in TESTS:
                self._numbers[item.id] = self._world.newest_release().number
            elif isinstance(item, Task) and item.status.evicted_memory:
                self._evicted.add(item.id)
            elif isinstance(item, Release) and old is None:
                self._note_plan(item)
            elif isinstance(item, Release) and old.state != item.state == State.SUCCEEDED:
                self._check_success(item)
        for front in self._addresses.tasks_of(WEB):
            for task in _path_from(self._addresses, [front]):
                self._check_visit(front, task)

    def _note_plan(self, release: Release) -> None:
        wanted = unpacked(release.specs).wanted
        for member in release.services:
            if member.name in (WEB, API) and (member.untested or release.options.skips_tests or release.is_rollback):
                self._announced.add((member.name, version_of(wanted[member.name].task)))

    def _check_visit(self, front: Task, task: Task) -> None:
        if image_of(task.spec) != Image.WRONG:
            return
        if any((item.service_name, version_of(item.spec)) in self._announced for item in (front, task)):
            self._story.outcomes["announced visit to a wrong version"] += 1
        elif self._faults.did_harm_since(task.meta.created_at):  # an untested task serves if all others are lost
            self._announced.add((task.service_name, version_of(task.spec)))
        else:
            self._story.fail("a version that fails its test has visitors", label_of(task), task.service_name)

    def _check_success(self, release: Release) -> None:
        changed = {member.name for member in release.services if member.action != Action.KEEP} & {WEB, API}
        if not changed or release.is_rollback or release.options.is_restart or release.options.skips_tests:
            return
        wanted = unpacked(release.specs).wanted
        for name in wanted.keys() & TESTS:
            if (name, release.number) not in self._completed:
                self._story.fail("a release succeeds without its test", f"release {release.number}", name)
        for name in changed:
            if image_of(wanted[name].task) == Image.WRONG:
                self._story.fail("a wrong version passes its test", f"release {release.number}", name)

    def _check_start(self, task: Task) -> None:
        if task.service_name not in TESTS:
            return
        release = self._world.newest_release()
        starts = self._starts[task.service_name, self._numbers[task.id]]
        starts.append(task)
        if release.number == self._numbers[task.id] and (release.is_rollback or release.options.skips_tests):
            self._story.fail("a test runs unasked", label_of(task), task.service_name)
        if len(starts) > 1:
            self._story.outcomes["repeated test"] += 1
            if len(starts) > 2 or not self._is_disturbed(starts[0]):
                self._story.fail("a test runs again", label_of(task), task.service_name)

    def _is_disturbed(self, test: Task) -> bool:
        """Return whether a node has had a fault since the test began, or a tested task has been stopped."""
        tested = (task for task in self._world.view.tasks() if task.is_untested and task.stop_reason)
        was_stopped = any(task.meta.updated_at >= test.meta.created_at for task in tested)
        return was_stopped or test.id in self._evicted or self._faults.over_at >= test.meta.created_at

    def _note_end(self, task: Task, end: End) -> None:
        if task.service_name in TESTS:
            self._story.outcomes[f"test {end}"] += 1
            if end is End.COMPLETED:
                self._completed.add((task.service_name, self._numbers[task.id]))


class SmokeSimulation(MixedSimulation):
    PROJECT, WORLD = ProjectWithTests, WorldWithTests

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._world.addresses = self._addresses
        SmokeRules(self._world, self._addresses, self._faults)

    def _begin_release(self) -> None:
        self._developers._project.skips_tests = self._rng.random() < 0.1
        if self._rng.random() < 0.4:
            self._act(self.deploy_wrong_pages)
        else:
            super()._begin_release()

    def deploy_wrong_pages(self) -> None:
        self._developers.deploy_with(self._spoil)

    def _spoil(self, services: dict[str, Table]) -> str:
        key = self._rng.choice([key for key in ("web", "api") if key in services])
        version = self._developers._project.version
        services[key] = services[key] | {"image": f"{Image.WRONG}:1", "environment": {"VERSION": str(version)}}
        return f"{key} gives wrong pages"
