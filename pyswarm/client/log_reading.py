"""Reads the log of services or tasks from the API. A followed log continues after an interruption."""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from functools import partial
from itertools import groupby
from operator import itemgetter

from core.docker.log_frames import SYSTEM, FrameParser
from pyswarm.client.connection import Client, Parts
from pyswarm.client.errors import ConnectionLost, OperationFailed
from pyswarm.client.followed_log import FollowedLog
from pyswarm.client.log_lines import split
from pyswarm.client.retry import across_restarts

INCOMPLETE = "The log is incomplete."
_PAUSE = 1.0
"""Seconds before a new request."""
_STABLE = 10.0
"""Seconds after which a connection counts as working, so that its end is a new interruption."""
_MOST_FAILURES = 20
"""The number of connections in a row that may break at once."""


class LogBroken(OperationFailed):
    """The daemon has ended the log with an error, which has no code."""


def read_lines(client: Client, path: str, query: Mapping[str, object]) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the number of a stream, and some of its lines. Raises LogBroken."""
    return _lines_in(client.open_stream(path, query))


def _lines_in(chunks: Parts) -> Iterator[tuple[int, list[bytes]]]:
    frames = FrameParser()
    with closing(chunks):  # a tunnel does not leave a manager to which a stream is open
        for chunk in chunks:
            for stream, found in groupby(frames.feed(chunk), itemgetter(0)):
                lines = [data for _, data in found]
                if stream == SYSTEM:
                    raise LogBroken(lines[0].decode(errors="replace").strip())
                yield stream, lines


def follow_lines(
    client: Client, path: str, query: Mapping[str, object], warn: Callable[[str], None]
) -> Iterator[tuple[int, list[bytes]]]:
    """Like `read_lines`, but reconnect, and yield each line once. The lines have timestamps and details.

    `warn` is called once for each interruption. Raises OperationFailed if the log cannot be continued.
    """
    query = {**query, "timestamps": True, "details": True}
    log = FollowedLog(str(query["since"]), query["tail"] not in ("", "all"), client.daemon_time())
    chunks = client.open_stream(path, query)
    failures = 0
    has_warned = False
    while True:
        connected_at = time.monotonic()
        try:
            for stream, found in _lines_in(chunks):
                new = [data for data in found if _is_new(log, data)]
                if new:
                    failures = 0
                    yield stream, new
            return
        except (LogBroken, ConnectionLost) as error:
            has_lasted = time.monotonic() - connected_at > _STABLE
            failures = 1 if has_lasted else failures + 1
            if failures > _MOST_FAILURES:
                raise OperationFailed(f"{error.message}\n{INCOMPLETE}") from None
            if has_lasted or not has_warned:
                warn(f"Reconnecting: {error.message}")
                has_warned = True
        time.sleep(_PAUSE)
        request = partial(client.open_stream, path, {**query, **log.resume()})
        chunks = across_restarts(request, INCOMPLETE, lambda text: None)


def _is_new(log: FollowedLog, data: bytes) -> bool:
    line = split(data)
    return log.is_new(line.details, line.timestamp)
