"""Run the gateway's dashboard for a cluster in memory, with a fake engine."""

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from core.ids import new_id
from core.model import ContainerSpec, Network, NetworkSpec, Quota, ServiceSpec, TaskSpec, User
from core.model.network import NetworkReference
from core.settings.labels import STACK
from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import RunningGateway, gateway_for

EXEC_ID = "e" * 64
PASSWORD = "hunter2"


@dataclass
class Hosted:
    gateway: RunningGateway
    engine: FakeEngine

    @property
    def base(self) -> str:
        return str(self.gateway.link)

    async def remove_user(self, name: str) -> None:
        await self.gateway.cluster.control.remove_object(User, name)


@asynccontextmanager
async def run_hosted(folder: Path, **settings: object) -> AsyncIterator[Hosted]:
    """Serve a cluster with the node `vm` and the teams `shop` and `blog`, which each have a service `web`."""
    node = FakeNode()
    node.audit_folder = folder / "audit"
    await node.init(InitRequest())
    cluster = node.cluster
    cluster.clock.advance(time.time_ns() - cluster.clock.now())
    async with FakeEngine(folder / "engine.sock").serving() as engine:
        node.engine_url = engine.url
        engine.responses = {f"/containers/{'c' * 64}/exec": {"Id": EXEC_ID}, f"/exec/{EXEC_ID}/resize": b""}
        async with gateway_for(node, **settings) as gateway:
            for name in ("shop", "blog"):
                await gateway.add_team(name, quota=Quota(tasks=10))
                labels = {STACK: name}
                spec = NetworkSpec(f"{name}_default", labels=labels)
                network_id = await cluster.control.create_object(Network(spec=spec), new_id().encode())
                container = ContainerSpec(image="busybox", env=(f"PASSWORD={PASSWORD}",))
                task = TaskSpec(container=container, networks=(NetworkReference(network_id),))
                service = ServiceSpec(f"{name}_web", labels=labels, task=task, replicas=1)
                await cluster.control.create_service(service, new_id().encode())
            yield Hosted(gateway, engine)
