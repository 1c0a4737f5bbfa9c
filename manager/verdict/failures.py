"""Decides for each request whether it has failed in a certain way. Some ways show only beside the other requests."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from core.model.requests import RequestOutcome, SampledRequest
from manager.verdict.baseline import PATIENCE

_SIGNS_OF_A_HANG = (RequestOutcome.NO_RESPONSE, RequestOutcome.SERVER_ERROR)
"""A proxy of the application may end some hanging requests with 504."""
_MAX_REDIRECTS = 20
"""Browsers give up after this number."""


class Result(NamedTuple):
    request: SampledRequest
    has_failed: bool


def results_of(requests: Sequence[SampledRequest], outcome: RequestOutcome, now: int) -> list[Result]:
    """Return whether each request has the outcome, where this is known. Return no results if none has it."""
    if outcome is RequestOutcome.NO_RESPONSE:
        known = [request for request in requests if request.started_at + PATIENCE <= now]
        failed = _hanging(requests)
    else:
        known = [request for request in requests if request.outcome is not RequestOutcome.NO_RESPONSE]
        is_loop = outcome is RequestOutcome.REDIRECT_LOOP
        failed = _endless_redirects(known) if is_loop else {item.id for item in known if item.outcome is outcome}
    if not any(request.id in failed for request in known):
        return []
    return [Result(request, request.id in failed) for request in known]


def count_failed(results: Iterable[Result]) -> int:
    return sum(result.has_failed for result in results)


def by_path(results: Iterable[Result]) -> dict[str, list[Result]]:
    found: dict[str, list[Result]] = {}
    for result in results:
        found.setdefault(result.request.path, []).append(result)
    return found


def _hanging(requests: Sequence[SampledRequest]) -> set[int]:
    """Return the ids of the requests whose path has given no response since. Others are slow, or were abandoned."""
    unanswered = [request for request in requests if request.outcome is RequestOutcome.NO_RESPONSE]
    answered_at = {request.path: 0 for request in unanswered}
    for request in requests:
        if request.path in answered_at and request.outcome not in _SIGNS_OF_A_HANG:
            answered_at[request.path] = max(answered_at[request.path], request.started_at + request.waited)
    return {request.id for request in unanswered if request.started_at >= answered_at[request.path]}


def _endless_redirects(requests: Sequence[SampledRequest]) -> set[int]:
    """Return the ids of the redirects after which only further redirects follow."""
    # A page may set a cookie, and redirect to itself once. So only those count that no other response follows.
    ended_at = {item.path: item.started_at for item in requests if item.outcome is not RequestOutcome.REDIRECT}
    redirects = [item for item in requests if item.source and item.started_at > ended_at.get(item.path, 0)]
    targets = {request.source: request.target for request in redirects}
    for _ in range(_MAX_REDIRECTS):
        targets = {source: target for source, target in targets.items() if target in targets}
    return {request.id for request in redirects if request.source in targets}
