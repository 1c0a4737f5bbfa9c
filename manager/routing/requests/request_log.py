"""Keeps the latest sampled requests of a route, and adds the older ones to its baseline."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import count
from operator import attrgetter

from core.clock import SECOND
from core.model.requests import SAMPLE_RATE, RequestOutcome, SampledRequest
from manager.routing.requests.baseline import PATIENCE, Baseline

_KEPT_FOR = 120 * SECOND
_MAX_KEPT = SAMPLE_RATE * _KEPT_FOR // SECOND
_IDS = count(2**32)
"""For requests from sums. The routers' ids are smaller."""

Periods = Callable[[], Sequence[range]]
"""Returns the times (ns) at which a version has served that has not passed, or not yet."""


class RequestLog:
    def __init__(self, unproved: Periods = tuple) -> None:
        self._unproved = unproved
        self._requests: dict[int, SampledRequest] = {}
        """By their ids, in the order of their first reports."""
        self._per_second: Counter[int] = Counter()
        self._older = Baseline()

    def add(self, requests: Iterable[SampledRequest], now: int) -> None:
        """Add or update the requests. However many routers report, keep only `SAMPLE_RATE` of each second."""
        for request in requests:
            second = request.started_at // SECOND
            if known := self._requests.get(request.id):
                self._requests[request.id] = replace(request, started_at=known.started_at)
            elif self._per_second[second] < SAMPLE_RATE:
                self._per_second[second] += 1
                self._requests[request.id] = request
        self._expire(now)

    def since(self, time: int) -> list[SampledRequest]:
        """Return the requests that have started from `time` on, sorted by their starts."""
        found = (request for request in self._requests.values() if request.started_at >= time)
        return sorted(found, key=attrgetter("started_at"))

    def newest_first(self) -> Iterator[SampledRequest]:
        return reversed(self._requests.values())

    def baseline(self, now: int, proved: range = range(0)) -> Baseline:
        """Return how all requests to versions that have passed have ended.

        In the time `proved`, such a version has served all requests but those of canaries.
        """
        self._expire(now)
        unproved = self._unproved()
        periods = [range(period.start, min(period.stop, proved.start)) for period in unproved]
        periods += [range(max(period.start, proved.stop), period.stop) for period in unproved]
        baseline = self._older.copy()
        learn(baseline, _outside(periods, self.since(0)), now)
        return baseline

    def _expire(self, now: int) -> None:
        """Move old requests to the baseline. Those of a running release stay while there is room."""
        unproved = self._unproved()
        oldest = min([now - _KEPT_FOR, *(period.start for period in unproved if now in period)])
        expired: list[SampledRequest] = []
        for request in self._requests.values():
            if request.started_at >= oldest and len(self._requests) - len(expired) <= _MAX_KEPT:
                break
            expired.append(request)
        for request in expired:
            del self._requests[request.id]
            del self._per_second[request.started_at // SECOND]
        learn(self._older, _outside(unproved, expired), now)


def learn(baseline: Baseline, requests: Iterable[SampledRequest], now: int) -> None:
    """Add the requests to the baseline, except those of canaries and those that have only just begun."""
    for request in requests:
        is_under_way = request.outcome is RequestOutcome.NO_RESPONSE and now < request.started_at + PATIENCE
        if not (request.is_canary or is_under_way):
            baseline.add(request)


def from_sums(requests: int, errors: int, now: int, most: int = SAMPLE_RATE) -> Iterator[SampledRequest]:
    """Yield up to `most` requests without a path, among which the errors are spread evenly."""
    for number in range(min(requests, most)):
        is_error = round((number + 1) * errors / requests) > round(number * errors / requests)
        outcome = RequestOutcome.SERVER_ERROR if is_error else RequestOutcome.SUCCESS
        yield SampledRequest(next(_IDS), now, outcome=outcome)


def _outside(periods: Sequence[range], requests: Iterable[SampledRequest]) -> Iterator[SampledRequest]:
    return (request for request in requests if not any(request.started_at in period for period in periods))
