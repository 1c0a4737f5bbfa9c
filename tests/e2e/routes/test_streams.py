"""A release moves a WebSocket's client to the new task, while the old task still runs."""

import asyncio
import json
from pathlib import Path

import aiohttp
import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.routes import compose_backend

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]


def deploy(cluster: Cluster, file: Path, watch: str, *flags: str) -> None:
    chat = compose_backend({"host": "chat.test", "port": 80, "tls": "off"}, version=watch)
    chat["deploy"]["update_config"] = {"monitor": watch, "order": "start-first"}
    file.write_text(json.dumps({"services": {"chat": chat}}))
    cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", f"-c{file}", *flags, "shop")


async def task_of(socket: aiohttp.ClientWebSocketResponse) -> str:
    await socket.send_str("hello")
    return (await socket.receive_str()).removesuffix(" hello")


async def tasks_of_a_client(cluster: Cluster, file: Path) -> list[str]:
    """Start a release whose watch outlasts the test. Return the client's task before and after it has reconnected."""
    async with aiohttp.ClientSession(f"http://{cluster.host('m1').address}", headers={"Host": "chat.test"}) as session:
        socket = await session.ws_connect("/ws")
        first = await task_of(socket)
        await asyncio.to_thread(deploy, cluster, file, "1h", "--detach")
        await socket.receive()
        assert socket.closed
        return [first, await task_of(await session.ws_connect("/ws"))]


def test_websocket_reconnects_to_the_new_task_during_the_watch(tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    with new_hosts(1, 0) as cluster:
        cluster.form()
        deploy(cluster, file, "100ms")
        tasks = asyncio.run(tasks_of_a_client(cluster, file))
        assert sorted(tasks) == sorted(task["ID"] for task in cluster.running("shop_chat"))
