"""Tests the client of the Docker Engine while the engine is stopped, and after an update of the engine."""

import asyncio
import socket
import subprocess
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from worker.engine.activation import EngineSocket
from worker.engine.calls import Engine
from worker.executor import TemporaryError

LOOP = asyncio.SelectorEventLoop


@pytest.fixture
def listener(tmp_path):
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "docker.sock"))
        listening.listen()
        yield listening


@pytest.fixture
def as_systemd():
    """Rename this process to systemd, so that `listener` counts as systemd's socket."""
    name = Path("/proc/self/comm")
    before = name.read_text()
    name.write_text("systemd")
    yield
    name.write_text(before)


@contextmanager
def running_engine(listener):
    """Run a process that has the listening socket open, like an engine that systemd has started."""
    with subprocess.Popen(["sleep", "1000"], pass_fds=[listener.fileno()]) as process:
        yield
        process.kill()


async def test_socket_of_a_running_engine_is_served(listener):
    assert await EngineSocket(listener.getsockname()).is_served()


async def test_socket_that_does_not_exist_counts_as_served(tmp_path):
    """`is_served` is false only if a connection would make systemd start the engine."""
    assert await EngineSocket(str(tmp_path / "docker.sock")).is_served()


async def test_socket_of_systemd_is_served_only_while_an_engine_runs(listener, as_systemd, tmp_path):
    (tmp_path / "run").symlink_to(tmp_path)
    watched = EngineSocket(str(tmp_path / "run" / "docker.sock"))
    for _ in range(2):
        assert not await watched.is_served()
        with running_engine(listener):
            assert await watched.is_served()
            assert await watched.is_served()
    assert not await watched.is_served()


class SimulatedEngine:
    """Answers on `listener`, and closes each connection after the answer."""

    def __init__(self, api_version="1.41"):
        self.api_version = api_version
        self.paths = []

    @asynccontextmanager
    async def serve(self, listener):
        app = web.Application()
        app.router.add_get("/{path:.*}", self._answer)
        runner = web.AppRunner(app, shutdown_timeout=0)
        await runner.setup()
        await web.SockSite(runner, listener.dup()).start()
        try:
            yield
        finally:
            await runner.cleanup()

    async def _answer(self, request):
        self.paths.append(request.path)
        response = web.json_response({"ApiVersion": self.api_version})
        response.force_close()
        return response


@pytest.fixture
async def engine(listener):
    client = Engine(f"unix://{listener.getsockname()}")
    yield client
    await client.close()


async def test_only_the_clients_first_call_may_start_a_stopped_engine(engine, listener, as_systemd):
    simulated = SimulatedEngine()
    async with simulated.serve(listener):
        async with engine.events({}, since=0):
            pass  # the first call may start the engine
        before = list(simulated.paths)
        for _ in range(3):
            with pytest.raises(TemporaryError, match="is it running"):
                await engine.info()
            with pytest.raises(TemporaryError, match="is it running"):
                async with engine.events({}, since=0):
                    pass
        assert simulated.paths == before
        with running_engine(listener):
            await engine.info()


async def test_api_version_is_negotiated_again_after_the_engine_was_replaced(engine, listener):
    for version in ("1.41", "1.52"):
        simulated = SimulatedEngine(version)
        async with simulated.serve(listener), engine.events({}, since=0):
            assert simulated.paths == ["/version", f"/v{version}/events"]
            assert await engine.api_version() == tuple(map(int, version.split(".")))


async def test_streams_have_no_time_limit(engine, listener, monkeypatch):
    limits = []
    request = ClientSession.request

    def record(self, method, url, **options):
        limits.append(options["timeout"])
        return request(self, method, url, **options)

    monkeypatch.setattr(ClientSession, "request", record)
    async with SimulatedEngine().serve(listener), engine.events({}, since=0), engine.logs("c1", {}):
        pass
    assert {(limit.total, limit.sock_read) for limit in limits} == {(None, None)}
