"""The team `shop`, and specs that keep its policy."""

from dataclasses import replace
from typing import Any

from core.ids import new_id
from core.model import ContainerSpec, Network, NetworkReference, NetworkSpec, ServiceSpec, TaskSpec, Team, TeamSpec
from core.settings.labels import STACK
from manager.control.kinds import writes_of
from tests.support.memory.control_world import ControlWorld
from tests.support.memory.small_cluster import SmallCluster


def team(name: str = "shop", **fields: Any) -> TeamSpec:
    return TeamSpec(name, **{"stacks": (name,), **fields})


def web(name: str = "shop_web", **fields: Any) -> ServiceSpec:
    """`fields` belong to the service, else to its task, else to its container."""
    own, of_task = ({key: fields.pop(key) for key in list(fields) if key in kind.__slots__} for kind in _KINDS)
    container = ContainerSpec(**{"image": "nginx", "labels": fields.pop("container_labels", {}), **fields})
    task = TaskSpec(container, **{"networks": (NetworkReference("shop_net"),), **of_task})
    return ServiceSpec(name, **{"task": task, **own})


_KINDS = (ServiceSpec, TaskSpec)


def in_stack(spec: ServiceSpec, stack: str = "shop") -> ServiceSpec:
    return replace(spec, labels={STACK: stack, **spec.labels})


def request_id() -> bytes:
    return new_id().encode()


async def put_team(world: ControlWorld, spec: TeamSpec) -> None:
    if (stored := world.store.named(Team, spec.name)) is None:
        await world.control.create_object(Team(spec=spec), request_id())
    else:
        await world.control.update_object(replace(stored, spec=spec))


async def new_world(*teams: TeamSpec) -> ControlWorld:
    world = ControlWorld()
    await world.create_cluster()
    for name in ("shop_net", "blog_net", "proxy"):
        await world.control.create_object(Network(spec=NetworkSpec(name)), request_id())
    for spec in teams:
        await put_team(world, spec)
    return world


def set_team(cluster: SmallCluster, spec: TeamSpec) -> None:
    stored, writes = cluster.store.named(Team, spec.name), writes_of(Team)
    if stored is None:
        cluster.write(lambda tx: writes.create(tx, cluster.new_id(), spec))
    else:
        cluster.write(lambda tx: writes.update(tx, replace(stored, spec=spec)))
    cluster.settle()
