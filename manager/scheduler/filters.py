"""The filters that decide which nodes can take a task. They are checked in the order of `FILTERS`."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from core.model import Plugin
from core.words import pluralize
from manager.rules.constraints import matches
from manager.rules.platforms import is_among
from manager.scheduler import advice
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.requirements import LOG_PLUGIN, Requirements

NO_SUITABLE_NODE = "no suitable node"
_NEWEST = ":latest"


@dataclass(frozen=True, slots=True, eq=False)
class Filter:
    name: str
    concerns: Callable[[Requirements], bool]
    """Returns whether the filter applies to tasks with these requirements."""
    accepts: Callable[[Requirements, NodeInfo], bool]
    objection: str
    """A message for the user. `{nodes}` stands for the number of refused nodes."""
    advise: Callable[[Requirements, NodeInfo], Iterator[advice.Reason]]
    """Yields what is wrong with a refused node and how to change it."""
    follows_load: bool = False
    """Whether the result of `accepts` depends on the node's tasks."""

    def explain(self, nodes: int) -> str:
        return self.objection.format(nodes=f"{nodes} {pluralize(nodes, 'node')}")


def filters_for(requirements: Requirements) -> tuple[Filter, ...]:
    return tuple(item for item in FILTERS if item.concerns(requirements))


def objection_of(node: NodeInfo, requirements: Requirements, filters: Sequence[Filter]) -> Filter | None:
    for item in filters:
        if not item.accepts(requirements, node):
            return item
    return None


def explain(objections: Mapping[Filter, int]) -> str:
    """Return why no node is suitable, the most frequent reason first.

    `objections` maps filters to the number of refused nodes.
    """
    found = [(item, objections[item]) for item in FILTERS if objections.get(item)]
    reasons = "; ".join(item.explain(nodes) for item, nodes in sorted(found, key=lambda item: -item[1]))
    return f"{NO_SUITABLE_NODE} ({reasons})" if reasons else NO_SUITABLE_NODE


def _has_resources(wanted: Requirements, node: NodeInfo) -> bool:
    if wanted.nano_cpus > node.nano_cpus or wanted.memory_bytes > node.memory_bytes:
        return False
    return all(node.has_units(kind, number) for kind, number in wanted.generic)


def _has_plugins(wanted: Requirements, node: NodeInfo) -> bool:
    return node.is_native or all(_has_plugin(node, plugin) for plugin in wanted.plugins)


def _has_plugin(node: NodeInfo, wanted: Plugin) -> bool:
    """Some engines do not report their log plugins. So a node that reports none is accepted for every log driver."""
    names = node.plugins.get(wanted.type, ())
    if not names and wanted.type == LOG_PLUGIN:
        return True
    return wanted.name in names or wanted.name + _NEWEST in names


def _has_platform(wanted: Requirements, node: NodeInfo) -> bool:
    return is_among(node.platform, wanted.platforms) and is_among(node.platform, wanted.image_platforms)


READY = Filter(
    name="ready",
    concerns=lambda wanted: True,
    accepts=lambda wanted, node: node.usable and not node.suspect,
    objection="{nodes} not available for new tasks",
    advise=advice.on_readiness,
)
FILTERS = (
    READY,
    Filter(
        name="resources",
        concerns=lambda wanted: bool(wanted.nano_cpus or wanted.memory_bytes or wanted.generic),
        accepts=_has_resources,
        objection="insufficient resources on {nodes}",
        advise=advice.on_resources,
        follows_load=True,
    ),
    # On a native node, this filter stands for "plugins" and "engine features", whose advice is about an engine.
    Filter(
        name="executor",
        concerns=lambda wanted: bool(wanted.engine_needs),
        accepts=lambda wanted, node: not node.is_native,
        objection="no Docker Engine on {nodes}",
        advise=advice.on_executor,
    ),
    Filter(
        name="plugins",
        concerns=lambda wanted: bool(wanted.plugins),
        accepts=_has_plugins,
        objection="missing plugin on {nodes}",
        advise=lambda wanted, node: advice.on_plugins(p for p in wanted.plugins if not _has_plugin(node, p)),
    ),
    Filter(
        name="constraints",
        concerns=lambda wanted: bool(wanted.constraints),
        accepts=lambda wanted, node: matches(wanted.constraints, node.node),
        objection="scheduling constraints not satisfied on {nodes}",
        advise=advice.on_constraints,
    ),
    Filter(
        name="platform",
        concerns=lambda wanted: bool(wanted.platforms or wanted.image_platforms),
        accepts=_has_platform,
        objection="unsupported platform on {nodes}",
        advise=lambda wanted, node: advice.on_platform(
            wanted.platforms if is_among(node.platform, wanted.image_platforms) else wanted.image_platforms, node
        ),
    ),
    Filter(
        name="engine features",
        concerns=lambda wanted: bool(wanted.engine_features),
        accepts=lambda wanted, node: node.is_native or not node.lacks_features(wanted.engine_features),
        objection="missing runtime or GPU on {nodes}",
        advise=advice.on_engine_features,
    ),
    Filter(
        name="networks",
        concerns=lambda wanted: bool(wanted.network_features),
        accepts=lambda wanted, node: node.network_features.issuperset(wanted.network_features),
        objection="the service's networks not supported on {nodes}",
        advise=advice.on_networks,
    ),
    Filter(
        name="paths",
        concerns=lambda wanted: wanted.path_nodes is not None,
        accepts=lambda wanted, node: node.id in (wanted.path_nodes or ()),
        objection="mounted path not available on {nodes}",
        advise=lambda wanted, node: iter(["lacks a path that the task mounts: see `pyswarm path ls`"]),
    ),
    Filter(
        name="quorum",
        concerns=lambda wanted: bool(wanted.member_nodes),
        accepts=lambda wanted, node: node.id not in wanted.member_nodes,
        objection="another member of the service on {nodes}",
        advise=lambda wanted, node: iter(["has a member, and a service with a quorum needs a node for each"]),
    ),
    Filter(
        name="host ports",
        concerns=lambda wanted: bool(wanted.host_ports),
        accepts=lambda wanted, node: all(map(node.host_ports.is_free, wanted.host_ports)),
        objection="host-mode port already in use on {nodes}",
        advise=advice.on_host_ports,
        follows_load=True,
    ),
    Filter(
        name="max replicas",
        concerns=lambda wanted: bool(wanted.max_replicas),
        accepts=lambda wanted, node: node.tasks_of(wanted.service_id) < wanted.max_replicas,
        objection="max replicas per node limit exceeded on {nodes}",
        advise=advice.on_max_replicas,
        follows_load=True,
    ),
)
