"""A node's responses to the calls that managers pass on to it."""

import asyncio
import json
import signal
from types import SimpleNamespace

import pytest

from core.model import ContainerStatus, Task, TaskStatus
from core.transport.streams import Stream
from proto.streams_pb2 import EngineCall, StreamEnd, StreamFrame
from tests.support.fakes.fake_engine import FakeEngine
from worker.engine_calls.cleanup import Cleanup
from worker.engine_calls.local_engine import LocalEngine
from worker.engine_calls.serving import EngineCalls
from worker.network.engine import engine_name
from worker.network.state import KnownNetwork, NetworkSettings

EXEC = "e" * 64
BACK = KnownNetwork("n" * 25, NetworkSettings("back"))


class Manager:
    """The manager's side of the stream. It sends no input."""

    def __init__(self) -> None:
        self.received: list[StreamFrame] = []

    async def write(self, frame: StreamFrame) -> None:
        self.received.append(frame)

    async def read(self) -> StreamFrame:
        return StreamFrame(end=StreamEnd())


@pytest.fixture
async def engine(tmp_path):
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
        yield engine


@pytest.fixture
async def calls(engine, tmp_path):
    """The calls to a node with the task `t`, whose container is `c`."""
    task = Task(id="t", status=TaskStatus(container=ContainerStatus("c")))
    local = LocalEngine(engine.url)
    cleanup = Cleanup(local, tmp_path / "execs")
    cleanup.resume()
    yield EngineCalls(local, lambda: [SimpleNamespace(task=task, status=task.status)], lambda: [BACK], cleanup)
    await cleanup.close()


async def test_inspected_container_has_the_clusters_network_names(engine, calls):
    networks = {engine_name(BACK): {"NetworkID": "e" * 64}}
    engine.responses["/containers/c/json"] = {"NetworkSettings": {"Networks": networks}}
    manager = Manager()
    await calls.serve(EngineCall(task_id="t", method="GET", action="json"), Stream(manager))
    head, *body = manager.received
    assert head.response.status == 200
    assert "Content-Length" not in {header.name for header in head.response.headers}, "the body's length has changed"
    shown = json.loads(b"".join(frame.data for frame in body))
    assert shown["NetworkSettings"]["Networks"] == {"back": {"NetworkID": BACK.id}}


async def test_command_ends_when_its_user_detaches_from_the_terminal(engine, calls):
    """The output has ended, but the command still runs. A process of this machine stands for the command."""
    process = await asyncio.create_subprocess_exec(
        "sleep",
        "60",
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL),  # under `nohup`, programs ignore it
    )
    running = {"Running": True, "Pid": process.pid, "ExitCode": None, "ContainerID": "/"}
    running |= {"OpenStdin": True, "OpenStdout": True, "ProcessConfig": {"tty": True}}
    engine.responses[f"/exec/{EXEC}/json"] = running
    start = EngineCall(
        task_id="t", exec_id=EXEC, method="POST", action="start", body=b'{"Tty": true}', version="1.44", is_raw=True
    )
    manager = Manager()
    await calls.serve(start, Stream(manager))
    assert json.loads(manager.received[-1].exit.inspected) == running
    assert await process.wait() == -signal.SIGHUP
