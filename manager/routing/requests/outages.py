"""Finds routes on which most requests fail, at any time."""

from itertools import islice

from core.clock import SECOND
from core.model.requests import Regression, RequestOutcome
from manager.routing.requests.baseline import PATIENCE
from manager.routing.requests.failures import count_failed, results_of
from manager.routing.requests.request_log import RequestLog
from manager.routing.requests.verdict import judge

_RECENT = 60 * SECOND
_LATEST = 20
_LEAST_SHARE = 0.4
"""Below a half, so that the finding does not come and go if half of the requests fail."""


def outage_of(log: RequestLog, changed_at: int, now: int) -> Regression | None:
    """Judge the route against its successes alone, because an outage does not become usual by lasting.

    Requests from before the service's last change, at `changed_at`, do not count.
    """
    settled = (request for request in log.newest_first() if request.started_at + PATIENCE <= now)
    latest = [request.outcome for request in islice(settled, _LATEST) if request.started_at > now - _RECENT]
    successes = latest.count(RequestOutcome.SUCCESS) + latest.count(RequestOutcome.DENIED)
    successes += min(successes // 2, latest.count(RequestOutcome.REDIRECT))  # more redirects may be a loop
    if 4 * successes >= 3 * len(latest):
        return None
    baseline = log.baseline(now)
    baseline.forget_failures()
    requests = log.since(max(changed_at, now - 2 * _RECENT))
    broken = judge(requests, baseline, now).broken
    if broken is None or broken.path or broken.failed < _LEAST_SHARE * broken.requests:
        return None
    goes_on = count_failed(results_of(requests, broken.outcome, now)[-_LATEST // 2 :]) > 0
    return broken if goes_on else None
