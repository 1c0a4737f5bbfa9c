"""Reads the log of a stack, service or task for the browser."""

import re
from collections.abc import AsyncIterator, Iterator

from core.docker.log_frames import STDERR, STDOUT, SYSTEM, FrameParser, error_text
from core.errors import Unavailable
from core.text import printable
from pyswarm.client.formatting import seconds_of
from pyswarm.client.log_lines import Details, split
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.views.parts import View
from pyswarm.dashboard.views.tasks import name_of, node_name

TAIL = 1000
"""The maximum number of old lines from each task."""
_QUERY = {"stdout": True, "stderr": True, "follow": True, "timestamps": True, "details": True, "tail": TAIL}
_COLOURS = re.compile(r"\x1b\[[0-9;:]*[A-Za-z]")
"""Sequences with which programs set colours and move the cursor."""
_ERROR = error_text("").strip()
"""If an error ends a log without frames, the last line begins with this text."""


async def read_log(daemon: Daemon, cluster: Cluster, path: str, is_framed: bool) -> AsyncIterator[list[View]]:
    """Yield the old lines of the log at `path` of the API, then new lines until its service or task is removed.

    `is_framed` is false for tasks with a terminal. Raises the errors of Daemon, and Unavailable if the daemon ends the
    log, such as after a change of the leader.
    """
    frames, rest = FrameParser(), b""
    async for part in daemon.stream(path, _QUERY):
        if is_framed:
            found = list(frames.feed(part))
        else:
            *whole, rest = (rest + part).split(b"\n")
            found = [(SYSTEM if line.startswith(_ERROR) else STDOUT, line) for line in whole]
        if lines := list(_lines(cluster, [item for item in found if item[0] != SYSTEM])):
            yield lines
        if errors := [data for stream, data in found if stream == SYSTEM]:
            raise Unavailable(_shown(errors[0]))


def _lines(cluster: Cluster, found: list[tuple[int, bytes]]) -> Iterator[View]:
    for stream, data in found:
        line = split(data)
        details = Details.of(line.details)
        task = cluster.tasks.get(details.task_id)
        service = cluster.services.get(details.service_id)
        yield {
            "at": seconds_of(line.timestamp),
            "task": name_of(cluster, task) if task else service["Spec"]["Name"] if service else "",
            "node": node_name(cluster.nodes, details.node_id),
            "text": _shown(line.text),
            **({"error": True} if stream == STDERR else {}),
        }


def _shown(data: bytes) -> str:
    return printable(_COLOURS.sub("", data.decode(errors="replace").rstrip("\r\n")))
