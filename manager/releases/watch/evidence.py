"""Names the paths that have become worse, including those that fail no release."""

from collections.abc import Iterator, Sequence

from core.model.requests import Evidence, Regression, RequestOutcome, SampledRequest
from core.significance import significance
from manager.routing.requests.baseline import Baseline
from manager.routing.requests.failures import by_path, count_failed, results_of

_MAX_NAMED = 5
_LEAST_SIGNIFICANCE = 8
_BY_SEVERITY = (
    RequestOutcome.SERVER_ERROR,
    RequestOutcome.REDIRECT_LOOP,
    RequestOutcome.NO_RESPONSE,
    RequestOutcome.CLIENT_ERROR,
    RequestOutcome.DENIED,
    RequestOutcome.REDIRECT,
)
_NEVER_INTENDED = _BY_SEVERITY[:3]


def evidence_of(route_key: str, requests: Sequence[SampledRequest], baseline: Baseline, now: int) -> Evidence:
    worse: dict[str, Regression] = {}
    for outcome in _BY_SEVERITY:
        for regression in _regressions(route_key, requests, outcome, baseline, now):
            worse.setdefault(regression.path, regression)
    if len(worse) > 1:  # failed connections have no path, and are mostly those of the other ones
        worse.pop("", None)
    paths = {request.path for request in requests if request.path}
    return Evidence(len(requests), len(paths), len(worse), tuple(worse.values()))


def combined(parts: Sequence[Evidence]) -> Evidence:
    """Return the evidence of several routes, with only the worst paths."""
    worse = [regression for part in parts for regression in part.worst]
    worse.sort(key=lambda item: (not item.requests_before, _BY_SEVERITY.index(item.outcome), -item.failed))
    requests = sum(part.requests for part in parts)
    return Evidence(requests, sum(part.paths for part in parts), len(worse), tuple(worse[:_MAX_NAMED]))


def _regressions(
    route_key: str, requests: Sequence[SampledRequest], outcome: RequestOutcome, baseline: Baseline, now: int
) -> Iterator[Regression]:
    """Yield the paths that now always, or clearly more often, have the outcome. Skip a stray one that is usual."""
    has_successes = any(request.outcome is RequestOutcome.SUCCESS for request in requests)
    fewest = 2 if has_successes and baseline.route.count(outcome) else 1
    for path, results in by_path(results_of(requests, outcome, now)).items():
        before = baseline.of(path)
        failed = count_failed(results)
        if not (baseline.has_worked(path) or outcome in _NEVER_INTENDED):
            continue
        usual = baseline.usual_share(path, outcome, any(item.has_failed and item.request.target for item in results))
        is_new = fewest <= failed == len(results) and not usual
        if is_new or significance(failed, len(results), usual) >= _LEAST_SIGNIFICANCE:
            yield Regression(route_key, path, outcome, failed, len(results), before.count(outcome), len(before))
