"""Selects the requests that a rule judges together."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from core.http_requests import is_asset
from core.model.requests import RequestOutcome
from manager.routing.requests.baseline import Baseline
from manager.routing.requests.failures import Result, by_path

_SEVERAL = 3
_NEGLIGIBLE_SHARE = 0.02
_FRONT_PAGE = "GET /"
_SECTION = re.compile(r"/[^/]*(?:/v[0-9]+)?")


class Group(NamedTuple):
    """The path is empty if the requests may have different ones."""

    results: Sequence[Result]
    path: str = ""


def all_paths(results: Sequence[Result], baseline: Baseline) -> Iterator[Group]:
    """Yield all requests. On a path that has worked, a URL that never has counts once: it may be a broken record."""
    failed_urls = set()
    found = []
    for result in results:
        request = result.request
        if request.url not in failed_urls:
            found.append(result)
        if result.has_failed and baseline.has_worked(request.path) and not baseline.has_url_worked(request):
            failed_urls.add(request.url)
    yield Group(found)


def working_paths(results: Sequence[Result], baseline: Baseline) -> Iterator[Group]:
    working = set(filter(baseline.has_worked, {result.request.path for result in results}))
    return all_paths([result for result in results if result.request.path in working], baseline)


def each_working_path(results: Sequence[Result], baseline: Baseline) -> Iterator[Group]:
    (working,) = working_paths(results, baseline)
    return (Group(own, path) for path, own in by_path(working.results).items() if path)


def several_paths(results: Sequence[Result], baseline: Baseline) -> Iterator[Group]:
    """Yield the working paths without the worst one, which may have become a long poll."""
    (working,) = working_paths(results, baseline)
    failures = Counter(result.request.path for result in working.results if result.has_failed)
    for worst, _ in failures.most_common(1):
        yield Group([result for result in working.results if result.request.path != worst])


def unknown_site(results: Sequence[Result], baseline: Baseline) -> Iterator[Group]:
    """Yield all requests if no path is known, as on a new leader."""
    if not any(outcomes.successes for outcomes in baseline.paths.values()):
        yield Group(results)


def whole_site(results: Sequence[Result], baseline: Baseline) -> Iterator[Group]:
    """Yield the requests to the pages that are lost, if nearly all are. One may stay, such as that of a monitor.

    A path that gives 4xx for another method than GET shows neither that the site is lost, nor that it is there.
    """
    last_results = {result.request.path: result for result in results}
    pages = {path: result for path, result in last_results.items() if path and not is_asset(path)}
    lost = {path for path, result in pages.items() if result.has_failed and _was_found(path, baseline)}
    others = {path: result.request.outcome for path, result in pages.items() if not result.has_failed}
    refused = {path for path, outcome in others.items() if outcome is RequestOutcome.CLIENT_ERROR}
    kept = others.keys() - refused
    if len(lost) >= max(1, _SEVERAL * len(kept)) and _stand_for_the_site(lost, refused, baseline):
        yield Group([result for result in results if result.request.path in lost])


def _was_found(path: str, baseline: Baseline) -> bool:
    return baseline.has_worked(path) and 2 * baseline.of(path).share(RequestOutcome.CLIENT_ERROR) < 1


def _stand_for_the_site(lost: Collection[str], ignored: Collection[str], baseline: Baseline) -> bool:
    """Return whether the paths are more than a page or a section that a release may remove, such as `/api/v1`."""
    sections = set(map(_section_of, lost))
    if len(sections) + (_FRONT_PAGE in lost) >= _SEVERAL:
        return True
    pages = (path for path in baseline.paths if not is_asset(path) and path not in ignored)
    successes = {path: baseline.of(path).successes for path in pages}
    others = successes.keys() - lost
    if len(lost) >= _SEVERAL:
        others = {path for path in others if _section_of(path) not in sections}
    return sum(successes[path] for path in others) <= _NEGLIGIBLE_SHARE * sum(successes.values())


def _section_of(path: str) -> str:
    found = _SECTION.search(path)
    return found[0] if found else path
