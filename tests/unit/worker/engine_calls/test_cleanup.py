"""Commands in containers end after their users disconnect. The tests run the commands on this machine."""

import asyncio
import os
import signal
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from tests.support.fakes.fake_engine import FakeEngine
from tests.support.waiting import eventually
from worker.engine_calls.cleanup import Cleanup
from worker.engine_calls.local_engine import LocalEngine

ID = "e" * 64
IGNORES_SIGHUP = "trap '' HUP; sleep 1000 & echo begun; wait; wait"


@pytest.fixture
async def engine(tmp_path: Path):
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
        yield engine


@pytest.fixture
async def command(engine: FakeEngine):
    """Start a shell with a child in a new session, as the engine does. The shell's container ID is `/`, because the
    path of the shell's cgroup must contain the ID."""
    process = await asyncio.create_subprocess_exec(
        "sh", "-c", IGNORES_SIGHUP, stdout=asyncio.subprocess.PIPE, start_new_session=True
    )
    assert await process.stdout.readline() == b"begun\n"
    engine.responses[f"/exec/{ID}/json"] = {"Running": True, "Pid": process.pid, "ExitCode": None, "ContainerID": "/"}
    yield process
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)


async def until_all_ended(process: asyncio.subprocess.Process) -> None:
    """Wait until no process has the pipe open."""
    assert await process.stdout.read() == b""
    await process.wait()


async def test_all_processes_end_after_the_time_limit(engine, command, tmp_path, monkeypatch):
    monkeypatch.setattr("worker.engine_calls.cleanup.HANG_UP_SECONDS", 0.3)
    cleanup = Cleanup(LocalEngine(engine.url), tmp_path / "execs")
    cleanup.resume()
    cleanup.started(ID)
    cleanup.end(ID)
    await until_all_ended(command)
    await cleanup.close()
    assert list((tmp_path / "execs").iterdir()) == []


async def test_commands_of_a_killed_daemon_end_when_it_starts_again(engine, command, tmp_path):
    before = Cleanup(LocalEngine(engine.url), tmp_path / "execs")
    before.resume()
    before.started(ID)
    after = Cleanup(LocalEngine(engine.url), tmp_path / "execs")
    after.resume()
    await asyncio.sleep(0)
    await after.close()
    await until_all_ended(command)


@pytest.mark.parametrize("is_silent", [True, False])
async def test_command_ends_when_the_engine_answers_again(engine, command, tmp_path, monkeypatch, is_silent):
    monkeypatch.setattr("worker.engine_calls.cleanup.HANG_UP_SECONDS", 0.3)
    monkeypatch.setattr("worker.engine_calls.cleanup._RETRY_SECONDS", 0.1)
    socket, moved = tmp_path / "engine.sock", tmp_path / "moved.sock"
    engine.silent = is_silent
    if not is_silent:
        socket.rename(moved)
    cleanup = Cleanup(LocalEngine(engine.url), tmp_path / "execs")
    cleanup.resume()
    cleanup.started(ID)
    with capture_logs() as logged:
        cleanup.end(ID)
        await eventually("the first attempt has failed", lambda: logged)
        assert logged[0]["event"] == "a command in a container may still run"
        engine.silent = False
        if not is_silent:
            moved.rename(socket)
        await until_all_ended(command)
    await cleanup.close()
    assert list((tmp_path / "execs").iterdir()) == []


async def test_command_is_remembered_if_the_daemon_stops_before_the_engine_answers(engine, tmp_path):
    engine.unreachable()
    cleanup = Cleanup(LocalEngine(engine.url), tmp_path / "execs")
    cleanup.resume()
    cleanup.started(ID)
    cleanup.end(ID)
    await asyncio.sleep(0)
    await cleanup.close()
    assert [file.name for file in (tmp_path / "execs").iterdir()] == [ID]


async def test_command_that_has_ended_is_forgotten(engine, tmp_path):
    engine.responses[f"/exec/{ID}/json"] = {"Running": False, "Pid": 0, "ExitCode": 0}
    cleanup = Cleanup(LocalEngine(engine.url), tmp_path / "execs")
    cleanup.resume()
    cleanup.started(ID)
    cleanup.end(ID)
    await cleanup.close()
    assert list((tmp_path / "execs").iterdir()) == []
