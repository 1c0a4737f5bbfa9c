"""The steady requests to the route, and the load that they cause.

No broken version fails most of them for more than 30 s before its revert begins, unless the plan has announced an
outage, or a fault or a new leader hides it. No release passes that has made them all fail or hang.

A second deployment may be the repair, and the errors of the first say nothing about it. So the time counts again from
that deployment, and from when the tasks of the first have lost their clients. If these stop first, the time begins
10 s later, because the watch lets their clients reconnect.
"""

from itertools import count

from core.clock import SECOND
from core.model import Task
from core.model.requests import RequestOutcome
from core.settings.releases import Method, State
from manager.rules.releases import is_past_watch, unpacked
from manager.workloads.autoscaler.readings import PERIOD, TaskLoad
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.faults import Faults
from tests.support.cluster_sim.mixed.specs import API, WEB, Image, image_of, version_and_image
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.memory.usage_reports import report_usage

_PATHS = ("GET /", "GET /orders", "GET /cart", "GET /help")
"""Each gets one request in a second."""
_NOTICED_AFTER = 15
_LONGEST_HARM = 30
_LONGEST_HARM_ON_UNKNOWN_PATHS = 90
_LEARNT_AFTER = 5
_RECONNECTED_AFTER = 10
_FAILURES = {Image.ERRORS: RequestOutcome.SERVER_ERROR, Image.HANGING: RequestOutcome.NO_RESPONSE}


class Visitors:
    def __init__(self, world: MixedWorld, addresses: Addresses, faults: Faults) -> None:
        self._world = world
        self._addresses = addresses
        self._faults = faults
        self._cpus = 1.0
        self._turns = count()
        self._failures = 0
        """For how many seconds most requests have failed."""
        self._unexcused = 0
        """How many of these seconds a running release had to notice it."""
        self._worked = 0
        """For how many seconds the present leader has seen all requests succeed, outside of releases."""
        self._led_since = 0
        self._was_broken = False
        self._judged: tuple[int, bool] = (0, False)
        """The newest release's number, and whether tasks of a superseded one serve."""
        self._report_requests()
        self._report_load()

    def _report_requests(self) -> None:
        self._world.after(SECOND, self._report_requests)
        fronts = self._addresses.tasks_of(WEB)
        if not fronts:
            return
        turn = next(self._turns)
        outcomes = [self._outcome(fronts, turn + number) for number in range(len(_PATHS))]
        for path, outcome in zip(_PATHS, outcomes, strict=True):
            self._world.cluster.report_requests(fronts[0].service_id, [outcome], path)
        successes = outcomes.count(RequestOutcome.SUCCESS)
        if self._led_since != self._world.cluster.led_since:
            self._led_since = self._world.cluster.led_since
            self._worked = self._unexcused = 0
        if successes < len(outcomes) and self._judged != (judged := self._judged_now()):
            has_replaced_them = self._judged == (judged[0], True)
            self._judged = judged
            self._unexcused = -_RECONNECTED_AFTER if has_replaced_them and self._stops_first() else 0
        self._worked += successes == len(outcomes) and self._is_after_success()
        self._world.visitors_fail = successes < len(outcomes)
        self._failures = 0 if successes else self._failures + 1
        self._unexcused = self._unexcused + 1 if 2 * successes < len(outcomes) and not self._is_excused() else 0
        if self._unexcused > self._longest_harm():
            self._world.story.fail("a broken version fails most requests for over 30 s", outcomes[0].name, WEB)
        if self._failures and not self._was_broken:
            self._check_release(outcomes[0])

    def _outcome(self, fronts: list[Task], turn: int) -> RequestOutcome:
        """Return the outcome of a request to the tasks whose turn it is."""
        tasks = [fronts[turn % len(fronts)]]
        if backends := self._addresses.reached_by(tasks[0], API):
            tasks.append(backends[turn % len(backends)])
        images = (image_of(task.spec) for task in tasks)
        return next((_FAILURES[image] for image in images if image in _FAILURES), RequestOutcome.SUCCESS)

    def _judged_now(self) -> tuple[int, bool]:
        release = self._world.newest_release()
        wanted, earlier = unpacked(release.specs)
        for name in (WEB, API):
            own = {version_and_image(specs[name].task) for specs in (wanted, earlier) if name in specs}
            if any(version_and_image(task.spec) not in own for task in self._addresses.tasks_of(name)):
                return release.number, True
        return release.number, False

    def _stops_first(self) -> bool:
        plans = (member.plan for member in self._world.newest_release().services if member.name in (WEB, API))
        return any(plan and plan.method == Method.STOP_FIRST for plan in plans)

    def _is_after_success(self) -> bool:
        return self._world.newest_release().state == State.SUCCEEDED

    def _is_excused(self) -> bool:
        world = self._world
        release = world.newest_release()
        if release.state not in (State.RUNNING, State.WAITING) or self._was_broken:
            return True
        has_outage = any(member.plan and member.plan.has_outage for member in release.services)
        return has_outage or world.now < self._faults.over_at

    def _longest_harm(self) -> int:
        """Return the limit in seconds. A leader that has not seen the paths work takes a hang for long polls."""
        return _LONGEST_HARM if self._worked >= _LEARNT_AFTER else _LONGEST_HARM_ON_UNKNOWN_PATHS

    def _check_release(self, outcome: RequestOutcome) -> None:
        release = self._world.newest_release()
        if is_past_watch(release) and release.previous and self._failures >= _NOTICED_AFTER:
            self._world.story.fail("a release has passed, but no request succeeds", outcome.name)
        self._was_broken = is_past_watch(release) or not self._world.has_active_release()

    def _report_load(self) -> None:
        world = self._world
        world.after(PERIOD, self._report_load)
        if world.rng.random() < 0.2 and not world.failures_ended:
            self._cpus = world.rng.uniform(0, 3)
        load = TaskLoad(self._cpus / max(1, len(self._addresses.tasks_of(WEB))), 0)
        report_usage(world.cluster, world.sessions, lambda task: load)
