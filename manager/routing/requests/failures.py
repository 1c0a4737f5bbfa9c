"""Decides for each request whether it has failed in a certain way. Some ways show only beside the other requests."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from core.http_requests import is_get
from core.model.requests import RequestOutcome, SampledRequest
from manager.routing.requests.baseline import PATIENCE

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
        failed = _hanging(requests, now)
    else:
        known = [request for request in requests if request.outcome is not RequestOutcome.NO_RESPONSE]
        if outcome is RequestOutcome.REDIRECT_LOOP:
            failed = _endless_redirects(known)
        elif outcome is RequestOutcome.CLIENT_ERROR:  # a new version may well refuse the forms and calls of old pages
            failed = _ending_with([request for request in known if is_get(request.path)], outcome)
        else:
            failed = _ending_with(known, outcome)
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


def _hanging(requests: Sequence[SampledRequest], now: int) -> set[int]:
    """Return the ids of the requests whose path has given no response since, for twice as long as its responses take.

    The others are slow, or were abandoned.
    """
    unanswered = [request for request in requests if request.outcome is RequestOutcome.NO_RESPONSE]
    answered_at = {request.path: 0 for request in unanswered}
    longest_wait = dict(answered_at)
    for request in requests:
        if request.path in answered_at and request.outcome not in _SIGNS_OF_A_HANG:
            answered_at[request.path] = max(answered_at[request.path], request.started_at + request.waited)
            longest_wait[request.path] = max(longest_wait[request.path], request.waited)
    overdue = (request for request in unanswered if now >= answered_at[request.path] + 2 * longest_wait[request.path])
    return {request.id for request in overdue if request.started_at >= answered_at[request.path]}


def _ending_with(requests: Sequence[SampledRequest], outcome: RequestOutcome) -> set[int]:
    """Return the ids of the requests with this outcome, and of the redirects to a location that gives no other."""
    locations = {request.source for request in requests if request.outcome is outcome and request.source}
    if locations:
        locations -= {request.source for request in requests if request.outcome is not outcome}
    return {request.id for request in requests if request.outcome is outcome or request.target in locations}


def _endless_redirects(requests: Sequence[SampledRequest]) -> set[int]:
    """Return the ids of the redirects after which only further redirects follow."""
    # A page may set a cookie, and redirect to itself once. So only those count that no other response follows.
    ended_at = {item.path: item.started_at for item in requests if item.outcome is not RequestOutcome.REDIRECT}
    redirects = [item for item in requests if item.target and item.started_at > ended_at.get(item.path, 0)]
    targets: dict[int, set[int]] = {request.source: set() for request in redirects}
    for request in redirects:
        targets[request.source].add(request.target)
    for _ in range(_MAX_REDIRECTS):
        targets = {source: found for source, found in targets.items() if found <= targets.keys()}
    return {request.id for request in redirects if request.source in targets}
