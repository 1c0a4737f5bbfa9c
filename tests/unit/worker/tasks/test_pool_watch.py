"""Which connections to an old task count as a pool. They are real ones on the loopback interface."""

import os
import socket
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace

import pytest

from core.model import ContainerStatus, NetworkPeer, NetworkService, NetworkSettings, Task, TaskState, TaskStatus
from tests.support.servers.connected_pair import Pair
from worker.network.state import KnownNetwork
from worker.tasks import pools
from worker.tasks.task_manager import TaskManager

CLIENT = NetworkPeer("client", ("127.0.13.7",), service_id="web")
OLD = NetworkPeer("old", ("127.0.0.1",), service_id="api", serves_old_clients=True)


class Node:
    """This process stands for the container of the old task."""

    def __init__(self, pair: Pair) -> None:
        self.pair = pair
        self.peers = [OLD, CLIENT]
        self.reports: list[TaskStatus] = []
        task = Task("old", service_id="api")
        status = TaskStatus(state=TaskState.RUNNING, container=ContainerStatus(pid=os.getpid()))
        clock = SimpleNamespace(now=int)
        manager = TaskManager(task, status, SimpleNamespace(), clock, lambda _, status: self.reports.append(status))
        self.watch = pools.PoolWatch({task.id: manager}, self._networks)

    def _networks(self) -> list[KnownNetwork]:
        services = {"api": NetworkService("api", old_clients=("replaced",))}
        return [KnownNetwork("net", NetworkSettings(), {peer.task_id: peer for peer in self.peers}, services)]

    async def check_after(self, *steps: str) -> None:
        for step in steps:
            if "request" in step:
                self.pair.request()
            if "response" in step:
                self.pair.respond()
            self.pair.read()
            await self.watch.check()


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Node]:
    monkeypatch.setattr(pools, "call_inside", lambda _pid, call: call())
    is_ipv6 = getattr(request, "param", False)
    if is_ipv6 and not socket.has_dualstack_ipv6():
        pytest.skip("this host has no IPv6")
    address, family = ("::ffff:127.0.0.1", socket.AF_INET6) if is_ipv6 else ("127.0.0.1", socket.AF_INET)
    with (
        socket.create_server((address, 0), family=family, dualstack_ipv6=is_ipv6) as listener,
        socket.create_connection(("127.0.0.1", listener.getsockname()[1]), 30, (CLIENT.addresses[0], 0)) as client,
        listener.accept()[0] as server,
    ):
        yield Node(Pair(client, server))


CALL = "request and response"


@pytest.mark.parametrize("node", [False, True], ids=["IPv4", "IPv6"], indirect=True)
async def test_pool_is_reported_once_and_until_the_clients_switch_back(node: Node):
    await node.check_after(CALL, CALL, "", CALL, "")
    assert [status.has_pool for status in node.reports] == [True]
    node.peers = [replace(OLD, serves_old_clients=False), CLIENT]
    await node.check_after(CALL)
    assert [status.has_pool for status in node.reports] == [True, False]


@pytest.mark.parametrize("steps", [(CALL, CALL, ""), ("request", "request", CALL), (CALL, "response", "response")])
async def test_single_probe_upload_or_download_is_no_pool(node: Node, steps: tuple[str, ...]):
    await node.check_after(*steps)
    assert node.reports == []


@pytest.mark.parametrize("change", [{"task_id": "replaced"}, {"service_id": "api"}, {"addresses": ("127.0.13.8",)}])
async def test_old_clients_siblings_and_other_networks_do_not_count(node: Node, change: dict[str, object]):
    node.peers = [OLD, replace(CLIENT, **change)]
    await node.check_after(CALL, CALL, CALL)
    assert node.reports == []
