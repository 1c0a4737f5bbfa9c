"""The constraints that keep a service on the nodes that have its data.

A label names these constraints, so that they can be told from the user's. While a service is stopped, the label is
also the only record of its nodes. All functions take specs that are not stopped (`stopping.resumed`).
"""

import json
from collections import Counter
from collections.abc import Collection, Mapping
from copy import deepcopy
from typing import NamedTuple

from core.errors import FailedPrecondition
from pyswarm.common import api

LABEL = "pyswarm.pins"


class Pins(NamedTuple):
    nodes: tuple[str, ...] = ()
    """The ids of the nodes with the service's data."""
    constraints: tuple[str, ...] = ()


def pins_to(nodes: Collection[str], hostnames: Mapping[str, str], is_global: bool) -> Pins:
    """Return the pins that allow only `nodes`. `hostnames` has all nodes of the cluster, by their ids.

    Constraints have no "or", so several nodes need exclusions. They name a node by its hostname, if that is unique:
    the id differs between the clusters, and changes when the node joins again.
    """
    counts = Counter(name.lower() for name in hostnames.values())

    def constraint(operator: str, node: str) -> str:
        name = hostnames.get(node, node)
        is_unique = name != node and counts[name.lower()] == 1
        return f"node.hostname{operator}{name}" if is_unique else f"node.id{operator}{node}"

    if len(nodes) == 1 and not is_global:
        return Pins(tuple(nodes), tuple(constraint("==", node) for node in nodes))
    others = hostnames.keys() - set(nodes) if nodes else ()
    return Pins(tuple(sorted(nodes)), tuple(sorted(constraint("!=", node) for node in others)))


def pins_of(spec: api.ServiceSpec) -> Pins:
    """Return the pins that `pinned` has added. Raises FailedPrecondition if the label is damaged."""
    if LABEL not in (spec.get("Labels") or {}):
        return Pins()
    try:
        stored = json.loads(spec["Labels"][LABEL])
        return Pins(*(tuple(map(str.strip, stored[key][:])) for key in ("Nodes", "Constraints")))
    except ValueError, KeyError, TypeError, RecursionError:
        raise FailedPrecondition(
            f"the label {LABEL} of service {spec['Name']} is damaged: deploy the service again, or remove the label"
        ) from None


def unpinned(spec: api.ServiceSpec) -> api.ServiceSpec:
    """Return a copy of the spec without its pins."""
    added, spec = pins_of(spec).constraints, deepcopy(spec)
    (spec.get("Labels") or {}).pop(LABEL, None)
    placement = spec["TaskTemplate"].get("Placement") or {}
    if added and "Constraints" in placement:
        placement["Constraints"] = [item for item in placement["Constraints"] if item not in added]
        if not placement["Constraints"]:
            del placement["Constraints"]
    return spec


def pinned(spec: api.ServiceSpec, pins: Pins) -> api.ServiceSpec:
    """Return a copy of the spec with these pins in place of its earlier ones."""
    spec = unpinned(spec)
    placement = spec["TaskTemplate"].get("Placement") or {}
    own = placement.get("Constraints") or []
    added = [item for item in pins.constraints if item not in own]
    if added:
        spec["TaskTemplate"]["Placement"] = {**placement, "Constraints": [*own, *added]}
    text = json.dumps({"Nodes": pins.nodes, "Constraints": added}, separators=(",", ":"))
    spec["Labels"] = {**(spec.get("Labels") or {}), LABEL: text}
    return spec
