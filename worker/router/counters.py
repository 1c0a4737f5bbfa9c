"""Reads HAProxy's statistics, and computes the traffic of routes from their increase."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import NamedTuple

from core.clock import SECOND
from core.model.router_messages import RouteTraffic
from worker.router.outliers import Tally

BACKEND = "BACKEND"
"""The name in the row of a backend itself."""
_PREFIX = "route"
_RESPONSES = ("hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx", "hrsp_5xx", "hrsp_other")
_ACTIVITY = ("stot", "scur", "act", "wretr", "wredis", *_RESPONSES)
_MILLISECOND = SECOND // 1000

TrafficKey = tuple[str, str, bool]
"""A service's id, a route's key, and whether the servers are canaries."""


class Counts(NamedTuple):
    requests: int = 0
    client_errors: int = 0
    server_errors: int = 0
    failed_connections: int = 0
    response_errors: int = 0
    aborts: int = 0
    unanswered: int = 0
    """The requests that reached a server, and ended without a response. Too low while responses are being sent."""


class Row(NamedTuple):
    """The statistics of a server. The row of a backend counts only the requests for which it had no server."""

    counts: Counts = Counts()
    in_flight: int = 0
    latency: int = 0
    is_refusing: bool = False
    is_down: bool = False
    tally: Tally = Tally()


def activity(table: str) -> dict[str, tuple[str, ...]]:
    """Return, by HAProxy's id of each backend, figures of which at least one changes if its servers' rows change."""
    header, *lines = table.splitlines()
    columns = header.split(",")
    positions = [columns.index(name) for name in _ACTIVITY]
    select, id_position, last = itemgetter(*positions), columns.index("iid"), max(positions) + 1
    rows = (line.split(",", last) for line in lines if line.startswith(_PREFIX))
    return {row[id_position]: select(row) for row in rows}


def rows_of(tables: str) -> dict[tuple[int, str], Row]:
    """Return the rows by backend and name. In `tables`, each backend follows its servers."""
    header, *lines = tables.splitlines()
    columns = header.removeprefix("# ").split(",")
    rows = {}
    unanswered = 0
    for line in lines:
        if not line.startswith(_PREFIX):
            continue
        row = dict(zip(columns, line.split(","), strict=False))
        key = (int(row["pxname"].removeprefix(_PREFIX)), row["svname"])
        if row["svname"] == BACKEND:
            without_server = max(0, int(row["econ"]) - unanswered)
            rows[key], unanswered = Row(Counts(without_server, 0, without_server)), 0
        else:
            rows[key] = _server_row(row)
            unanswered += int(row["econ"])
    return rows


def increase(key: TrafficKey, old: Row, new: Row, misses_failures: bool) -> RouteTraffic:
    """Return the traffic between two readings of a row.

    HAProxy often counts a response error or an abort twice if no response has begun, and otherwise once. Before
    version 3.0, it `misses_failures`: it counts nothing if it passes a task's closed connection on to the client, so
    such a request is only unanswered. Later versions omit only a client that has left before the task had its request.
    """
    more = Counts(*(max(0, b - a) for a, b in zip(old.counts, new.counts, strict=True)))
    counted = more.response_errors + more.aborts
    unanswered = min(more.unanswered, counted)
    failed = round(unanswered * more.response_errors / max(counted, 1))
    aborted = unanswered - failed
    # Each request that was in flight at the old reading may have lowered `unanswered` there, or was counted before it.
    dropped = max(0, more.unanswered - counted - old.in_flight) if misses_failures else 0
    server_errors = more.server_errors + dropped + max(failed, more.response_errors - failed)
    return RouteTraffic(
        *key,
        requests=max(more.requests + dropped + failed, server_errors),
        client_errors=more.client_errors,
        server_errors=server_errors,
        failed_connections=more.failed_connections,
        latency=new.latency,
        aborts=max(aborted, more.aborts - aborted),
        broken_off=server_errors - more.server_errors - failed,
    )


def report(
    increases: Iterable[RouteTraffic],
    refusing: Mapping[TrafficKey, tuple[str, ...]],
    reported: Mapping[TrafficKey, tuple[str, ...]],
) -> Iterator[RouteTraffic]:
    """Yield the sum for each key that has traffic, or other refusing tasks than those `reported`."""
    parts: dict[TrafficKey, list[RouteTraffic]] = {
        key: [] for key in (*refusing, *reported) if refusing.get(key) != reported.get(key)
    }
    for part in increases:
        if part.requests or part.failed_connections or part.aborts or part.held or part.hold_failures:
            parts.setdefault((part.service_id, part.route_key, part.is_canary), []).append(part)
    for key, found in parts.items():
        yield replace(_sum(key, found), refusing=refusing.get(key, ()))


def _server_row(row: Mapping[str, str]) -> Row:
    failed = int(row["econ"])  # these requests got HAProxy's own 503
    responses = sum(int(row[name]) for name in _RESPONSES)
    failed_connections = failed + int(row["wretr"]) + int(row["wredis"])
    counts = Counts(
        requests=responses + failed,
        client_errors=int(row["hrsp_4xx"]),
        server_errors=int(row["hrsp_5xx"]) + failed,
        failed_connections=failed_connections,
        response_errors=int(row["eresp"]),
        aborts=int(row["cli_abrt"]),
        unanswered=int(row["stot"]) - int(row["scur"]) - responses - failed_connections,
    )
    # A server that was removed and returns is "UP 1/3" until its next check, which can take as long as `inter`.
    is_refusing = row["status"].startswith(("DOWN", "UP 1/")) and "refused" in row["last_chk"]
    is_down = row["status"].startswith("DOWN")
    # The checks of HAProxy deal with failed connections.
    tally = Tally(int(row["stot"]) - failed_connections, responses - int(row["hrsp_4xx"]) - int(row["hrsp_5xx"]))
    return Row(counts, int(row["scur"]), int(row["rtime"]) * _MILLISECOND, is_refusing, is_down, tally)


def _sum(key: TrafficKey, parts: Sequence[RouteTraffic]) -> RouteTraffic:
    requests = sum(part.requests for part in parts)
    return RouteTraffic(
        *key,
        requests=requests,
        client_errors=sum(part.client_errors for part in parts),
        server_errors=sum(part.server_errors for part in parts),
        failed_connections=sum(part.failed_connections for part in parts),
        latency=sum(part.latency * part.requests for part in parts) // max(requests, 1),
        aborts=sum(part.aborts for part in parts),
        broken_off=sum(part.broken_off for part in parts),
        held=sum(part.held for part in parts),
        hold_failures=sum(part.hold_failures for part in parts),
    )
