"""Parses the lines of a service's log, as the API sends them with timestamps and details."""

from dataclasses import dataclass
from typing import NamedTuple

_PREFIX = "com.docker.swarm."


class LogLine(NamedTuple):
    timestamp: str
    details: str
    text: bytes


def split(data: bytes) -> LogLine:
    """Parse a line of the form `timestamp details text`."""
    stamp, rest = data.split(b" ", 1) if b" " in data else (b"", data)
    details, _, text = rest.partition(b" ")
    return LogLine(stamp.decode(errors="replace"), details.decode(errors="replace"), text)


@dataclass(frozen=True)
class Details:
    """The ids of a line's node, service and task. `rest` holds all further details, sorted."""

    node_id: str
    service_id: str
    task_id: str
    rest: str

    @classmethod
    def of(cls, text: str) -> Details:
        pairs = dict(pair.partition("=")[::2] for pair in text.split(","))
        node, service, task = (pairs.pop(f"{_PREFIX}{name}.id", "") for name in ("node", "service", "task"))
        return cls(node, service, task, ",".join(f"{key}={value}" for key, value in sorted(pairs.items())))
