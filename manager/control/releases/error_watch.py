"""Compares the errors of a stack's routes during a release's watch with those before the release."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from core.clock import SECOND
from core.model import ReleaseWatch
from core.model.traffic import RouteCounts, RoutingStatus
from manager.routing.traffic import REPORT_DELAY, is_clearly_worse

_FEWEST_ERRORS = 10
"""Fewer errors never fail a release. The counts are judged many times, so a significance test alone would not do."""
_LEAST_RISE = 0.05
"""The share of failed requests must rise by this much. On a busy site, a tiny rise is significant too."""
_FAILING_SHARE = 0.05
"""With a larger share of errors before the release, a site counts as failing."""
_FEWEST_REQUESTS_BEFORE = 20
_RECOVERY = 10 * SECOND
"""The time (ns) in which programs may still fail after an outage, until they have reconnected."""


def with_counts_before(watch: ReleaseWatch, routing: RoutingStatus, totals: Sequence[RouteCounts]) -> ReleaseWatch:
    """Return `watch` with the counts of the last minute.

    For a site that has just broken, take only the latest counts. For a quiet one, take all `totals` of this leader.
    """
    counts = sum((route.recent for route in routing.routes), RouteCounts())
    latest = sum((route.latest for route in routing.routes), RouteCounts())
    if latest.mostly_fail:
        counts = latest
    elif counts.requests < _FEWEST_REQUESTS_BEFORE:
        counts = sum(totals, RouteCounts())
    return replace(watch, requests_before=counts.requests, errors_before=counts.server_errors, has_counts=True)


def excess_of_errors(counts: RouteCounts, before: ReleaseWatch) -> str:
    """Return why the `counts` of a watch fail its release; empty if they do not."""
    errors = counts.server_errors
    if errors < _FEWEST_ERRORS:
        return ""
    message = f"{errors} of {counts.requests} requests to the stack's routes got a 5xx status with the new version"
    if before.requests_before:
        message += f", and {before.errors_before} of {before.requests_before} before"
    # With only a few requests before the release, even a large rise may not be significant.
    has_broken = counts.mostly_fail and not _was_failing(before)
    return message if has_broken or _has_clear_rise(counts, before) else ""


def _was_failing(before: ReleaseWatch) -> bool:
    return before.errors_before > _FAILING_SHARE * before.requests_before


def _has_clear_rise(counts: RouteCounts, before: ReleaseWatch) -> bool:
    if not before.requests_before:
        return False
    if counts.server_errors / counts.requests - before.errors_before / before.requests_before < _LEAST_RISE:
        return False
    return is_clearly_worse(counts.server_errors, counts.requests, before.errors_before, before.requests_before)


def is_disturbed(disturbed_at: int, now: int) -> bool:
    """Return whether requests may still fail because a node was silent until `disturbed_at`, which is 0 for never."""
    return disturbed_at > 0 and now < disturbed_at + _RECOVERY


class ErrorWatch:
    """Counts a stack's requests while all its services serve the new version. A new leader begins again."""

    def __init__(self, before: ReleaseWatch, duration: int, follows_outage: bool, now: int) -> None:
        """`duration` is in nanoseconds."""
        self.ends_at = now + duration
        self._duration = duration
        self._before = before
        self._was_failing = _was_failing(before)
        delay = _RECOVERY if follows_outage or self._was_failing else REPORT_DELAY
        self._counts_from = now + min(delay, duration // 2)
        self._totals: Mapping[str, RouteCounts] = {}
        self.counts = RouteCounts()
        self._doubtful = RouteCounts()
        """The requests whose errors a silent node may have caused."""

    def observe(self, totals: Mapping[str, RouteCounts], now: int, disturbed_at: int = 0) -> None:
        """Add the increase of `totals`, which has the sums of each service's requests by its id.

        `disturbed_at` is when (ns) a node was last silent. Errors from then never fail the release, but if they would,
        they prolong the watch.
        """
        increase = RouteCounts()
        if now > self._counts_from:
            for service_id, total in totals.items():
                increase += total - self._totals.get(service_id, total)
        self._totals = totals
        if is_disturbed(disturbed_at, now):
            self._doubtful += increase
        else:
            self.counts += increase
        if now >= self.ends_at and self._doubtful.server_errors and excess_of_errors(self._doubtful, self._before):
            self.ends_at = now + self._duration
            self._doubtful = RouteCounts()

    def excess(self, now: int) -> str:
        """Return why the counts fail the release; empty if they do not.

        If the site was failing, the release may be its repair. Requests that have hung since then fail in the watch, so
        only a majority of errors at its end counts.
        """
        if self._was_failing and (now < self.ends_at or not self.counts.mostly_fail):
            return ""
        return excess_of_errors(self.counts, self._before)
