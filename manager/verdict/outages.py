"""Finds routes on which most requests fail, at any time."""

from itertools import islice

from core.clock import SECOND
from core.model.requests import Regression, RequestOutcome
from manager.verdict.baseline import PATIENCE
from manager.verdict.judge import judge
from manager.verdict.request_log import RequestLog

_RECENT = 60 * SECOND
_LATEST = 20
_LEAST_SHARE = 0.4
"""Below a half, so that the finding does not come and go if half of the requests fail."""


def outage_of(log: RequestLog, now: int) -> Regression | None:
    """Judge the route against its successes alone, because an outage does not become usual by lasting."""
    settled = (request for request in log.newest_first() if request.started_at + PATIENCE <= now)
    latest = [request.outcome for request in islice(settled, _LATEST) if request.started_at > now - _RECENT]
    successes = latest.count(RequestOutcome.SUCCESS) + latest.count(RequestOutcome.DENIED)
    successes += min(successes // 2, latest.count(RequestOutcome.REDIRECT))  # more redirects may be a loop
    if 4 * successes >= 3 * len(latest):
        return None
    baseline = log.baseline(now)
    baseline.forget_failures()
    broken = judge(log.since(now - 2 * _RECENT), baseline, now).broken
    if broken is None or broken.path or broken.failed < _LEAST_SHARE * broken.requests:
        return None
    return broken
