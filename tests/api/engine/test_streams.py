"""Streams to containers, with a real Docker Engine. Needs root."""

import asyncio
import json

import pytest

from tests.support.servers.engine import engine

__all__ = ["engine"]


@pytest.fixture
async def container(docker):
    await docker("run", "--detach", "--interactive", "--name", "web", "busybox", "cat")
    yield "web"
    await docker("rm", "--force", "web")


async def test_input_output_and_exit_code_are_passed_on(docker, container):
    text = "".join(f"line {number}\n" for number in range(50_000))
    assert (await docker("exec", "--interactive", container, "cat", stdin=text)).stdout == text
    assert (await docker("run", "--rm", "--interactive", "busybox", "wc", "-l", stdin=text)).lines == ["50000"]
    assert (await docker.run("exec", container, "sh", "-c", "exit 3")).exit == 3


@pytest.mark.parametrize("upgrade", [b"", b"Connection: Upgrade\r\nUpgrade: tcp\r\n"], ids=["plain", "upgrade"])
async def test_exec_stream_ends_when_the_program_ends(session, socket_path, container, upgrade):
    made = {"AttachStdin": True, "AttachStdout": True, "Tty": True, "Cmd": ["head", "-n", "1"]}
    async with session.post(f"http://docker/containers/{container}/exec", json=made) as response:
        exec_id = (await response.json())["Id"]
    body = json.dumps({"Tty": True}).encode()
    reader, writer = await asyncio.open_unix_connection(str(socket_path))
    writer.write(f"POST /v1.41/exec/{exec_id}/start HTTP/1.1\r\nHost: docker\r\n".encode() + upgrade)
    writer.write(b"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
    head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 60)
    assert head.startswith(b"HTTP/1.1 101 " if upgrade else b"HTTP/1.1 200 OK\r\n")
    writer.write(b"hello\n")
    output = await asyncio.wait_for(reader.read(), 60)
    assert output.split() == [b"hello", b"hello"], "expected the terminal's echo and the program's output"
    writer.close()


async def test_detached_exec_returns_at_once(session, container):
    for _ in range(2):
        async with session.post(f"http://docker/containers/{container}/exec", json={"Cmd": ["true"]}) as response:
            exec_id = (await response.json())["Id"]
        async with session.post(f"http://docker/exec/{exec_id}/start", json={"Detach": True}) as response:
            assert (response.status, await response.read()) == (200, b"")


async def test_attached_websocket_carries_input_and_output(session, container):
    url = f"http://docker/v1.41/containers/{container}/attach/ws?stream=1&stdin=1&stdout=1"
    async with session.ws_connect(url, origin="http://docker") as socket:
        await socket.send_str("hello\n")
        assert "hello" in str((await asyncio.wait_for(socket.receive(), 60)).data)
