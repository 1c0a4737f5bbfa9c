"""The command `pyswarm dashboard`, and the changes that it makes, without a browser."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from core.model import Availability, ServiceSpec
from pyswarm.daemon.node_api import InitRequest, JoinRequest
from pyswarm.dashboard.daemon import Daemon
from pyswarm.dashboard.views.buttons import fingerprint
from tests.dashboard.dashboards import Dashboard, run_dashboard
from tests.support.commands.pyswarm_cli import COMMAND, PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.ports import free_port
from tests.support.servers.api_server import serve


@asynccontextmanager
async def running(path: Path, port: int) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run `pyswarm dashboard` until the end of the block. Then end it with SIGTERM."""
    arguments = ["--host", f"unix://{path}", "dashboard", "--port", str(port)]
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*COMMAND, *arguments, stdin=pipe, stdout=pipe, stderr=pipe)
    try:
        yield process
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


async def test_command_prints_an_address_and_no_key(tmp_path: Path):
    node, path, port = FakeNode(), tmp_path / "pyswarm.sock", free_port()
    await node.init(InitRequest())
    async with serve(node, path), running(path, port) as process, aiohttp.ClientSession() as session:
        address = (await process.stdout.readline()).decode().strip()
        page, _, token = address.partition("#")
        assert page == f"http://127.0.0.1:{port}/"
        async with session.get(page) as got:
            assert "<title>pyswarm</title>" in await got.text()
        async with session.get(page, headers={"Cookie": "other=" + 2000 * "secret"}) as got:
            assert got.status == 200
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET / HTTP/1.1\r\nCookie: secret\x00\r\n\r\n")
        assert b"400" in await reader.readline()
        writer.close()
        async with session.post(f"{page}session", json={"token": token}) as got:
            key = (await got.json())["key"]
        async with running(path, port) as second:
            _, error = await second.communicate()
            assert f"cannot listen on 127.0.0.1:{port}: Address already in use; choose" in error.decode()
            assert second.returncode == 1
        process.terminate()
        out, error = await process.communicate()
        assert f"ssh -L {port}:127.0.0.1:{port}" in error.decode()
        assert process.returncode == 0
    assert token not in error.decode()
    assert "secret" not in error.decode()
    assert key not in (out + error).decode()


async def test_command_on_a_worker_fails_and_names_the_managers(tmp_path: Path):
    node, path = FakeNode(), tmp_path / "pyswarm.sock"
    async with serve(node, path):
        outside = await PyswarmCli(path).run("dashboard")
        await node.join(JoinRequest(remote_addrs=("10.231.0.1:2377",)))
        worker = await PyswarmCli(path).run("dashboard")
    assert (outside.exit, outside.stdout, worker.exit, worker.stdout) == (1, "", 1, "")
    assert "This node is not a swarm manager" in outside.stderr
    assert "This node is not a swarm manager" in worker.stderr
    assert worker.stderr.endswith("\nManagers: 10.231.0.1\n")


async def view_where(dashboard: Dashboard, wanted: str, page: str = "/") -> Any:
    """Return the first view of `page` that has the field `wanted`."""
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{dashboard.base}/live", headers={"Origin": dashboard.base}) as tab,
    ):
        await tab.send_str(json.dumps({"key": dashboard.key(), "page": page}))
        while wanted not in (view := json.loads((await tab.receive()).data)["view"]):
            pass
        return view


async def test_worker_names_the_managers(tmp_path: Path):
    async with run_dashboard(tmp_path) as dashboard:
        await dashboard.node.leave(force=True)
        await dashboard.node.join(JoinRequest(remote_addrs=("10.231.0.1:2377",)))
        lost = (await view_where(dashboard, "lost"))["lost"]
    assert lost["managers"] == ["10.231.0.1"]
    assert "not a swarm manager" in lost["reason"]


async def test_pages_do_not_wait_for_explanations(dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch):
    async def never_respond(*asked: object) -> None:
        await asyncio.Event().wait()

    await dashboard.cluster.run("web")
    monkeypatch.setattr("manager.control.control.Control.explain_service", never_respond)
    monkeypatch.setattr("pyswarm.dashboard.daemon._ANSWER_SECONDS", 600)
    view = await view_where(dashboard, "heading", "/service/web/placement")
    assert view["parts"] == [{"kind": "loading"}]


SERVICE_CHANGES = {
    "scale": ("5", "scale web=5", lambda spec: replace(spec, replicas=5)),
    "image": (
        "nginx:1.29",
        "update --image nginx:1.29 web",
        lambda spec: _with_task(spec, container=replace(spec.task.container, image="nginx:1.29")),
    ),
    "restart": ("", "update --force web", lambda spec: _with_task(spec, force_update=1)),
    "rebalance": ("", "rebalance web", lambda spec: spec),
}


def _with_task(spec: ServiceSpec, **fields: object) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, **fields))


@pytest.fixture
async def change(dashboard: Dashboard) -> AsyncIterator[Any]:
    """Return a function that makes a change like the buttons do, and returns the HTTP status."""
    daemon = Daemon(str(dashboard.path))
    async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {dashboard.key()}"}) as session:

        async def post(collection: str, item_id: str, action: str, command: str, value: str = "") -> int:
            shown = fingerprint(await daemon.get(f"/{collection}/{item_id}"))
            body = {"collection": collection, "id": item_id, "action": action, "value": value, "shown": shown}
            async with session.post(f"{dashboard.base}/change", json={**body, "command": command}) as got:
                return got.status

        yield post
    await daemon.close()


async def test_each_change_changes_nothing_else(dashboard: Dashboard, change: Any):
    cluster = dashboard.cluster
    service = await cluster.run("web", 3)
    for action, (value, command, changed) in SERVICE_CHANGES.items():
        before = (await cluster.control.get_service("web")).spec
        assert await change("services", service.id, action, f"pyswarm service {command}", value) == 200, action
        assert (await cluster.control.get_service("web")).spec == changed(before), action
    previous = (await cluster.control.get_service("web")).previous_spec
    assert await change("services", service.id, "rollback", "pyswarm service rollback web") == 200
    assert (await cluster.control.get_service("web")).spec == previous
    (node,) = cluster.nodes.values()
    for action, availability in (("drain", Availability.DRAIN), ("activate", Availability.ACTIVE)):
        command = f"pyswarm node update --availability {availability.name.lower()} {node.description.hostname}"
        assert await change("nodes", node.id, action, command) == 200
        assert cluster.nodes[node.id].spec == replace(node.spec, availability=availability)
    assert await change("services", service.id, "remove", "pyswarm service rm db") == 400
    assert await change("services", service.id, "remove", "pyswarm service rm web") == 200
    assert not cluster.services
