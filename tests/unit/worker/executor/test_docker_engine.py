"""Tests the client of the Docker Engine while the engine is stopped or replaced, and with unusual responses."""

import asyncio
import json
import socket
import subprocess
import traceback
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from worker.engine.activation import EngineSocket
from worker.engine.calls import Engine, EngineError, EngineGone
from worker.task_errors import TemporaryError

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
    assert await EngineSocket(f"unix://{listener.getsockname()}").is_served()


async def test_socket_that_does_not_exist_counts_as_served(tmp_path):
    """`is_served` is false only if a connection would make systemd start the engine."""
    assert await EngineSocket(f"unix://{tmp_path}/docker.sock").is_served()


async def test_socket_of_systemd_is_served_only_while_an_engine_runs(listener, as_systemd, tmp_path):
    (tmp_path / "run").symlink_to(tmp_path)
    watched = EngineSocket(f"unix://{tmp_path}/run/docker.sock")
    for _ in range(2):
        assert not await watched.is_served()
        with running_engine(listener):
            assert await watched.is_served()
            assert await watched.is_served()
    assert not await watched.is_served()


class SimulatedEngine:
    """Answers on `listener`, and closes each connection after the response."""

    def __init__(self, api_version="1.41"):
        self.api_version = api_version
        self.paths = []

    @asynccontextmanager
    async def serve(self, listener):
        app = web.Application()
        app.router.add_get("/{path:.*}", self._respond)
        runner = web.AppRunner(app, shutdown_timeout=0)
        await runner.setup()
        await web.SockSite(runner, listener.dup()).start()
        try:
            yield
        finally:
            await runner.cleanup()

    async def _respond(self, request):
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


async def test_timeout_factor_lets_a_slow_engine_describe_itself(engine, listener, monkeypatch):
    monkeypatch.setattr("worker.engine.calls._INFO_TIMEOUT", 0.01)
    patient = Engine(engine.url, timeout_factor=10_000)
    waiting = asyncio.create_task(patient.info())
    for _ in range(2):
        with pytest.raises(EngineGone):
            await engine.info()
    async with SimulatedEngine().serve(listener):
        assert await waiting == {"ApiVersion": "1.41"}
    await patient.close()


async def test_streams_have_no_time_limit(engine, listener, monkeypatch):
    limits = []
    request = ClientSession.request

    def record(self, method, url, **options):
        limits.append(options.get("timeout", self.timeout))
        return request(self, method, url, **options)

    monkeypatch.setattr(ClientSession, "request", record)
    async with SimulatedEngine().serve(listener), engine.events({}, since=0), engine.logs("c1", {}):
        pass
    assert {(limit.total, limit.sock_read) for limit in limits} == {(None, None)}


@asynccontextmanager
async def responding(handler, scheme="tcp"):
    """Yield the client of an engine on a TCP port. `handler` responds to all calls but GET /version."""

    async def version(request):
        return web.json_response({"ApiVersion": "1.41"})

    app = web.Application()
    app.router.add_get("/version", version)
    app.router.add_route("*", "/{path:.*}", handler)
    runner = web.AppRunner(app, shutdown_timeout=0)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    client = Engine(f"{scheme}://127.0.0.1:{runner.addresses[0][1]}")
    try:
        yield client
    finally:
        await client.close()
        await runner.cleanup()


def constant(**response):
    async def handler(request):
        return web.Response(**response)

    return handler


async def echo(request):
    return web.json_response({"path": request.raw_path})


@pytest.mark.parametrize("scheme", ["tcp", "http"])
async def test_names_are_quoted_in_paths(scheme):
    async with responding(echo, scheme) as engine:
        assert (await engine.volume("a/b?c#d e"))["path"] == "/v1.41/volumes/a%2Fb%3Fc%23d%20e"
        assert (await engine.inspect("a?b"))["path"] == "/v1.41/containers/a%3Fb/json"
        assert (await engine.network("ä"))["path"] == "/v1.41/networks/%C3%A4"
        assert (await engine.inspect_image("host:5000/a@sha256:0"))["path"] == "/v1.41/images/host:5000/a@sha256:0/json"


@pytest.mark.parametrize("url", ["unix:///no/such/socket", "tcp://127.0.0.1:1", "/no/scheme", "tcp://127.0.0.1:port"])
async def test_error_names_the_url_of_an_unreachable_engine(url):
    engine = Engine(url)
    with pytest.raises(EngineGone, match=f"the Docker Engine at {url}"):
        await engine.info()
    await engine.close()


@pytest.mark.parametrize(
    ("response", "message"),
    [
        ({"status": 404, "text": '{"message": "no such volume"}'}, "no such volume"),
        ({"status": 400, "text": "bad request"}, "bad request"),
        ({"status": 500, "text": "[]"}, "[]"),
        ({"status": 301, "headers": {"Location": "/"}}, "the Docker Engine responds with status 301"),
    ],
)
async def test_failed_call_raises_the_engines_message(response, message):
    async with responding(constant(**response)) as engine:
        with pytest.raises(EngineError) as raised:
            await engine.remove_volume("data")
    assert (raised.value.status, str(raised.value)) == (response["status"], message)


async def test_start_of_a_running_container_is_no_error():
    async with responding(constant(status=304)) as engine:
        await engine.start("c1")


async def test_events_may_be_longer_than_the_read_buffer():
    sent = [{"label": "x" * 3_000_000}, {"label": "y"}]
    body = "\n\n".join(map(json.dumps, sent)) + "\n"
    async with responding(constant(text=body)) as engine, engine.events({}, since=0) as events:
        assert [event async for event in events] == sent


async def test_error_in_the_stream_of_a_pull_is_raised():
    stream = '{"status": "Pulling"}\r\n{"errorDetail": {"message": "no space left"}}\r\n'
    async with responding(constant(text=stream)) as engine:
        with pytest.raises(EngineError, match=r"^no space left$"):
            await engine.pull("busybox", "")


async def test_pull_counts_the_bytes_of_each_layer_once():
    messages = [
        {"status": "Pulling from library/web", "id": "latest"},
        {"status": "Waiting", "id": "b", "progressDetail": {}},
        {"status": "Downloading", "id": "a", "progressDetail": {"current": 100, "total": 300}},
        {"status": "Downloading", "id": "b", "progressDetail": {"current": 50, "total": 900}},
        {"status": "Downloading", "id": "a", "progressDetail": {"current": 300, "total": 300}},
        {"status": "Extracting", "id": "a", "progressDetail": {"current": 200, "total": 300}},
    ]
    counts: list[int] = []
    async with responding(constant(text="".join(f"{json.dumps(item)}\r\n" for item in messages))) as engine:
        await engine.pull("web", "", on_bytes=counts.append)
    assert counts == [100, 150, 350]


async def test_interrupted_pull_is_a_temporary_error_without_the_credentials():
    credentials, received = "c2VjcmV0", []

    async def interrupt(request):
        received.append((dict(request.query), request.headers["X-Registry-Auth"]))
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b'{"status": "Pulling"}\r\n')
        request.transport.close()
        return response

    async with responding(interrupt) as engine:
        with pytest.raises(EngineGone, match="does not answer") as raised:
            await engine.pull("host:5000/web", credentials)
        with pytest.raises(ValueError, match="header") as malformed:
            await engine.pull("web", credentials + "\n")
    assert received == [({"fromImage": "host:5000/web", "tag": "latest"}, credentials)]
    for error in (raised.value, malformed.value):
        assert credentials not in "".join(traceback.format_exception(error))


@pytest.mark.parametrize("has_summary", [False, True])
async def test_build_cache_is_read_from_the_old_and_the_new_field(has_summary):
    async def usage(request: web.Request) -> web.Response:
        if not has_summary:
            return web.json_response({"BuildCache": records})
        return web.json_response({"BuildCacheUsage": {"Items": records} if "verbose" in request.query else {}})

    records = [{"ID": "a"}]
    async with responding(usage) as engine:
        assert await engine.build_cache() == records
