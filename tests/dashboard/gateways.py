"""Run the gateway's dashboard for a cluster in memory, with a fake engine."""

import socket
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp
from aiohttp import ClientWebSocketResponse
from aiohttp.abc import AbstractResolver, ResolveResult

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
SHELL = {"target": "shop_web", "size": [24, 80]}


@dataclass
class Hosted:
    gateway: RunningGateway
    engine: FakeEngine
    node: FakeNode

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
            yield Hosted(gateway, engine, node)


class Loopback(AbstractResolver):
    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_INET) -> list[ResolveResult]:
        return [ResolveResult(hostname=host, host="127.0.0.1", port=port, family=socket.AF_INET, proto=0, flags=0)]

    async def close(self) -> None:
        pass


class Caller:
    """Sends what the pages send."""

    def __init__(self, hosted: Hosted, session: aiohttp.ClientSession) -> None:
        self.session = session
        self._hosted = hosted

    async def token(self, name: str, *grants: str) -> str:
        return (await self._hosted.gateway.add_user(name, *grants)).secret

    async def post(self, path: str, token: str, body: object = None, **headers: str) -> tuple[int, Any]:
        headers = {"Authorization": f"Bearer {token}", **headers}
        async with self.session.post(path, json=body or {}, headers=headers) as got:
            assert "Set-Cookie" not in got.headers
            return got.status, await got.json()

    async def open(self, path: str, token: str, **first: object) -> ClientWebSocketResponse:
        opened = await self.session.ws_connect(path, origin=self._hosted.base)
        await opened.send_json({"key": token, **first})
        return opened

    async def shell(self, token: str) -> ClientWebSocketResponse:
        status, created = await self.post("/exec", token, SHELL)
        assert status == 200, created
        return await self.open("/exec/stream", token, id=created["id"], size=[30, 100])


async def view_where(tab: ClientWebSocketResponse, condition: Any) -> Any:
    while not condition(view := (await tab.receive_json())["view"]):
        pass
    return view
