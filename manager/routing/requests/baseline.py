"""Remembers how the requests of a route have ended with the versions that have passed."""

from dataclasses import dataclass, replace

from core.clock import SECOND
from core.model.requests import RequestOutcome, SampledRequest

PATIENCE = 3 * SECOND
"""A request that waits longer than this (ns) for its response is slow, or hangs."""
MAX_PATHS = 500
_MAX_URLS = 2000
_KEPT = 500
_LATEST = (4, 20)
"""These numbers of the latest seconds with requests show what has broken shortly before."""
_SLOW = len(RequestOutcome)
"""Stands for a success after `PATIENCE`, as of a long poll."""
_CODES = {
    RequestOutcome.SUCCESS: (RequestOutcome.SUCCESS, _SLOW),
    RequestOutcome.NO_RESPONSE: (RequestOutcome.NO_RESPONSE, _SLOW),
}
_NO_SUCCESS = bytes(set(RequestOutcome) - {RequestOutcome.SUCCESS})
_WORKING = (RequestOutcome.SUCCESS, RequestOutcome.REDIRECT)


@dataclass(slots=True)
class Outcomes:
    """The outcomes of the last requests, one byte for each. Instances do not change."""

    codes: bytes = b""
    successes: int = 0
    """Of all time, including redirects."""
    latest: bytes = b""
    """Has only one request of each second, so that a burst of errors does not look like an outage."""
    second: int = 0

    def __len__(self) -> int:
        return len(self.codes)

    def after(self, request: SampledRequest, is_repeat: bool = False) -> Outcomes:
        """Return the outcomes with one more. With `is_repeat`, it takes the place of the latest one."""
        has_worked = request.outcome in _WORKING
        code = bytes([_SLOW if has_worked and request.waited > PATIENCE else request.outcome])
        second = max(self.second, request.started_at // SECOND)
        latest = self.latest
        if is_repeat:
            latest = latest[:-1] + code
        elif second > self.second:
            latest = latest[1 - _LATEST[-1] :] + code
        return Outcomes(self.codes[1 - _KEPT :] + code, self.successes + has_worked, latest, second)

    def at_best(self) -> Outcomes:
        """Return only the successes. If failures have displaced them all, one stands for them."""
        codes = self.codes.translate(None, _NO_SUCCESS) or bytes([RequestOutcome.SUCCESS]) * min(1, self.successes)
        return Outcomes(codes, self.successes)

    def count(self, outcome: RequestOutcome) -> int:
        return _count(self.codes, outcome)

    def share(self, outcome: RequestOutcome) -> float:
        """Return the outcome's share of all requests, or of the latest ones if that is more. One alone says little."""
        if not (total := self.count(outcome)):
            return 0.0
        return max(total / len(self), *((_count(self.latest[-last:], outcome) - 1) / (last - 1) for last in _LATEST))


def _count(codes: bytes, outcome: RequestOutcome) -> int:
    return sum(map(codes.count, _CODES.get(outcome, (outcome,))))


class Baseline:
    def __init__(self) -> None:
        self.all_paths = Outcomes()
        self.route = Outcomes()
        """Of the paths that have ever worked. Until one has, of all."""
        self.paths: dict[str, Outcomes] = {}
        """The least recently requested path is the first."""
        self._last_path = ""
        self._urls: dict[int, None] = {}
        """Those that have worked, in the same order."""

    def copy(self) -> Baseline:
        """Return a copy for later requests, without the route's latest outcomes. Old ones show no present outage."""
        copy = Baseline()
        copy.all_paths = self.all_paths
        copy.route = replace(self.route, latest=b"")
        copy.paths = dict(self.paths)
        copy._urls = dict(self._urls)
        return copy

    def forget_failures(self) -> None:
        self.route = self.route.at_best()
        self.paths = {path: outcomes.at_best() for path, outcomes in self.paths.items()}

    def add(self, request: SampledRequest) -> None:
        self.all_paths = self.all_paths.after(request)
        if request.path:
            self.paths[request.path] = self.paths.pop(request.path, _NONE).after(request)
        if self.has_worked(request.path) or not self.route.successes:
            # One path's errors, as when a visitor retries a form, say nothing about the other paths.
            is_repeat = bool(request.path) and request.path == self._last_path
            self.route = self.route.after(request, is_repeat)
            self._last_path = request.path
        if request.outcome in _WORKING:
            self._urls.pop(request.url, None)
            self._urls[request.url] = None
        if len(self._urls) > _MAX_URLS:
            del self._urls[next(iter(self._urls))]
        if len(self.paths) > MAX_PATHS:
            self._forget_paths()

    def of(self, path: str) -> Outcomes:
        """Return the outcomes of a path. A request without a path is compared with the whole route."""
        return self.paths.get(path, _NONE) if path else self.route

    def usual_share(self, path: str, outcome: RequestOutcome, after_redirect: bool) -> float:
        """Return how often the path had the outcome. Where its earlier redirects have led is unknown."""
        outcomes = self.of(path)
        return min(1.0, outcomes.share(outcome) + after_redirect * outcomes.share(RequestOutcome.REDIRECT))

    def has_worked(self, path: str) -> bool:
        return not path or self.of(path).successes > 0

    def has_url_worked(self, request: SampledRequest) -> bool:
        return not request.path or request.url in self._urls

    def _forget_paths(self) -> None:
        """Forget a fifth of the paths. Those of crawlers go first: they have worked at most once."""
        for path in sorted(self.paths, key=lambda path: self.paths[path].successes > 1)[: MAX_PATHS // 5]:
            del self.paths[path]


_NONE = Outcomes()
