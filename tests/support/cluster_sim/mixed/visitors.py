"""The requests to the route, and the load that they cause. No release passes that has made them all fail or hang."""

from core.clock import SECOND
from core.model.requests import RequestOutcome
from manager.queries.releases import is_past_watch
from manager.workloads.autoscaler.readings import PERIOD, TaskLoad
from tests.support.cluster_sim.mixed.addresses import Addresses
from tests.support.cluster_sim.mixed.specs import API, WEB, Image, image_of
from tests.support.cluster_sim.mixed.world import MixedWorld
from tests.support.memory.usage_reports import report_usage

_REQUESTS = 4
"""In a second."""
_NOTICED_AFTER = 15
_FAILURES = {Image.ERRORS: RequestOutcome.SERVER_ERROR, Image.HANGING: RequestOutcome.NO_RESPONSE}


class Visitors:
    def __init__(self, world: MixedWorld, addresses: Addresses) -> None:
        self._world = world
        self._addresses = addresses
        self._cpus = 1.0
        self._failures = 0
        """For how many seconds all requests have failed."""
        self._was_broken = False
        self._report_requests()
        self._report_load()

    def _report_requests(self) -> None:
        self._world.after(SECOND, self._report_requests)
        fronts = self._addresses.tasks_of(WEB)
        if not fronts:
            return
        images = {image_of(task.spec) for task in (*fronts, *self._addresses.tasks_of(API))}
        outcome = next((_FAILURES[image] for image in _FAILURES if image in images), RequestOutcome.SUCCESS)
        self._world.cluster.report_requests(fronts[0].service_id, [outcome] * _REQUESTS)
        self._failures = 0 if outcome is RequestOutcome.SUCCESS else self._failures + 1
        if self._failures and not self._was_broken:
            self._check_release(outcome)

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
