"""CPU and memory in use, as `/pyswarm/stats` reports them."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pyswarm.common import api


@dataclass(frozen=True)
class Usage:
    """The keys are IDs. `tasks` contains only running tasks, and `services` only services with running tasks."""

    services: Mapping[str, api.ServiceUsage] = field(default_factory=dict)
    tasks: Mapping[str, api.TaskUsage] = field(default_factory=dict)
    nodes: Mapping[str, api.NodeUsage] = field(default_factory=dict)
    missing: Sequence[api.MissingReport] = ()
    """Nodes whose figures could not be read."""


NO_USAGE = Usage()


def read_usage(response: api.Stats) -> Usage:
    return Usage(
        {item["ID"]: item for item in response.get("Services") or ()},
        {item["ID"]: item for item in response.get("Tasks") or ()},
        {item["ID"]: item for item in response.get("Nodes") or ()},
        response.get("Missing") or (),
    )
