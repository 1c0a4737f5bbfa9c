"""CPU and memory in use, as `/pyswarm/stats` reports them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

Json = Any


@dataclass(frozen=True)
class Usage:
    """The keys are IDs. `tasks` contains only running tasks, and `services` only services with running tasks."""

    services: Mapping[str, Json] = field(default_factory=dict)
    tasks: Mapping[str, Json] = field(default_factory=dict)
    nodes: Mapping[str, Json] = field(default_factory=dict)
    missing: Sequence[Json] = ()
    """Nodes whose figures could not be read."""


NO_USAGE = Usage()


def read_usage(response: Json) -> Usage:
    services, tasks, nodes = ({item["ID"]: item for item in response.get(key) or ()} for key in _KEYS)
    return Usage(services, tasks, nodes, response.get("Missing") or ())


_KEYS = ("Services", "Tasks", "Nodes")
