"""Docker's commands reach the container of a task on another node, which has a real Docker Engine. Needs root."""

import asyncio
import json
from subprocess import PIPE

import pytest

from tests.api.engine.remote_node import RemoteNode, remote_node
from tests.support.commands.pyswarm_cli import COMMAND, on_a_terminal
from tests.support.servers.engine import engine as private_engine

__all__ = ["private_engine"]


@pytest.fixture
async def w1(node, private_engine, session, tmp_path):
    async with remote_node(node, private_engine, tmp_path) as other:
        yield other


async def test_exec_passes_input_output_and_exit_code(docker, w1: RemoteNode):
    text = "".join(f"line {number}\n" for number in range(50_000))
    assert (await docker("exec", "--interactive", w1.task.name, "cat", stdin=text)).stdout == text
    failed = await docker.run("exec", "web.1", "sh", "-c", "echo out; echo err >&2; exit 7")
    assert (failed.exit, failed.stdout, failed.stderr) == (7, "out\n", "err\n")
    missing = await docker.run("exec", w1.container, "no-such-program")
    assert missing.exit in (126, 127), missing


async def test_exec_gives_the_program_a_terminal_of_the_right_size(docker, w1: RemoteNode):
    command = [docker.command, "exec", "--interactive", "--tty", "web.1", "sh"]
    async with on_a_terminal(command, docker.environment, columns=97) as terminal:
        await terminal.shows("#")
        terminal.press(b"stty size\n")
        await terminal.shows("24 97\n")
        terminal.resize(31, 50)
        # The new size takes a moment to arrive.
        terminal.press(b"until stty size | grep '31 50'; do sleep 0.1; done; exit 3\n")
        await terminal.shows("31 50\n")
        assert await terminal.ended() == 3, terminal.text


async def test_exec_gives_the_terminal_its_size_before_the_program_starts(docker, w1: RemoteNode):
    command = [docker.command, "exec", "--tty", "web.1"]
    for columns in range(90, 100):
        async with on_a_terminal([*command, "stty", "size"], docker.environment, columns=columns) as terminal:
            assert await terminal.ended() == 0, terminal.text
            assert terminal.text.split() == ["24", str(columns)]
    async with on_a_terminal([*command, "no-such-program"], docker.environment) as terminal:
        assert await terminal.ended() in (126, 127), terminal.text
        assert "no-such-program" in terminal.text


async def test_lost_connection_gives_the_exit_code_255(docker, w1: RemoteNode):
    client = await docker.start("exec", "web.1", "sh", "-c", "echo begun; sleep 1000")
    assert await client.stdout.readline() == b"begun\n"
    await w1.server.close()
    _, error = await client.communicate()
    assert client.returncode == 255
    assert b"The command may still run on node w1" in error


async def test_other_commands_reach_the_container(docker, w1: RemoteNode, tmp_path):
    assert "echo tick" in (await docker("top", "web.1")).stdout
    assert (await docker("logs", "--tail", "1", "web.1")).stdout == "tick\n"
    stats = await docker("stats", "--no-stream", "--format", "{{.Name}}", w1.task.name)
    assert stats.stdout == f"{w1.task.name}\n"
    assert json.loads((await docker("inspect", "web.1")).stdout)[0]["Id"] == w1.container
    data = bytes(range(256)) * 4096
    (tmp_path / "data").write_bytes(data)
    await docker("cp", str(tmp_path / "data"), "web.1:/data")
    await docker("cp", "web.1:/data", str(tmp_path / "copy"))
    assert (tmp_path / "copy").read_bytes() == data
    await docker("exec", "--detach", "web.1", "touch", "/made")
    await docker("exec", "web.1", "sh", "-c", "while [ ! -e /made ]; do sleep 0.1; done")


async def test_pyswarm_exec_does_the_same(pyswarm, docker, w1: RemoteNode):
    text = "".join(f"line {number}\n" for number in range(50_000))
    assert (await pyswarm("exec", "-i", "web", "cat", stdin=text)).stdout == text
    assert (await pyswarm("exec", "-T", "web", "cat", stdin="rows")).stdout == "rows"
    assert (await pyswarm("exec", "web", "cat", stdin=text)).stdout == text
    assert not (await pyswarm("exec", "web", "cat")).stderr
    failed = await pyswarm.run("exec", "-e", "A=out", "web.1", "sh", "-c", "echo $A; echo err >&2; exit 7")
    assert (failed.exit, failed.stdout, failed.stderr) == (7, "out\n", "err\n")
    assert (await pyswarm.run("exec", "web", stdin="echo $0; exit 4")).exit == 4, (
        "the container's shell must read the command from standard input"
    )
    async with pyswarm.on_a_terminal("exec", "web", columns=97) as terminal:
        await terminal.shows("#")
        terminal.press(b"stty size; exit 3\n")
        await terminal.shows("24 97\n")
        assert await terminal.ended() == 3, terminal.text


async def test_pyswarm_exec_passes_a_pipe_on_and_ends_although_it_stays_open(pyswarm, w1: RemoteNode):
    for script, written, output in [("read line; echo $line; exit 7", b"row\n", b"row\n"), ("exit 7", b"", b"")]:
        command = (*COMMAND, "-H", pyswarm.host, "exec", "web", "sh", "-c", script)
        client = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
        client.stdin.write(written)
        assert (await client.stdout.read(), await client.wait()) == (output, 7)
        client.stdin.close()


@pytest.mark.parametrize("flags", [["--tty"], ["--detach"], ["--detach", "-i"]])
async def test_pyswarm_exec_refuses_input_that_it_cannot_pass_on(pyswarm, w1: RemoteNode, flags):
    refused = await pyswarm.run("exec", *flags, "web", "touch", "/made", stdin="rows")
    assert (refused.exit, "</dev/null" in refused.stderr) == (1, True)
    await pyswarm("exec", "web", "test", "!", "-e", "/made")
    await pyswarm("exec", *flags, "web", "true")


async def test_attach_shows_the_output_of_the_task(docker, w1: RemoteNode):
    client = await docker.start("attach", "--no-stdin", w1.task.name)
    assert await client.stdout.readline() == b"tick\n"
    w1.engine.request("POST", f"/containers/{w1.container}/kill")
    await client.communicate()
    assert client.returncode == 137
