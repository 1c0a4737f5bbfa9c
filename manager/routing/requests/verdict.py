"""Decides whether the requests of a route fail where they worked before.

All rules have one form: failures must be too many for chance, must have lasted for some time, and must still go on.
The more likely an innocent explanation is, the longer is the time.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

from core.clock import SECOND
from core.model.requests import Regression, RequestOutcome, SampledRequest
from core.significance import significance
from manager.routing.requests import groups
from manager.routing.requests.baseline import Baseline
from manager.routing.requests.failures import Result, count_failed, results_of
from manager.routing.requests.groups import Group

_LEAST_SIGNIFICANCE = 12
"""Chance reaches this in fewer than one of 100,000 comparisons. A watch makes many."""
_SUSPICIOUS = 9
"""From this significance on, further requests are worth waiting for."""
_SUSPICION_TIME = 60 * SECOND
"""The longest wait (ns) for the next failure."""
_ENOUGH_SUCCESSES = 6
"""From this number on, only significant failures prolong a watch."""
_UNSEEN_REQUESTS = 5
"""A short baseline says little, so it counts as if one of so many further requests had failed."""
_WELL_KNOWN = 20
"""A path with so many earlier requests will probably get more soon."""
_LATER_PART = 0.2
"""So many of a rule's fewest failures must be in the later half of their time. A burst and a stray one have fewer."""


class Rule(NamedTuple):
    outcome: RequestOutcome
    groups: Callable[[Sequence[Result], Baseline], Iterator[Group]]
    share: float
    """Of the requests that would have worked before."""
    fewest: int
    seconds: int


RULES = (
    Rule(RequestOutcome.SERVER_ERROR, groups.working_paths, share=0.5, fewest=10, seconds=3),
    Rule(RequestOutcome.SERVER_ERROR, groups.working_paths, share=0.7, fewest=4, seconds=15),
    Rule(RequestOutcome.SERVER_ERROR, groups.working_paths, share=0.05, fewest=10, seconds=10),
    Rule(RequestOutcome.SERVER_ERROR, groups.each_working_path, share=0.7, fewest=6, seconds=15),
    Rule(RequestOutcome.SERVER_ERROR, groups.unknown_site, share=0.5, fewest=10, seconds=3),
    Rule(RequestOutcome.SERVER_ERROR, groups.all_paths, share=0.05, fewest=20, seconds=20),
    Rule(RequestOutcome.REDIRECT_LOOP, groups.working_paths, share=0.5, fewest=4, seconds=3),
    Rule(RequestOutcome.REDIRECT_LOOP, groups.each_working_path, share=0.7, fewest=6, seconds=15),
    Rule(RequestOutcome.REDIRECT_LOOP, groups.unknown_site, share=0.7, fewest=10, seconds=15),
    Rule(RequestOutcome.NO_RESPONSE, groups.several_paths, share=0.4, fewest=5, seconds=15),
    Rule(RequestOutcome.NO_RESPONSE, groups.working_paths, share=0.4, fewest=5, seconds=35),
    Rule(RequestOutcome.NO_RESPONSE, groups.each_working_path, share=0.7, fewest=6, seconds=35),
    Rule(RequestOutcome.NO_RESPONSE, groups.all_paths, share=0.5, fewest=10, seconds=65),
    Rule(RequestOutcome.CLIENT_ERROR, groups.whole_site, share=0.7, fewest=6, seconds=5),
)
_OUTCOMES = {rule.outcome for rule in RULES}


class Verdict(NamedTuple):
    broken: Regression | None = None
    """The requests since their failures began, if a rule is met."""
    lasted: int = 0
    """The time (ns) from the first to the last of these failures."""
    is_doubtful: bool = False
    """Whether a rule is met, or would be if the requests went on like this."""


def judge(requests: Sequence[SampledRequest], baseline: Baseline, now: int) -> Verdict:
    """Compare the requests, which are sorted by their starts, with the baseline."""
    results = {outcome: results_of(requests, outcome, now) for outcome in _OUTCOMES}
    usual = {outcome: _usual_shares(baseline, outcome, results[outcome]) for outcome in _OUTCOMES}
    is_doubtful = False
    for rule in RULES:
        if not results[rule.outcome]:
            continue
        for group in rule.groups(results[rule.outcome], baseline):
            verdict = _apply(rule, group, usual[rule.outcome], baseline, now)
            if verdict.broken:
                return verdict
            is_doubtful |= verdict.is_doubtful
    failed = {item.request.id for outcome in _OUTCOMES for item in results[outcome] if item.has_failed}
    return Verdict(is_doubtful=is_doubtful or _few_mostly_fail(requests, failed, baseline, now))


def _few_mostly_fail(requests: Sequence[SampledRequest], failed: set[int], baseline: Baseline, now: int) -> bool:
    """Return whether too few requests have succeeded to outweigh those that have not. `failed` has their ids."""
    successes = sum(request.outcome not in _OUTCOMES and request.id not in failed for request in requests)
    if successes >= _ENOUGH_SUCCESSES:
        return False
    times = []
    for request in requests:
        is_open = request.outcome is RequestOutcome.NO_RESPONSE and not successes
        could_work = baseline.has_worked(request.path) or request.outcome is not RequestOutcome.CLIENT_ERROR
        is_usual = baseline.of(request.path).share(request.outcome) >= 1 / 2
        if (request.id in failed or is_open) and could_work and not is_usual:
            times.append(request.started_at)
    return bool(times) and 2 * len(times) > successes and now < times[-1] + _SUSPICION_TIME


def _apply(rule: Rule, group: Group, usual: Mapping[str, float], baseline: Baseline, now: int) -> Verdict:
    if not count_failed(group.results):
        return Verdict()

    def excess(result: Result) -> float:
        expected = usual[result.request.path]
        return result.has_failed - expected - rule.share * (1 - expected)

    results = _since_onset(group.results, excess)
    times = [result.request.started_at for result in results if result.has_failed]
    if not times:
        return Verdict()
    middle = (times[0] + results[-1].request.started_at) // 2
    later = [result for result in results if result.request.started_at >= middle]
    if sum(map(excess, later)) <= 0 or count_failed(later) < _LATER_PART * min(len(times), rule.fewest):
        return Verdict()
    found = significance(len(times), len(results), fmean(usual[result.request.path] for result in results))
    lasted = times[-1] - times[0]
    if found >= _LEAST_SIGNIFICANCE and len(times) >= rule.fewest and lasted >= rule.seconds * SECOND:
        before = baseline.of(group.path)
        counts = (len(times), len(results), before.count(rule.outcome), len(before))
        return Verdict(Regression("", group.path, rule.outcome, *counts), lasted, is_doubtful=True)
    is_suspicious = found >= _SUSPICIOUS or _is_first_failure(rule.outcome, group, baseline)
    return Verdict(is_doubtful=is_suspicious and now < times[-1] + _SUSPICION_TIME)


def _is_first_failure(outcome: RequestOutcome, group: Group, baseline: Baseline) -> bool:
    """Return whether a well-known path has only failed, on a route that never has. A client may leave at any time."""
    if not group.path or outcome is RequestOutcome.NO_RESPONSE or baseline.route.count(outcome):
        return False
    return len(baseline.of(group.path)) >= _WELL_KNOWN and count_failed(group.results) == len(group.results)


def _usual_shares(baseline: Baseline, outcome: RequestOutcome, results: Sequence[Result]) -> Mapping[str, float]:
    """Return how often each path would have the outcome anyway. It may have had no request since the site broke."""
    least = max(baseline.route.share(outcome), 1 / (len(baseline.route) + _UNSEEN_REQUESTS))
    redirected = {request.path for request, has_failed in results if has_failed and request.target}
    paths = {result.request.path for result in results}
    return {path: max(least, baseline.usual_share(path, outcome, path in redirected)) for path in paths}


def _since_onset(results: Sequence[Result], excess: Callable[[Result], float]) -> Sequence[Result]:
    """Return the last results that have the largest sum of their excess, as in a CUSUM chart. They may be none."""
    onset = 0
    total = 0.0
    for position, result in enumerate(results):
        total += excess(result)
        if total <= 0:
            onset = position + 1
            total = 0.0
    return results[onset:]
