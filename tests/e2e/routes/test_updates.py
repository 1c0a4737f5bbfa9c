"""Requests, WebSockets and gRPC streams through updates, changes of routes, restarts and power cuts."""

import asyncio
import ssl
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from queue import SimpleQueue

import aiohttp
import grpc
import pytest

from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.route_load import route_load
from tests.support.lab.routes import create_backend, curl, curl_command, grpc_channel, wait_for_status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

HTTP, HTTPS = 8080, 8443
"""The firewall of the hardened host opens these ports."""
SLOWEST = 4.0
"""Seconds. A task without routes would be stopped before such a request ends."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 2, hardened=["w1"]) as found:
        found.form("--dispatcher-heartbeat", "10s")  # no node is down while the manager restarts
        found.pyswarm("m1", "router", "update", f"--http-port={HTTP}", f"--https-port={HTTPS}")
        create_backend(found, "web", "--replicas=2", "--route=host=web.test,port=80")
        routes = ("--route=host=chat.test,port=80", "--route=host=grpc.test,port=50051,protocol=grpc")
        create_backend(found, "chat", *routes, grpc=1)
        found.wait_running(ROUTER_NAME, 3)
        yield found


@pytest.fixture(scope="module")
def root(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the file with the root of the cluster's certificates."""
    path = tmp_path_factory.mktemp("root") / "root.pem"
    path.write_text(cluster.pyswarm("m1", "cert", "root"))
    return path


def addresses(cluster: Cluster) -> list[str]:
    return [host.address for host in cluster.hosts]


def task_ids(cluster: Cluster, service: str) -> set[str]:
    return {task["ID"] for task in cluster.running(service)}


def update(cluster: Cluster, *flags: str) -> None:
    cluster.pyswarm("m1", "service", "update", *flags, "web")


@asynccontextmanager
async def open_streams(node: Host, root: Path) -> AsyncIterator[Callable[[str], Awaitable[None]]]:
    """Open a WebSocket and a gRPC stream. Yield a function that sends a message on both, and checks the echoes."""
    tls = {"ssl": ssl.create_default_context(cafile=root), "server_hostname": "chat.test"}
    messages: SimpleQueue[bytes | None] = SimpleQueue()
    async with (
        aiohttp.ClientSession(headers={"Host": "chat.test"}) as session,
        session.ws_connect(f"wss://{node.address}:{HTTPS}/ws", **tls) as socket,
    ):
        with grpc_channel(node, "grpc.test", root, HTTPS) as channel:
            call = channel.stream_stream("/test.Echo/Stream")(iter(messages.get, None))

            async def echo(text: str) -> None:
                async with asyncio.timeout(30):
                    await socket.send_str(text)
                    messages.put(text.encode())
                    assert (await socket.receive_str()).endswith(text)
                    assert (await asyncio.to_thread(next, call)).endswith(text.encode())

            yield echo
            messages.put(None)
            assert call.code() is grpc.StatusCode.OK


@contextmanager
def curl_load(node: Host, root: Path, output: Path) -> Iterator[None]:
    """Let curl send requests over HTTP/2 until the block ends. Fail if one of them fails."""
    flags = ("--rate", "10/s", "--fail", "--fail-early", "--no-buffer", "--data", "x")
    command = curl_command(f"{node.address}:", f"https://web.test:{HTTPS}/[1-999999]", *flags, ca=root)
    with output.open("w") as file, subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=file) as process:
        try:
            wait_for("curl has a response", lambda: output.read_text().startswith("200 2"))
            yield
            assert process.poll() is None, output.read_text()[-500:]
        finally:
            process.terminate()


async def test_update_and_route_changes_lose_no_request_and_keep_streams_open(
    cluster: Cluster, root: Path, tmp_path: Path
) -> None:
    w1, w2 = cluster.host("w1"), cluster.host("w2")
    async with open_streams(w1, root) as echo:
        with route_load("web.test", addresses(cluster), HTTPS, SLOWEST) as load, curl_load(w2, root, tmp_path / "curl"):
            await echo("before")
            for order in ("stop-first", "start-first"):
                update(cluster, f"--update-order={order}", f"--env-add=version={order}")
                await echo(order)
            tasks = task_ids(cluster, "web")
            for number in range(10):
                url = f"https://r{number}.test:{HTTPS}/"
                update(cluster, f"--route-add=host=r{number}.test,port=80")
                assert curl(w2, url, ca=root).status == 200, "the command has waited for this"
                update(cluster, f"--route-rm=r{number}.test")
                wait_for_status(w2, url, status=0)
                await echo(f"change {number}")
            load.wait_for_more()
    assert not load.failures
    assert len(load.tasks) == 6
    assert task_ids(cluster, "web") == tasks


def test_update_of_a_grpc_service_loses_no_call(cluster: Cluster, root: Path) -> None:
    command = ("service", "update", "--update-order=start-first", "--force", "chat")
    with grpc_channel(cluster.host("w2"), "grpc.test", root, HTTPS) as channel, ThreadPoolExecutor() as pool:
        call = channel.unary_unary("/test.Echo/Once")
        responses, updated = {call(b"", timeout=30)}, pool.submit(cluster.pyswarm, "m1", *command)
        while not updated.done():
            responses.add(call(b"", timeout=30))
            time.sleep(0.02)
        updated.result()
    assert len(responses) == 2


def test_only_replica_moves_to_another_port_without_a_lost_request(cluster: Cluster) -> None:
    orders = ("--update-order=start-first", "--rollback-order=start-first")
    create_backend(cluster, "one", "--route=host=one.test,port=80", *orders)
    moved = ("--env-add=PORT=81", "--label-add=pyswarm.route.1.port=81", "--health-cmd=nc 127.0.0.1 81 -e /bin/true")
    with route_load("one.test", addresses(cluster), HTTPS, SLOWEST) as load:
        cluster.pyswarm("m1", "service", "update", *moved, "one")
        load.wait_for_more()
        cluster.pyswarm("m1", "service", "rollback", "one")
        load.wait_for_more()
    assert not load.failures
    assert len(load.tasks) == 3
    cluster.pyswarm("m1", "service", "rm", "one")


def test_replaced_routers_and_a_drained_node_lose_no_request(cluster: Cluster) -> None:
    with route_load("web.test", addresses(cluster), HTTPS, SLOWEST) as load:
        routers = task_ids(cluster, ROUTER_NAME)
        cluster.pyswarm("m1", "node", "update", "--availability=drain", "w1")
        wait_for("w1 runs no container", lambda: not cluster.containers("w1"))
        cluster.pyswarm("m1", "node", "update", "--availability=active", "w1")
        cluster.wait_running(ROUTER_NAME, 3)
        load.wait_for_more(100)
    assert not load.failures
    assert task_ids(cluster, ROUTER_NAME) != routers


def test_update_through_a_restart_of_the_leader_loses_no_request(cluster: Cluster) -> None:
    old = task_ids(cluster, "web")
    with route_load("web.test", addresses(cluster), HTTPS, SLOWEST) as load:
        update(cluster, "--detach", "--update-order=stop-first", "--env-add=version=last")
        wait_for("a task must stop", lambda: task_ids(cluster, "web") != old)
        cluster.stop_daemon("m1")
        cluster.start_daemons("m1")
        cluster.leader()
        for count in (1, 2):
            wait_for(f"{count} new tasks", ignoring_errors(lambda n=count: len(task_ids(cluster, "web") - old) >= n))
        load.wait_for_more(100)
    assert not load.failures


def test_routes_answer_through_the_other_nodes_after_a_power_cut(cluster: Cluster) -> None:
    hostnames = {node["ID"]: name for name, node in cluster.nodes().items()}
    lost = max(hostnames[task["NodeID"]] for task in cluster.running("web"))
    assert lost != "m1"
    old = task_ids(cluster, "web")
    cluster.host(lost).poweroff()
    others = [host for host in cluster.hosts if host.name != lost]
    # The node still counts as ready. Each request has a new connection, because open ones may lead to that node.
    statuses = [curl(host, f"https://web.test:{HTTPS}/", "--data", "x").status for host in 10 * others]
    assert statuses == 20 * [200]
    wait_for("the node is down", lambda: cluster.nodes()[lost]["Status"]["State"] == "down")
    with route_load("web.test", [host.address for host in others], HTTPS) as load:
        wait_for("the task is replaced", lambda: task_ids(cluster, "web") - old)
        cluster.host(lost).poweron()
        cluster.wait_ready(3)
        cluster.wait_running(ROUTER_NAME, 3)
        wait_for_status(cluster.host(lost), f"https://web.test:{HTTPS}/")
        load.wait_for_more(100)
    assert not load.failures
