"""A command never sees the end of an input that was cut. A process of this machine stands for the command."""

import asyncio
import signal

import pytest

from core.docker.log_frames import END_MARKS_HEADER, STDIN, framed
from core.errors import Unavailable
from tests.support.fakes.fake_engine import FakeEngine, _Echo
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve
from tests.support.waiting import eventually
from worker.engine_calls import command_stream
from worker.engine_calls.command_stream import open_command
from worker.engine_calls.local_engine import LocalEngine

EXEC = f"/exec/{'e' * 64}"
INPUT = framed(STDIN, b"ab") + framed(STDIN, b"")
UPGRADE = [("Connection", "Upgrade"), ("Upgrade", "tcp")]
WITH_END_MARKS = f"{END_MARKS_HEADER}: 1"


@pytest.fixture
async def engine(tmp_path):
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
        yield engine


@pytest.fixture
async def process(engine, monkeypatch):
    """Start a pipeline whose last part has its own session. Its input ends with the engine's connection."""
    script = "cat | setsid sh -c 'echo begun; cat; echo committed'"
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_shell(script, stdin=pipe, stdout=pipe, start_new_session=True)
    assert await process.stdout.readline() == b"begun\n"
    engine.responses[f"{EXEC}/json"] = {
        "Running": True,
        "Pid": process.pid,
        "ContainerID": "/",
        "OpenStdin": True,
        "OpenStdout": True,
        "ProcessConfig": {"tty": False},
    }

    def end_input(_):
        process.stdin.close()
        return True  # the output stays open

    monkeypatch.setattr(_Echo, "data_received", lambda *_: None)
    monkeypatch.setattr(_Echo, "eof_received", end_input)
    monkeypatch.setattr(command_stream, "_POLL_SECONDS", 0.005)
    yield process
    process.stdin.close()
    await process.wait()
    for connection in engine.echoes:
        connection.close()


@pytest.fixture
async def start(engine, process, tmp_path):
    """Return a function that starts the command through the daemon's socket, and returns the client's writer."""
    node = FakeNode()
    node.engine_url = engine.url
    writers = []

    async def start(header):
        reader, writer = await asyncio.open_unix_connection(tmp_path / "socket")
        writers.append(writer)
        head = f"POST {EXEC}/start HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n{header}\r\n\r\n"
        writer.write(head.encode())
        assert b" 101 " in await reader.readuntil(b"\r\n\r\n")
        return writer

    async with serve(node, tmp_path / "socket"):
        yield start
        for connection in (*writers, *engine.echoes):
            connection.close()


@pytest.mark.parametrize("size", range(len(INPUT)))
async def test_input_without_its_end_mark_kills_the_command(start, process, size):
    client = await start(WITH_END_MARKS)
    client.write(INPUT[:size])
    client.write_eof()  # this is how `dial-stdio` passes a cut on
    assert await process.stdout.read() == b""
    assert await process.wait() == -signal.SIGKILL


async def test_end_mark_ends_the_input(start, process):
    client = await start(WITH_END_MARKS)
    client.write(INPUT)
    assert await process.stdout.read() == b"committed\n"


@pytest.mark.parametrize(
    ("agent", "ending", "output"),
    [
        ("Docker-Client/28.2.2", "write_eof", b"committed\n"),
        ("Docker-Client/28.2.2", "close", b""),
        ("docker-sdk-python/7.1.0", "close", b"committed\n"),
    ],
)
async def test_closed_connection_is_a_cut_unless_a_library_closes_it(start, process, agent, ending, output):
    client = await start(f"User-Agent: {agent}")
    client.write(b"ab")
    getattr(client, ending)()
    assert await process.stdout.read() == output


@pytest.mark.parametrize("change", [{"OpenStdin": False}, {"ProcessConfig": {"tty": True}}])
async def test_command_without_an_input_pipe_is_not_killed(engine, start, process, change):
    engine.responses[f"{EXEC}/json"] |= change
    client = await start(WITH_END_MARKS)
    client.close()
    assert await process.wait() == 0


def opened(engine):
    local = LocalEngine(engine.url)
    return open_command(local, local.request("POST", f"{EXEC}/start", None, UPGRADE), f"{EXEC}/json")


async def test_command_is_killed_if_the_cut_comes_while_the_engine_starts_it(engine, process):
    async def run():
        async with opened(engine):
            await asyncio.Event().wait()

    running = asyncio.create_task(run())
    await asyncio.sleep(0)
    while running.cancel():
        await asyncio.wait([running], timeout=0.001)
    process.stdin.close()
    assert await process.stdout.read() == b""


async def test_output_that_ends_before_its_command_is_an_error(engine, process):
    async with opened(engine) as (_, command):
        await command._finding
        (connection,) = engine.echoes
        connection.close()
        with pytest.raises(Unavailable, match="lost its connection to the container"):
            await anext(command.data())


async def test_last_output_is_taken_from_the_engine_although_nobody_reads_it(engine, process):
    async with opened(engine) as (_, command):
        (connection,) = engine.echoes
        connection.write(bytes(2_000_000))
        await command._finding
        assert connection.get_write_buffer_size(), "a running command waits for its reader"
        process.stdin.close()
        await eventually("the engine holds no output", lambda: not connection.get_write_buffer_size())
        connection.close()
        assert sum([len(data) async for data in command.data()]) == 2_000_000
