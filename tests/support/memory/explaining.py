"""Workers, services and risks for tests of the diagnosis."""

from collections.abc import Iterable
from dataclasses import replace

from core.model import (
    ContainerSpec,
    ManagerStatus,
    Node,
    NodeDescription,
    NodeSpec,
    NodeState,
    NodeStatus,
    Platform,
    Reachability,
    Resources,
    Service,
    TaskSpec,
)
from manager.diagnosis.risks import risks_of
from manager.finding import Finding
from tests.support.memory.control_world import ControlWorld
from tests.support.memory.small_cluster import SmallCluster

GIB = 1 << 30


async def put(world: ControlWorld, name: str, **fields: object) -> Node:
    """Create a worker with 4 CPUs and 8 GiB. `fields` replace fields of the node, its description and its spec."""
    description = {
        "hostname": name,
        "platform": Platform("x86_64", "linux"),
        "resources": Resources(4 * 10**9, 8 * GIB),
    }
    for part in ("resources", "plugins", "engine_labels", "network_features", "network_problems"):
        if part in fields:
            description[part] = fields.pop(part)
    spec = {part: fields.pop(part) for part in ("labels", "availability") if part in fields}
    node = Node(
        id=f"id-{name}",
        spec=NodeSpec(**spec),
        description=NodeDescription(**description),
        **{"status": NodeStatus(NodeState.READY), **fields},
    )
    await world.change(lambda tx: tx.create(node))
    return node


async def create(world: ControlWorld, **task: object) -> Service:
    return await world.create(task=TaskSpec(container=ContainerSpec(image="nginx"), **task))


def risks(cluster: SmallCluster, managers: Iterable[str] = "abc") -> list[Finding]:
    voters = [
        replace(cluster.node(name), manager=ManagerStatus("", False, Reachability.REACHABLE)) for name in managers
    ]
    tx = cluster.store.transaction()
    try:
        return list(risks_of(tx, voters, cluster.new_id, cluster.now))
    finally:
        tx.rollback()
