"""Calls that are passed on to the node's Docker Engine, including calls that become raw streams."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from structlog.testing import capture_logs

from core.model import ContainerStatus
from pyswarm.daemon.api.app import make_app
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.waiting import eventually

BASE = "http://docker/v1.44"


async def test_containers_and_images_come_from_the_engine(session, engine, docker):
    engine.responses = {
        "/containers/json": [{"Id": "c" * 64, "Image": "busybox", "Names": ["/web.1"]}],
        "/images/json": [],
    }
    assert (await docker("ps", "--format", "{{.Names}}")).lines == ["web.1"]
    assert (await docker("images", "-q")).lines == []
    assert engine.asked == ["GET /containers/json", "GET /images/json"]


async def test_body_and_query_reach_the_engine_unchanged(session, engine):
    engine.responses = {"/containers/create": {"Id": "new"}}
    async with session.post(f"{BASE}/containers/create?name=a%20b&x=%2F", json={"Image": "busybox"}) as response:
        assert response.status == 200
        assert await response.json() == {"Id": "new"}
        assert response.headers["Api-Version"] == "1.46", "pyswarm sets this header"
    assert engine.asked == ['POST /containers/create?name=a%20b&x=/ {"Image": "busybox"}']


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("manifest unknown: manifest unknown", "image-missing"),
        ("unknown: repository team/web not found", "image-missing"),
        ("errors:\ndenied: requested access to the resource is denied", "image-denied"),
        ("dial tcp 192.0.2.1:443: connect: permission denied", None),
        ('error parsing HTTP 404 response body: "404 page not found"', None),
        ("toomanyrequests: You have reached your pull rate limit", "image-rate-limited"),
        ("unexpected status from HEAD request: 429 Too Many Requests", "image-rate-limited"),
    ],
)
async def test_failed_lookup_has_a_code_only_if_the_registry_has_refused_it(session, engine, message, code):
    engine.errors = {"/distribution/team/web:1/json": message}
    async with session.get(f"{BASE}/distribution/team/web:1/json") as response:
        assert (response.status, await response.json()) == (500, {"message": message})
        assert response.headers.get("Pyswarm-Error-Code") == code


async def test_rate_limit_of_a_lookup_has_a_remedy(cluster, engine, pyswarm):
    engine.errors = {"/distribution/team/web:1/json": "toomanyrequests: You have reached your pull rate limit"}
    created = await pyswarm("service", "create", "--detach", "team/web:1")
    assert "`--resolve-image changed`" in created.stderr


async def test_no_header_is_added(session, engine, socket_path):
    """With an added Accept-Encoding, the client could get a compressed response that it cannot read."""
    reader, writer = await asyncio.open_unix_connection(str(socket_path))
    writer.write(b"GET /v1.44/containers/json HTTP/1.1\r\nHost: docker\r\nX-Mine: 1\r\n\r\n")
    await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
    writer.close()
    assert engine.headers == {"Host", "X-Mine"}


async def test_errors_of_the_engine_are_passed_back(session, engine, docker):
    refused = await docker.run("inspect", "--type", "container", "nosuch")
    assert refused.stderr.strip() == "Error response from daemon: No such thing: /containers/nosuch/json"


@pytest.mark.parametrize(
    "path", ["/_ping", "/version", "/info", "/swarm", "/services", "/networks/ingress?scope=swarm", "/nodes"]
)
async def test_calls_to_the_cluster_do_not_reach_the_engine(node, session, engine, path):
    await node.init(InitRequest())
    engine.asked.clear()
    async with session.get(BASE + path):
        pass
    assert engine.asked == []


async def test_error_names_the_unreachable_engine(node, session, engine, docker):
    engine.unreachable()
    refused = await docker.run("ps")
    assert f"this node's Docker Engine at {engine.url} does not answer" in refused.stderr
    async with session.post(f"{BASE}/exec/1/start", headers={"Connection": "Upgrade", "Upgrade": "tcp"}) as response:
        assert response.status == 503


async def test_connection_stays_usable_after_a_refused_upgrade(session, engine: FakeEngine, socket_path: Path):
    reader, writer = await asyncio.open_unix_connection(str(socket_path))
    upgrade = b"Host: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n\r\n{}"
    writer.write(b"POST /v1.44/containers/nosuch/resize HTTP/1.1\r\n" + upgrade)
    assert b" 404 " in await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
    assert b"No such thing" in await asyncio.wait_for(reader.readuntil(b"}"), 20)
    writer.write(b"GET /version HTTP/1.1\r\nHost: docker\r\n\r\n")
    assert b"Server: pyswarm" in await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
    assert b'"Name":"pyswarm"' in await asyncio.wait_for(reader.readuntil(b"}"), 20)
    writer.close()
    assert engine.asked == ["GET /containers/nosuch/json", "POST /containers/nosuch/resize {}"]


@pytest.mark.parametrize("call", ["exec/1/start", "containers/web/attach?stream=1&stdin=1"])
async def test_raw_stream_starts_without_an_upgrade_request(session, socket_path: Path, call: str):
    reader, writer = await asyncio.open_unix_connection(str(socket_path))
    writer.write(f"POST /v1.44/{call} HTTP/1.1\r\nHost: docker\r\nContent-Length: 2\r\n\r\n{{}}".encode())
    head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
    assert head == b"HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
    writer.write(b"hello\n")
    writer.write_eof()
    assert await asyncio.wait_for(reader.read(), 20) == b"HELLO\nbye\n", "the connection is closed at the end"
    writer.close()


async def test_log_does_not_contain_the_query(session, engine: FakeEngine, capsys):
    async with session.get(f"{BASE}/images/busybox/get?buildargs=s3cret") as response:
        with pytest.raises(aiohttp.ClientError):
            await response.read()
    logged = capsys.readouterr().out
    assert "the engine sent an incomplete response" in logged
    assert "s3cret" not in logged


async def test_access_to_a_task_on_this_node_is_logged(cluster, session, engine: FakeEngine):
    await cluster.run("web")
    (task,) = cluster.tasks.values()
    container = task.status.container.container_id
    short = container[:12]
    engine.responses[f"/containers/{short}/json"] = {"Id": container}
    for ref in (short, "web.1"):
        with capture_logs() as logged:
            async with session.post(f"{BASE}/containers/{ref}/exec", json={"Cmd": ["sh", "s3cret"]}):
                pass
            async with session.get(f"{BASE}/containers/{ref}/attach/ws?stream=1"):
                pass
        assert [(line["event"], line["task"], line.get("program")) for line in logged] == [
            ("a user runs a command in a container", task.name, "sh"),
            ("a user attaches to a container", task.name, None),
        ], ref
    assert f"GET /containers/{container}/attach/ws?stream=1" in engine.asked


async def test_pyswarm_exec_chooses_a_running_task(cluster, pyswarm, engine: FakeEngine):
    await cluster.run("web")
    (task,) = cluster.tasks.values()
    container = task.status.container.container_id
    exec_id = "e" * 64
    engine.responses[f"/containers/{container}/exec"] = {"Id": exec_id}
    engine.responses[f"/exec/{exec_id}/json"] = {"Running": False, "ExitCode": 7}
    assert (await pyswarm.run("exec", "--tty", "web", "true")).exit == 7  # the fake engine sends no frames
    await cluster.run("idle", replicas=0)
    refused = await pyswarm.run("exec", "idle", "true")
    assert "idle has no running task: to see why, run `pyswarm service explain idle`" in refused.stderr


async def test_pyswarm_exec_suggests_a_similar_name(cluster, pyswarm, engine: FakeEngine):
    await cluster.run("web")
    refused = await pyswarm.run("exec", "wbe", "true")
    assert refused.stderr == "Error response from daemon: there is no service or running task wbe (did you mean web?)\n"
    assert refused.exit == 1


async def test_pyswarm_exec_does_not_take_a_key_for_the_start_of_a_containers_id(cluster, pyswarm, engine: FakeEngine):
    await cluster.run("web")
    (task,), container = cluster.tasks.values(), "cafe" * 16
    status = replace(task.status, container=ContainerStatus(container))
    await cluster.write(lambda tx: tx.update(replace(task, status=status)))
    await cluster.run("shop_cafe", replicas=0)
    engine.responses[f"/containers/{container}/json"] = {"Id": container}
    assert "did you mean shop_cafe?" in (await pyswarm.run("exec", "cafe", "true")).stderr


async def test_commands_that_work_only_on_the_containers_node_name_it(cluster, docker, engine: FakeEngine):
    await cluster.run("web")
    (task,) = cluster.tasks.values()
    engine.responses[f"/containers/{task.status.container.container_id}/restart"] = {}
    await docker("restart", "web.1")
    w1 = await cluster.add_node("w1")
    await cluster.write(lambda tx: tx.update(replace(task, node_id=w1.id)))
    for command in (["rm", "--force"], ["restart"]):
        refused = await docker.run(*command, "web.1")
        assert f"run it on w1, with the container name {task.name}." in refused.stderr
        assert "run `pyswarm service update --force web`" in refused.stderr
        assert refused.exit == 1


async def test_container_of_this_engine_is_preferred_to_a_task_with_a_similar_id(cluster, session, engine: FakeEngine):
    await cluster.run("web")
    (task,) = cluster.tasks.values()
    status = replace(task.status, container=ContainerStatus("c0ffee" * 10 + "0123"))
    await cluster.write(lambda tx: tx.update(replace(task, node_id="w1", status=status)))
    engine.responses["/containers/c0ffee/json"] = {"Id": "c0ffee" * 10 + "4567"}
    async with session.get(f"{BASE}/containers/c0ffee/json") as response:
        assert await response.json() == {"Id": "c0ffee" * 10 + "4567"}


@asynccontextmanager
async def raw_stream(path: Path) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Open a connection and upgrade it to a raw stream, like the docker command."""
    reader, writer = await asyncio.open_unix_connection(str(path))
    head = b"POST /v1.44/exec/1/start HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
    writer.write(head + b"Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}")
    try:
        response = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
        assert response.startswith(b"HTTP/1.1 101 UPGRADED")
        yield reader, writer
    finally:
        writer.close()


async def exchange(path: Path, *parts: bytes) -> bytes:
    """Send `parts` over a raw stream. Return all data received until the stream ends."""
    async with raw_stream(path) as (reader, writer):
        writer.writelines(parts)
        writer.write_eof()
        return await asyncio.wait_for(reader.read(), 20)


@asynccontextmanager
async def idle_stream(path: Path) -> AsyncIterator[asyncio.StreamReader]:
    """Open a raw stream, and leave no data unread on either side.

    Unread data would cause a connection reset instead of a normal end.
    """
    async with raw_stream(path) as (reader, writer):
        writer.write(b"hello\n")
        assert await asyncio.wait_for(reader.readexactly(6), 20) == b"HELLO\n"
        yield reader


async def test_raw_stream_carries_data_in_both_directions(session, engine: FakeEngine, socket_path: Path):
    response = await exchange(socket_path, b"hello\n", b"world\n")
    assert response == b"HELLO\nWORLD\nbye\n", "output that follows the end of the input also arrives"
    assert engine.asked == ["POST /exec/1/start {}"]
    await eventually("the engine's connection is closed", lambda: engine.open == 0)


@pytest.mark.parametrize("place", ["session", "grpc"])
async def test_buildkit_connections_are_upgraded_to_http_2(session, engine: FakeEngine, socket_path: Path, place):
    reader, writer = await asyncio.open_unix_connection(str(socket_path))
    head = f"POST /v1.41/{place} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"
    writer.write(head.encode() + b"X-Docker-Expose-Session-Uuid: one\r\n\r\n")
    response = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 20)
    assert response.startswith(b"HTTP/1.1 101 UPGRADED")
    assert b"Upgrade: h2c" in response
    writer.write(b"pri * http/2.0\r\n\r\nsm\r\n\r\n")
    writer.write_eof()
    assert await asyncio.wait_for(reader.read(), 20) == b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nbye\n"
    writer.close()
    assert engine.asked == [f"POST /{place}"]
    assert "X-Docker-Expose-Session-Uuid" in engine.headers


async def test_raw_stream_carries_large_data_completely(session, socket_path: Path):
    data = bytes(range(32, 65)) * 40_000
    assert await exchange(socket_path, data, data) == data + data + b"bye\n"


async def test_engine_connection_is_closed_when_the_client_disconnects(session, engine: FakeEngine, socket_path: Path):
    async with idle_stream(socket_path):
        assert engine.open == 1
    await eventually("the engine's connection is closed", lambda: engine.open == 0)


async def test_client_connection_is_closed_when_the_engine_disconnects(session, engine: FakeEngine, socket_path: Path):
    async with idle_stream(socket_path) as reader:
        (echo,) = engine.echoes
        echo.close()
        assert await asyncio.wait_for(reader.read(), 20) == b""


async def test_raw_streams_end_when_the_daemon_stops(node, engine: FakeEngine, tmp_path: Path):
    server = Server(make_app(node), tmp_path / "second.sock")
    await server.start()
    async with idle_stream(tmp_path / "second.sock") as reader:
        await asyncio.wait_for(server.stop(), 20)
        assert await asyncio.wait_for(reader.read(), 20) == b""
    await eventually("the engine's connection is closed", lambda: engine.open == 0)


async def test_incomplete_response_is_an_error_for_the_client(session, engine):
    async with session.get(f"{BASE}/images/busybox/get") as response:
        with pytest.raises(aiohttp.ClientError):
            await response.read()


async def test_nodes_are_not_read_from_the_engine(node, session, engine, docker):
    await node.init(InitRequest())
    assert (await docker("node", "ls", "--format", "{{.Hostname}}")).lines == ["vm"]
    assert engine.asked == []


async def test_exec_sends_the_terminal_size_at_the_start_and_separately(cluster, session, engine, socket_path):
    """Engines before Docker 23 ignore the size at the start."""
    engine.responses = {"/containers/web/exec": {"Id": "1"}, "/exec/1/resize": {}, "/exec/1/json": {"Running": True}}
    engine.responses["/containers/web/json"] = {"Id": "web"}
    async with PyswarmCli(socket_path).on_a_terminal("exec", "-t", "web", "stty", "size", columns=97):
        await eventually("the size is sent", lambda: "POST /exec/1/resize?h=24&w=97" in engine.asked)
        start = 'POST /exec/1/start {"Detach": false, "Tty": true, "ConsoleSize": [24, 97]}'
        await eventually("the command is started", lambda: start in engine.asked)
