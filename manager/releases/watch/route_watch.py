"""Judges one route over the time of a release's watch. Times are nanoseconds."""

from typing import NamedTuple

from core.clock import SECOND
from core.model.requests import Evidence, Regression, RequestOutcome, SampledRequest
from manager.releases.watch.evidence import evidence_of
from manager.routing.requests.baseline import Baseline
from manager.routing.requests.failures import count_failed, results_of
from manager.routing.requests.request_log import RequestLog
from manager.routing.requests.verdict import Verdict, judge

RECOVERY = 10 * SECOND
"""The time in which programs may still fail after an outage, until they have reconnected."""
LONGEST_EXTENSION = 120 * SECOND
"""How much longer a watch may wait for requests that settle a doubt."""
_FAILING_SHARE = 0.1
"""With a larger share of errors before the release, it may be a repair."""
_EVERYWHERE = 0.9
_CONCLUSIVE = (RequestOutcome.SUCCESS, RequestOutcome.SERVER_ERROR)
"""A server that is still loading may well redirect or refuse a request."""
_WARM_UP_PAUSE = 60 * SECOND
"""The longest wait for the next response after a 503."""


class Excuses(NamedTuple):
    """Until when something other than the new version may have made requests fail."""

    some_until: int = 0
    all_until: int = 0


def is_failing(baseline: Baseline) -> bool:
    return baseline.route.share(RequestOutcome.SERVER_ERROR) > _FAILING_SHARE


def fails_more(later: Baseline, earlier: Baseline) -> bool:
    outcomes = (RequestOutcome.SERVER_ERROR, RequestOutcome.NO_RESPONSE)
    return any(later.route.share(outcome) > earlier.route.share(outcome) + _FAILING_SHARE for outcome in outcomes)


class RouteWatch:
    """Until `warm_up_until`, a route that has given nothing but 503 is awaited instead of judged."""

    def __init__(
        self, log: RequestLog, baseline: Baseline, duration: int, follows_outage: bool, now: int, warm_up_until: int = 0
    ) -> None:
        self._warm_up_until = warm_up_until
        self._log = log
        self._baseline = baseline
        self._duration = duration
        is_repair = is_failing(baseline)
        self._begins_at = now + (min(RECOVERY, duration // 2) if follows_outage or is_repair else 0)
        self._decides_from = now + duration if is_repair else now
        self._excuses = Excuses()
        self._is_doubtful = False
        self._repeats_until = 0
        """The end of a further watch, because failures were excused."""

    def observe(self, excuses: Excuses, now: int) -> Regression | None:
        """Return the failures that prove the new version to be broken, if there are any."""
        if now < self._warm_up_until and self._warms_up(now):
            self._repeats_until = now + self._duration
            return None
        excuses = self._excuses = Excuses(*map(max, self._excuses, excuses, strict=False))
        excused_until = max(excuses)
        verdict = self._judge_since(excused_until, now)
        if excused_until > self._begins_at and not verdict.broken:
            disturbed = self._judge_since(excuses.all_until, now)
            if _fails_everywhere(disturbed):
                verdict = disturbed
            elif self._judge_since(0, now).is_doubtful:
                self._repeats_until = excused_until + self._duration
        self._is_doubtful = verdict.is_doubtful
        return verdict.broken if now >= self._decides_from else None

    def has_passed(self, planned_end: int, now: int) -> bool:
        """Return whether the watch is over. Call `observe` first."""
        end = max(planned_end, self._repeats_until)
        return now >= end + (LONGEST_EXTENSION if self._is_doubtful else 0)

    def evidence(self, route_key: str, since: int, now: int) -> Evidence:
        return evidence_of(route_key, self._since(since), self._baseline, now)

    def totals(self, outcome: RequestOutcome, now: int) -> Regression:
        """Return how many of all requests have the outcome."""
        requests = self._since(0)
        failed = count_failed(results_of(requests, outcome, now))
        before = self._baseline.all_paths
        return Regression("", "", outcome, failed, len(requests), before.count(outcome), len(before))

    def count_unavailable(self) -> int:
        """Return how many requests have got the status 503 from a task."""
        return sum(request.is_unavailable for request in self._since(0))

    def _warms_up(self, now: int) -> bool:
        """Return whether the tasks still give only 503. Once they serve, the watch begins from there."""
        responses = [request for request in self._since(0) if request.outcome in _CONCLUSIVE]
        first_other = next((request for request in responses if not request.is_unavailable), None)
        if first_other is None:
            return bool(responses) and now < responses[-1].started_at + _WARM_UP_PAUSE
        if first_other is not responses[0]:
            self._begins_at = first_other.started_at
        self._warm_up_until = 0
        return False

    def _judge_since(self, time: int, now: int) -> Verdict:
        return judge(self._since(time), self._baseline, now)

    def _since(self, time: int) -> list[SampledRequest]:
        """Return the watched requests from `time` on. A canary update judges its own, with the user's limits."""
        return [request for request in self._log.since(max(time, self._begins_at)) if not request.is_canary]


def _fails_everywhere(verdict: Verdict) -> bool:
    """Return whether one of several replicas cannot explain the failures. It can make all of its clients hang."""
    broken = verdict.broken
    if broken is None or broken.path or broken.outcome is RequestOutcome.NO_RESPONSE:
        return False
    return broken.failed >= _EVERYWHERE * broken.requests and verdict.lasted >= RECOVERY
