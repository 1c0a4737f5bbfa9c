"""The real HAProxy reports single requests with their paths and outcomes."""

import asyncio
import time
from unittest.mock import patch

import aiohttp
import grpc
import pytest

from core.http_requests import path_pattern
from core.model.requests import SAMPLE_RATE, RequestOutcome
from core.model.routes import Route
from tests.support.ports import free_port
from tests.support.servers.haproxy import Backend, RouterNode, haproxy, node, service
from worker.router.sampling import Sampler

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test", tls="off")


@pytest.fixture
async def task(node, haproxy) -> Backend:
    backend = await node.backend("task")
    await node.apply(service("web", [ROUTE], backend))
    return backend


async def seen(node: RouterNode) -> list[str]:
    return [f"{request.path} {request.outcome.name}" for request in await node.sample()]


async def test_each_request_is_reported_once_without_its_query_and_ids(node, haproxy, task):
    for status in (200, 304, 302, 401, 404, 500):
        await haproxy.curl(f"http://a.test/orders/17?token=secret&status={status}")
    await haproxy.curl("http://a.test/pay", "-dx")
    await haproxy.curl('http://a.test/a\\b="<ü>/' + "x" * 900)
    await haproxy.curl("http://other.test/")
    outcomes = ("SUCCESS", "SUCCESS", "REDIRECT", "DENIED", "CLIENT_ERROR", "SERVER_ERROR")
    *found, odd = await seen(node)
    assert found == [*(f"GET /orders/* {name}" for name in outcomes), "POST /pay SUCCESS"]
    assert odd.startswith("GET /*/* ")


async def test_tables_are_not_read_without_traffic(node, haproxy, task):
    await haproxy.curl("http://a.test/first")
    await seen(node)
    with patch.object(Sampler, "commands", autospec=True, side_effect=Sampler.commands) as commands:
        await seen(node)
        assert not commands.called
        await haproxy.curl("http://a.test/second")
        assert await seen(node) == ["GET /first SUCCESS", "GET /second SUCCESS"]


async def test_open_request_is_reported_before_and_after_its_response(node, haproxy, task):
    waiting = asyncio.create_task(haproxy.curl("http://a.test/hold"))
    await task.holding.wait()
    assert await seen(node) == ["GET /hold NO_RESPONSE"]
    task.release.set()
    await waiting
    assert await seen(node) == ["GET /hold SUCCESS"]


@pytest.mark.parametrize("flags", [(), ("-dx",), ("--http2-prior-knowledge",)])
async def test_client_that_gives_up_causes_no_server_error(node, haproxy, task, flags):
    await haproxy.curl("http://a.test/hold", "--max-time", "0.5", *flags)
    await haproxy.curl("http://a.test/stream?type=text/plain", "--max-time", "1", *flags)
    assert [request.outcome.name for request in await node.sample()] == ["NO_RESPONSE", "SUCCESS"]


async def test_route_without_tasks_gives_server_errors(node, haproxy):
    await node.apply(service("web", [ROUTE]))
    await haproxy.curl("http://a.test/")
    assert await seen(node) == ["GET / SERVER_ERROR"]


async def test_redirect_shows_whether_it_leads_to_itself(node, haproxy, task):
    loops = [("/a", "/a"), ("/a", "http://a.test/a"), ("/a/b", "b"), ("/in?next=/", "/in?next=/in")]
    others = [("/a", "/a/"), ("/a", "https://a.test/a"), ("/a", "/a?lang=en"), ("/a", "//b.test/a")]
    for path, location in loops + others:
        await haproxy.curl(f"http://a.test{path}", f"-HX-Redirect: {location}")
    assert [request.source == request.target for request in await node.sample()] == [True] * 4 + [False] * 4


@pytest.mark.parametrize("status", [500, 503])
async def test_status_503_of_a_task_is_marked(node, haproxy, status):
    await node.apply(service("web", [ROUTE], await node.backend("loading", status)))
    await haproxy.curl("http://a.test/")
    assert [request.is_unavailable for request in await node.sample()] == [status == 503]


async def test_response_of_a_canary_is_marked(node, haproxy, task):
    await node.apply(service("web", [ROUTE], task, canaries=[await node.backend("new", 404)], share=50))
    for _ in range(4):
        await haproxy.curl("http://a.test/")
    found = {(request.is_canary, request.outcome) for request in await node.sample()}
    assert found == {(True, RequestOutcome.CLIENT_ERROR), (False, RequestOutcome.SUCCESS)}


async def test_busy_route_is_only_sampled(node, haproxy, task):
    began = time.monotonic()
    async with aiohttp.ClientSession(headers={"Host": "a.test"}) as session:
        for _ in range(2000):
            await (await session.get(haproxy.url())).read()
    assert SAMPLE_RATE <= len(await node.sample()) <= SAMPLE_RATE * (6 + 2 * (time.monotonic() - began))


async def test_status_of_a_grpc_call_is_its_outcome(node, haproxy):
    async def handle(request: bytes, context):
        if request == b"throw":
            raise RuntimeError
        if request:
            await context.abort(grpc.StatusCode[request.decode()])
        return b""

    methods = {"Get": grpc.unary_unary_rpc_method_handler(handle)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("shop.v1.Orders", methods)])
    backend = Backend("task", free_port())
    server.add_insecure_port(f"127.0.0.1:{backend.port}")
    await server.start()
    await node.apply(service("web", [Route("a.test", tls="off", protocol="h2c")], backend))
    expected = {"": "SUCCESS", "throw": "SERVER_ERROR", "NOT_FOUND": "CLIENT_ERROR", "UNAUTHENTICATED": "DENIED"}
    async with grpc.aio.insecure_channel(
        f"127.0.0.1:{haproxy.http}", [("grpc.default_authority", "a.test")]
    ) as channel:
        for request in expected:
            await channel.unary_unary("/shop.v1.Orders/Get")(request.encode()).code()
    await server.stop(0)
    assert sorted(await seen(node)) == sorted(f"POST /shop.v1.Orders/Get {name}" for name in expected.values())


@pytest.mark.parametrize(
    ("path", "pattern"),
    [
        ("/api/v2/users/42/sign-in", "/api/v2/users/*/sign-in"),
        ("/reset/ZkQpXwRtYuIoPaSd/", "/reset/*/"),
        ("/blog/big-red-lamp", "/blog/*"),
        ("/users/ann@a.test", "/users/*"),
        ("/assets/app-3f9a1c.js", "/assets/*.js"),
        ("/.well-known/security.txt", "/.well-known/security.txt"),
        ("/a/b/c/d/e/f/g", "/a/b/c/d/*"),
    ],
)
def test_path_keeps_only_words(path, pattern):
    assert path_pattern("GET", path) == f"GET {pattern}"
