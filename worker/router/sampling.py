"""Reads a sample of single requests from HAProxy. Unlike its counters, they have paths; unlike its log, open requests.

A sampled request gets a row in one stick table, and its response a row in another. The keys hold the data, and begin
with the request's random id. `gpt0` has the second of a row's creation, so that only new rows are read.

A request that the router has held (`holding.py`) begins at its release, and is reported only with an outcome. Its
client may have left long before, which HAProxy 3 notices only then.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from http import HTTPStatus
from itertools import chain, islice, takewhile, zip_longest

from core.clock import MILLISECOND, SECOND
from core.http_requests import locations_of, outcome_of, path_pattern
from core.model.requests import SAMPLE_RATE, RequestOutcome, SampledRequest

_KEY_LENGTH = 256
# Memory is allocated for each row. The row of an open request cannot expire, so the size exceeds the most connections.
_TABLE = f"stick-table type string len {_KEY_LENGTH} size 200k expire 15s store gpt0"
TABLES = f"""\
backend sampled-requests
  {_TABLE},gpc0
backend sampled-responses
  {_TABLE}
"""

# Only `http-after-response` sees the router's own errors, and in version 2.6 only its conditions can raise a counter.
# Its action changes nothing; `allow` would skip the frontend's rules.
# `http_fail_cnt` would not do: in version 3.0, it includes clients that have left.
_NO_QUERY = """regsub('"[?].*"',?)"""
RULES = f"""\
  acl is_sampled sc1_tracked
  acl has_row var(txn.sample) -m found
  http-request set-var(txn.rate) be_sess_rate
  http-request set-var(txn.sample) rand if {{ rand,mod(txn.rate) lt {SAMPLE_RATE} }}
  http-request set-var-fmt(txn.row) "%[var(txn.sample)] %[date(0,ms)] %[be_name]%[var(req.hold)] %[pathq,crc32] \
%[method] %[var(txn.scheme)]://%[req.fhdr(host),field(1,/)]%[pathq]" if has_row
  http-request track-sc1 var(txn.row),{_NO_QUERY} table sampled-requests if has_row
  http-request sc-set-gpt0(1) date if is_sampled
  http-response set-var-fmt(txn.row) "%[var(txn.sample)] %[date(0,ms)] %[srv_name] %[status] \
g%[res.hdr_val(grpc-status)] l%[res.fhdr(location)]" if is_sampled
  http-response track-sc2 var(txn.row),{_NO_QUERY} table sampled-responses if is_sampled
  http-response sc-set-gpt0(2) date if is_sampled
  http-after-response strict-mode on if is_sampled {{ status ge 500 }} !{{ sc2_tracked }} {{ sc1_inc_gpc0 gt 0 }}
"""

# `show table` writes a backslash before each space of a key.
_REQUEST = re.compile(
    r"key=(?P<id>\d+)\\ (?P<time>\d+)\\ route(?P<backend>\d+)(?P<hold>[a-z]*)\\ (?P<url>\d+)\\ "
    r"(?P<method>[^\s\\]+)\\ (?P<location>https?://[^\s/]*(?P<path>[^\s?]*)\??) use=.* gpc0=(?P<errors>\d+)"
)
_RESPONSE = re.compile(
    r"key=(?P<id>\d+)\\ (?P<time>\d+)\\ (?P<server>[^\s\\]+)\\ (?P<status>\d+)\\ g(?P<grpc>\d*)\S*\\ l(?P<location>\S*)"
)
_LONGEST_LOCATION = _KEY_LENGTH - 100
"""The keys may have cut longer ones, and so have made them equal."""
_MAX_NEW = 4 * SAMPLE_RATE
"""Of all routes together in one reading. This limits the work of the leader."""
_FOLLOWED_FOR = 120 * SECOND


@dataclass(frozen=True, slots=True)
class Sampled:
    request: SampledRequest
    backend: int
    method: str
    location: str
    was_held: bool
    server: str = ""


class Sampler:
    """Joins the rows of one worker process. Times are nanoseconds since the epoch."""

    def __init__(self) -> None:
        self._known: dict[int, Sampled] = {}
        """By their ids, the oldest first."""
        self._read_at = 0

    def commands(self) -> list[str]:
        """Return the commands whose output `take` needs."""
        return [
            f"show table sampled-requests data.gpt0 ge {self._first_second}",
            "show table sampled-requests data.gpc0 gt 0",
            f"show table sampled-responses data.gpt0 ge {self._first_second}",
        ]

    def take(self, output: str, asked_at: int) -> list[Sampled]:
        """Return the requests that are new, or have a new outcome."""
        rows = list(_REQUEST.finditer(output))
        changed = {item.request.id: item for item in map(_request_of, _fair_share(self._new_rows(rows)))}
        self._known.update(changed)
        changed = {key: item for key, item in changed.items() if not item.was_held}
        for item in self._with_outcomes(rows, output):
            changed[item.request.id] = self._known[item.request.id] = item
        self._read_at = asked_at
        self._forget(asked_at - _FOLLOWED_FOR)
        return list(changed.values())

    @property
    def _first_second(self) -> int:
        """Readings overlap, because the clocks of HAProxy's threads lag a little."""
        return max(0, (self._read_at - SECOND // 4) // SECOND)

    def _new_rows(self, rows: list[re.Match[str]]) -> list[re.Match[str]]:
        since = self._first_second * SECOND
        unknown = {row["id"]: row for row in rows if int(row["id"]) not in self._known}
        return [row for row in unknown.values() if int(row["time"]) * MILLISECOND >= since]

    def _with_outcomes(self, rows: list[re.Match[str]], output: str) -> Iterator[Sampled]:
        for row in _RESPONSE.finditer(output):
            item = self._known.get(int(row["id"]))
            if item is not None and item.request.outcome is RequestOutcome.NO_RESPONSE:
                yield _with_response(item, row)
        for row in rows:
            item = self._known.get(int(row["id"]))
            if int(row["errors"]) and item is not None and item.request.outcome is not RequestOutcome.SERVER_ERROR:
                yield replace(item, request=replace(item.request, outcome=RequestOutcome.SERVER_ERROR))

    def _forget(self, before: int) -> None:
        old = takewhile(lambda item: item.request.started_at < before, self._known.values())
        for item in list(old):
            del self._known[item.request.id]


def _fair_share(rows: list[re.Match[str]]) -> list[re.Match[str]]:
    """Return at most `_MAX_NEW` rows. The routes take turns, so that a quiet one loses none."""
    by_backend: dict[str, list[re.Match[str]]] = {}
    for row in rows:
        by_backend.setdefault(row["backend"], []).append(row)
    turns = chain.from_iterable(zip_longest(*by_backend.values()))
    return list(islice(filter(None, turns), _MAX_NEW))


def _request_of(row: re.Match[str]) -> Sampled:
    path = path_pattern(row["method"], row["path"])
    request = SampledRequest(int(row["id"]), int(row["time"]) * MILLISECOND, path, url=int(row["url"]))
    return Sampled(request, int(row["backend"]), row["method"], row["location"], bool(row["hold"]))


def _with_response(item: Sampled, row: re.Match[str]) -> Sampled:
    status = int(row["status"])
    outcome = outcome_of(status, int(row["grpc"] or 0))
    waited = max(0, int(row["time"]) * MILLISECOND - item.request.started_at)
    request = replace(
        item.request, outcome=outcome, waited=waited, is_unavailable=status == HTTPStatus.SERVICE_UNAVAILABLE
    )
    if len(item.location) <= _LONGEST_LOCATION:
        location = row["location"] if outcome is RequestOutcome.REDIRECT else ""
        source, target = locations_of(item.method, item.location, location)
        request = replace(request, source=source, target=target)
    return replace(item, request=request, server=row["server"])
