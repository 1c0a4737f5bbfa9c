"""Runs complete nodes in this process. Each node has its own address, certificates and files.

Managers are real, containers are simulated, and no ports are published.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.model import IngressAck, IngressState, PortError
from identity.credentials import Credentials
from ingress.kernel.ports import KernelPorts
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node import execution, leaving, member
from pyswarm.daemon.node.local import LocalNodeApi
from pyswarm.daemon.node.state import StateDir
from pyswarm.daemon.node_api import InitRequest, JoinRequest
from tests.support.fakes.fake_executor import FakeExecutor
from tests.support.ports import free_port
from worker.network.unsupported import UnsupportedNetworks


class NoRelay:
    """Replaces `ingress.client.RelayPorts`, and publishes no ports."""

    unserved: tuple[PortError, ...] = ()
    dns = use_network = None
    foreign = SimpleNamespace(refusal=None, listening={})
    kernel = KernelPorts("")

    def __init__(self, *_: object, **__: object) -> None: ...

    def hand_over(self, numbers: object) -> None: ...

    async def start(self) -> None: ...

    async def apply(self, state: IngressState) -> IngressAck:
        return IngressAck(state.version)

    async def rotate(self, credentials: Credentials) -> None: ...

    async def stop(self, kill: bool = False) -> None: ...


class LocalNode:
    def __init__(self, folder: Path, number: int, port: int) -> None:
        self.folder = folder / f"n{number}"
        self.addr = f"127.0.0.{number}:{port}"
        self.api: LocalNodeApi
        self._state: StateDir | None = None

    @property
    def config(self) -> DaemonConfig:
        return DaemonConfig(self.folder, self.folder / "socket", "unix:///none", self.addr, "", "human", "info")

    def start(self) -> None:
        """Start the daemon. Call `api.resume` to continue from the state on disk."""
        self._state = StateDir(self.folder)
        self.api = LocalNodeApi(self.config, self._state)

    async def stop(self) -> None:
        if self._state is not None:
            await self.api.stop()
            self._state.close()
            self._state = None

    async def init(self, **fields: bool) -> str:
        return await self.api.init(InitRequest(self.addr, self.addr, **fields))

    async def join_as_manager(self, other: LocalNode) -> None:
        token = (await other.api.control().get_cluster()).root_ca.manager_token
        await self.api.join(JoinRequest(self.addr, self.addr, remote_addrs=(other.addr,), join_token=token))

    @property
    def reachable(self) -> int:
        """The number of managers that this manager reaches, including itself; 0 on a worker."""
        manager = self.api.manager
        return 0 if manager is None else sum(each.reachable for each in manager.members)


@asynccontextmanager
async def local_nodes(folder: Path, count: int, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[LocalNode]]:
    """Start `count` nodes outside any cluster."""
    monkeypatch.setattr(member, "RelayPorts", NoRelay)
    monkeypatch.setattr(member, "open_networks", lambda *_, **__: UnsupportedNetworks("simulated nodes have none"))
    port = free_port(2)  # the bootstrap server uses the next port
    nodes = [LocalNode(folder, number, port) for number in range(2, 2 + count)]
    for module in (leaving, execution):
        monkeypatch.setattr(module, "ContainerExecutor", lambda *_, **__: FakeExecutor())
    for node in nodes:
        node.start()
    try:
        yield nodes
    finally:
        for node in nodes:
            await node.stop()
