"""`pyswarm` without a daemon, with a daemon that stops, and with another program on the socket."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.servers.api_server import serve

DEFAULT = "unix:///run/pyswarm/pyswarm.sock"


@asynccontextmanager
async def answering(path, response):
    """Answer every request on the socket `path` with `response`. Yield the list of the requests' first lines."""
    asked = []

    async def reply(reader, writer):
        asked.append((await reader.readline()).decode().strip())
        writer.write(response)
        await writer.drain()
        writer.close()

    async with await asyncio.start_unix_server(reply, path):
        yield asked


def http(body, server=""):
    headers = f"Server: {server}\r\n" if server else ""
    return f"HTTP/1.1 200 OK\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}".encode()


async def test_error_without_a_daemon_names_the_socket_and_start_command(tmp_path):
    path = tmp_path / "none.sock"
    refused = await PyswarmCli(path).run("service", "ls")
    message, advice = refused.stderr.splitlines()
    assert (refused.exit, refused.stdout) == (1, "")
    assert message == f"Cannot connect to the pyswarm daemon at unix://{path}. Is the pyswarm daemon running?"
    assert f"`pyswarm daemon --socket {path}`" in advice


async def test_error_after_a_closed_connection_names_the_socket(tmp_path):
    async with answering(tmp_path / "broken.sock", b""):
        refused = await PyswarmCli(tmp_path / "broken.sock").run("service", "ls")
    assert refused.exit == 1
    assert refused.stderr.startswith(f"lost the connection to the daemon at unix://{tmp_path}/broken.sock: ")


async def test_error_after_a_lost_connection_warns_that_the_change_may_have_been_made(tmp_path):
    async def reply(reader, writer):
        if b"/_ping" in await reader.readline():
            writer.write(http("OK"))
        writer.close()

    async with await asyncio.start_unix_server(reply, tmp_path / "broken.sock"):
        refused = await PyswarmCli(tmp_path / "broken.sock").run("secret", "rm", "word")
    assert "The change may have been made: check before you repeat it" in refused.stderr


@pytest.mark.parametrize("command", [["leave", "--force"], ["service", "ls"], ["init"]], ids=" ".join)
async def test_dockers_socket_is_refused_before_any_change(tmp_path, command):
    path = tmp_path / "docker.sock"
    async with answering(path, http("OK", "Docker/20.10.24 (linux)")) as asked:
        refused = await PyswarmCli(path).run(*command)
    assert (refused.exit, refused.stdout) == (1, "")
    assert refused.stderr.startswith(f"unix://{path} is the socket of Docker Engine, not of the pyswarm daemon")
    assert DEFAULT in refused.stderr
    assert {line.split()[1] for line in asked} == {"/_ping"}


async def test_answer_that_is_not_json_causes_a_one_line_error(tmp_path):
    path = tmp_path / "other.sock"
    async with answering(path, http("<html>hello</html>")):
        refused = await PyswarmCli(path).run("service", "ls")
    assert (refused.exit, refused.stdout) == (1, "")
    assert refused.stderr.startswith(f"the answer from unix://{path} is not JSON")
    assert len(refused.stderr.splitlines()) == 1


async def test_wait_continues_after_a_daemon_restart(session, node, socket_path, tmp_path):
    pyswarm, path = PyswarmCli(socket_path), tmp_path / "restarted.sock"
    await pyswarm("init")
    (member,) = (await pyswarm("node", "ls", "-q")).lines
    create = ["service", "create", "--name", "web", "--constraint", "node.labels.zone==a", "busybox"]
    async with AsyncExitStack() as daemon:
        await daemon.enter_async_context(serve(node, path))
        async with pyswarm.on_a_terminal("-H", f"unix://{path}", *create) as terminal:
            await terminal.shows("1/1: no suitable node")
            await daemon.aclose()
            await pyswarm("node", "update", "--label-add", "zone=a", member)
            async with serve(node, path):
                assert await terminal.ended() == 0
            await terminal.shows("converged")
