"""The labels that keep clients near their tasks: `pyswarm.zone` of nodes, and `pyswarm.prefer-zone` of services."""

from dataclasses import dataclass

from core.clock import MILLISECOND
from core.settings.label_families import Family, boolean, setting
lazy from core.model import Node

ZONE = "pyswarm.zone"
PREFER_ZONE = "pyswarm.prefer-zone"
FAR = 10 * MILLISECOND
"""The least round trip (ns) between nodes that count as far apart. Those of one data centre stay well below it."""


@dataclass(frozen=True, slots=True)
class ZoneSettings:
    is_preferred: bool = setting(
        PREFER_ZONE,
        boolean,
        "",
        "Clients use the tasks in the zone of their node, while it has any.",
        default="true",
    )


FAMILY = Family("zones", PREFER_ZONE, ZoneSettings)


def zone_of(node: Node) -> str:
    """Return the node's zone; empty if it has none."""
    return node.spec.labels.get(ZONE, "")
