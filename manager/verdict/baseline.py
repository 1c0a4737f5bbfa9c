"""Remembers how the requests of a route have ended with the versions that have passed."""

from core.clock import SECOND
from core.model.requests import RequestOutcome, SampledRequest

PATIENCE = 3 * SECOND
"""A request that waits longer than this (ns) for its response is slow, or hangs."""
MAX_PATHS = 500
_MAX_URLS = 2000
_KEPT = 500
_LATEST = (4, 20, 100)
"""These numbers of the latest requests show what has broken shortly before."""
_SLOW = len(RequestOutcome)
"""Stands for a success after `PATIENCE`, as of a long poll."""
_CODES = {
    RequestOutcome.SUCCESS: (RequestOutcome.SUCCESS, _SLOW),
    RequestOutcome.NO_RESPONSE: (RequestOutcome.NO_RESPONSE, _SLOW),
    RequestOutcome.REDIRECT_LOOP: (RequestOutcome.REDIRECT,),
}
_NO_SUCCESS = bytes(set(RequestOutcome) - {RequestOutcome.SUCCESS})
_WORKING = (RequestOutcome.SUCCESS, RequestOutcome.REDIRECT)


class Outcomes:
    """The outcomes of the last requests, one byte for each."""

    __slots__ = ("_codes", "successes")

    def __init__(self, codes: bytes = b"", successes: int = 0) -> None:
        self._codes = codes
        self.successes = successes
        """Of all time, including redirects."""

    def __len__(self) -> int:
        return len(self._codes)

    def after(self, request: SampledRequest) -> "Outcomes":
        has_worked = request.outcome in _WORKING
        code = _SLOW if has_worked and request.waited > PATIENCE else request.outcome
        return Outcomes(self._codes[1 - _KEPT :] + bytes([code]), self.successes + has_worked)

    def at_best(self) -> "Outcomes":
        return Outcomes(self._codes.translate(None, _NO_SUCCESS), self.successes)

    def count(self, outcome: RequestOutcome, last: int = _KEPT) -> int:
        return sum(self._codes.count(code, -last) for code in _CODES.get(outcome, (outcome,)))

    def share(self, outcome: RequestOutcome) -> float:
        """Return the outcome's share of all requests, or of the latest ones if that is more. One alone says little."""
        latest = ((self.count(outcome, last) - 1) / (last - 1) for last in _LATEST)
        return max(self.count(outcome) / max(1, len(self)), *latest)


class Baseline:
    def __init__(self) -> None:
        self.route = Outcomes()
        """Of the paths that have ever worked. Until one has, of all."""
        self.paths: dict[str, Outcomes] = {}
        """The least recently requested path is the first."""
        self._urls: dict[int, None] = {}
        """Those that have worked, in the same order."""

    def copy(self) -> "Baseline":
        copy = Baseline()
        copy.route = self.route
        copy.paths = dict(self.paths)
        copy._urls = dict(self._urls)
        return copy

    def forget_failures(self) -> None:
        self.route = self.route.at_best()
        self.paths = {path: outcomes.at_best() for path, outcomes in self.paths.items()}

    def add(self, request: SampledRequest) -> None:
        if request.path:
            self.paths[request.path] = self.paths.pop(request.path, _NONE).after(request)
        if self.has_worked(request.path) or not self.route.successes:
            self.route = self.route.after(request)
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

    def has_worked(self, path: str) -> bool:
        return not path or self.of(path).successes > 0

    def has_url_worked(self, request: SampledRequest) -> bool:
        return not request.path or request.url in self._urls

    def _forget_paths(self) -> None:
        """Forget a fifth of the paths. Those of crawlers go first: they have worked at most once."""
        for path in sorted(self.paths, key=lambda path: self.paths[path].successes > 1)[: MAX_PATHS // 5]:
            del self.paths[path]


_NONE = Outcomes()
