"""Records that the broken paths of a kept release work again. This ends the finding about them."""

from collections.abc import Sequence
from dataclasses import replace

from core.clock import SECOND
from core.model.requests import Regression, RequestOutcome, SampledRequest
from core.settings.service import settings_of
from manager.routing.requests.failures import count_failed, results_of
from manager.routing.traffic import Traffic
from manager.rules.releases import releases_of, services_of
from manager.rules.worse_paths import kept_paths, unrepaired_release
from manager.state.store import PENDING, Transaction, View

_PERIOD = 5 * SECOND
_FEWEST_EXPECTED = 10
"""A path that has failed only at times needs so many requests that this number of them would have failed."""
_TOLERATED = 0.1
"""The part of a path's added failures that may remain."""


class Recoveries:
    def __init__(self, traffic: Traffic) -> None:
        self._traffic = traffic
        self._working: dict[str, set[Regression]] = {}
        """The paths that work again, by stack. On a quiet site, the log of requests may never have all at once."""

    def check(self, tx: Transaction, stack: str, now: int) -> int | None:
        """Record the recovery if all broken paths have worked again. Return the time of the next check, if any."""
        working = self._working.pop(stack, set())
        release = unrepaired_release(releases_of(tx, stack))
        if release is None or release.watch is None:
            return None
        paths = kept_paths(release)
        working.update(path for path in paths if self._works(tx, stack, path, release.watch.passed_at, now))
        if not working.issuperset(paths):
            self._working[stack] = working
            return now + _PERIOD
        changed_at = now if release.meta.version == PENDING else release.meta.updated_at
        tx.change(release, ended_at=release.ended_at or changed_at, watch=replace(release.watch, has_recovered=True))
        return None

    def _works(self, view: View, stack: str, path: Regression, since: int, now: int) -> bool:
        """Return whether the path works again, or its route is gone."""
        for service in services_of(view, stack).values():
            if any(route.key == path.route_key for route in settings_of(service.spec).routes):
                log = self._traffic(service.id).logs.get(path.route_key)
                return log is not None and _has_recovered(path, log.since(since), now)
        return True


def _has_recovered(path: Regression, requests: Sequence[SampledRequest], now: int) -> bool:
    """Return whether the path fails about as rarely as before its release. `requests` are its route's latest."""
    own = [request for request in requests if request.path == path.path]
    if not any(request.outcome in (RequestOutcome.SUCCESS, RequestOutcome.REDIRECT) for request in own):
        return False
    if path.outcome is RequestOutcome.CLIENT_ERROR:  # as in `broken_paths`, it counts only without successes
        return True
    usual = path.failed_before / path.requests_before
    in_watch = path.failed / path.requests
    if in_watch < 1 and len(own) * in_watch < _FEWEST_EXPECTED:
        return False
    failed = count_failed(item for item in results_of(requests, path.outcome, now) if item.request.path == path.path)
    return failed <= len(own) * (usual + _TOLERATED * (in_watch - usual))
