"""The real HAProxy holds requests between the planned stop of a route's last task and the start of its successor."""

import asyncio
import hashlib
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Iterable
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import aiohttp
import pytest

from core.clock import MILLISECOND, SECOND
from core.model.requests import RequestOutcome
from core.model.router_messages import HOLD_ERROR, RoutedService
from core.model.routes import Maintenance, Route
from tests.support.data.passwords import BCRYPT
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from tests.support.waiting import eventually
from worker.router import holding

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test", tls="off", hold=600 * SECOND)


@pytest.fixture
async def client(haproxy: HAProxy) -> AsyncIterator[aiohttp.ClientSession]:
    unlimited = aiohttp.TCPConnector(limit=0)
    async with aiohttp.ClientSession(haproxy.url(), headers={"Host": "a.test"}, connector=unlimited) as session:
        yield session


def web(*tasks: Backend, route: Route = ROUTE) -> RoutedService:
    return service("web", [route], *tasks)


def restarting(route: Route = ROUTE, stopped: str = "old") -> RoutedService:
    return replace(web(route=route), stopped_task_id=stopped)


async def status_of(client: aiohttp.ClientSession, path: str = "/", method: str = "GET") -> int:
    async with client.request(method, path, data=b"data" if method == "POST" else None) as response:
        await response.read()
        return response.status


async def held[T](node: RouterNode, requests: Iterable[Awaitable[T]]) -> asyncio.Future[list[T]]:
    """Send the requests, and return when the router holds all of them."""
    before = await count_held(node)
    sent = [asyncio.ensure_future(request) for request in requests]
    while await count_held(node) < before + len(sent):
        assert not any(request.done() for request in sent)
    return asyncio.gather(*sent)


async def count_held(node: RouterNode) -> int:
    await node.proxy.apply(node.state)
    return sum(part.held for part in node.traffic)


async def test_restarts_under_load_fail_no_request_and_repeat_none(node: RouterNode, client):
    tasks = [await node.backend(f"task{number}") for number in range(6)]
    await node.apply(web(tasks[0]))
    statuses: dict[str, int] = {}
    is_over = asyncio.Event()

    async def visit(visitor: int, method: str) -> None:
        while not is_over.is_set():
            path = f"/{visitor}/{len(statuses)}"
            statuses[path] = await status_of(client, path, method)

    visitors = asyncio.gather(*(visit(number, method) for number, method in enumerate(("GET", "POST") * 4)))
    for old, new in pairwise(tasks):
        await eventually("the task gets requests", lambda old=old: len(old.received) > 20)
        await node.apply(restarting(stopped=old.name))
        await eventually("the open requests have ended", lambda: not node.acks[-1].draining)
        old.status = 500
        await node.apply(web(new))
    is_over.set()
    await visitors
    assert set(statuses.values()) == {200}
    assert Counter(path for task in tasks for path, _ in task.received) == Counter(statuses.keys())
    assert await count_held(node)


async def test_bodies_of_any_size_arrive_once_over_each_protocol(node: RouterNode, haproxy: HAProxy, tmp_path: Path):
    routes = [Route("a.test"), Route("b.test", tls="off", path="/api", strip=True, compress=True, sticky=True)]
    certificates = [certificate("a.test")]
    await node.apply(replace(service("web", routes), stopped_task_id="old"), certificates=certificates)
    ways = [("https://a.test", "--http2"), ("https://a.test", "--http1.1"), ("http://b.test/api", "--compressed")]
    ways.append(("https://a.test", "--http1.1", "-HTransfer-Encoding: chunked"))
    expected = []
    requests = []
    for size in (0, 100, 40_000, 5_000_000):
        body = random.randbytes(size)
        (tmp_path / str(size)).write_bytes(body)
        for number, (url, *flags) in enumerate(ways):
            expected.append((f"/{size}/{number}", hashlib.sha256(body).hexdigest()))
            upload = ("--max-time", "0", "--data-binary", f"@{tmp_path}/{size}")
            requests.append(haproxy.curl(f"{url}/{size}/{number}?read=1", *upload, *flags))
    responses = await held(node, requests)
    new = await node.backend("new")
    await node.apply(service("web", routes, new), certificates=certificates)
    assert Counter((item.status, item.version) for item in await responses) == {(200, "2"): 4, (200, "1.1"): 12}
    assert sorted(new.received) == sorted(expected)
    assert haproxy.reloads == 0


async def test_open_request_finishes_while_new_ones_wait_and_none_looks_like_a_hang(node: RouterNode, client):
    old = await node.backend("old")
    await node.apply(web(old))
    slow = asyncio.ensure_future(status_of(client, "/hold"))
    await old.holding.wait()
    assert (await node.apply(restarting())).draining == ("old",)
    sockets = await held(node, [client.ws_connect("/ws")])
    statuses = await held(node, [status_of(client) for _ in range(5)])
    old.release.set()
    assert await slow == 200
    assert [request.path for request in await node.sample()] == ["GET /hold"]
    assert not node.acks[-1].draining
    await node.apply(web(await node.backend("new")))
    assert await statuses == [200] * 5
    (socket,) = await sockets
    await socket.send_str("hello")
    assert await socket.receive_str() == "new hello"
    assert {request.outcome for request in await node.sample()} == {RequestOutcome.SUCCESS}
    assert await node.totals("web") == {"requests": 7}


async def test_after_the_time_clients_get_the_page_and_later_ones_do_not_wait(node: RouterNode, haproxy: HAProxy):
    route = replace(ROUTE, hold=100 * MILLISECOND, page="sorry")
    await node.apply(replace(restarting(route), pages={"sorry": "<p>Sorry"}))
    for flags in (("-d", "x"), (), ("-d", "x")):
        response = await haproxy.curl("http://a.test/", *flags)
        assert (response.status, response.body) == (503, "<p>Sorry")
    assert await count_held(node) == 1
    assert sum(part.hold_failures for part in node.traffic) == 3
    assert await node.totals("web") == {"requests": 3, "server_errors": 3}
    await node.apply(restarting(route, stopped="next"))
    assert (await haproxy.curl("http://a.test/")).status == 503
    assert await count_held(node) == 2


async def test_requests_beyond_the_limit_get_503_at_once(node: RouterNode, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(holding, "MAX_HELD", 3)
    haproxy = await node.start()
    other = Route("b.test", tls="off")
    await node.apply(restarting(), replace(service("blog", [other]), stopped_task_id="blog"))
    responses = await held(node, [haproxy.curl("http://a.test/") for _ in range(3)])
    assert (await haproxy.curl("http://a.test/")).status == 503
    others = await held(node, [haproxy.curl("http://b.test/")])
    new = await node.backend("new")
    await node.apply(web(new), service("blog", [other], new))
    assert [response.status for response in (*await responses, *await others)] == [200] * 4


@pytest.mark.parametrize(
    ("later", "status"),
    [
        pytest.param(web(), 503, id="no successor"),
        pytest.param(replace(restarting(), maintenance=Maintenance()), 503, id="maintenance"),
        pytest.param(restarting(replace(ROUTE, hold=0)), 503, id="turned off"),
        pytest.param(service("web", []), 404, id="no route"),
        pytest.param(web(route=replace(ROUTE, allow=("192.0.2.0/24",))), 403, id="allow"),
        pytest.param(
            replace(web(route=replace(ROUTE, password="users")), passwords={"users": f"ana:{BCRYPT}"}), 401, id="login"
        ),
    ],
)
async def test_held_and_new_requests_follow_a_change(node: RouterNode, client, later: RoutedService, status: int):
    await node.apply(restarting())
    statuses = await held(node, [status_of(client)])
    await node.apply(later)
    assert [*await statuses, await status_of(client)] == [status, status]


async def test_held_requests_count_for_the_rate_once_and_when_they_arrive(node: RouterNode, client):
    route = replace(ROUTE, rate="2/s")
    await node.apply(restarting(route))
    waiting = []
    for _ in range(5):
        waiting.append(await held(node, [status_of(client)]))
        await asyncio.sleep(0.6)
    await node.apply(web(await node.backend("new"), route=route))
    assert await asyncio.gather(*waiting) == [[200]] * 5


@pytest.mark.parametrize("balancers", [(), pytest.param(("192.0.2.1/32",), marks=pytest.mark.nightly)])
async def test_held_requests_do_not_count_again_after_a_reload(node: RouterNode, haproxy: HAProxy, client, balancers):
    await haproxy.wait_for_peer_timeout()
    route = replace(ROUTE, rate="4/h")
    await node.apply(restarting(route))
    statuses = await held(node, [status_of(client, method=method) for method in ("GET", "POST", "GET")])
    settings = {"acme_thumbprint": "other", "proxy_protocol_from": balancers}
    await node.apply(restarting(route), **settings)
    assert haproxy.reloads == 1
    await node.apply(web(await node.backend("new"), route=route), **settings)
    assert await statuses == [200] * 3
    await client.close()
    await eventually("the old worker has ended", lambda: len(haproxy.workers()) == 1)
    assert [(await haproxy.curl("http://a.test/")).status for _ in range(2)] == [200, 429]


@pytest.mark.parametrize(
    ("guard", "refusal", "flags"),
    [
        pytest.param({"allow": ("127.0.0.7/32",)}, 403, (), id="allow"),
        pytest.param({"password": "users"}, 401, (), id="no password"),
        pytest.param({"password": "users"}, 401, ("--user", "ana:wrong"), id="wrong password"),
        pytest.param({"rate": "1/h"}, 429, (), id="rate"),
    ],
)
async def test_refused_requests_take_no_place(node: RouterNode, monkeypatch: pytest.MonkeyPatch, guard, refusal, flags):
    monkeypatch.setattr(holding, "MAX_HELD", 1)
    haproxy = await node.start()
    route, users = replace(ROUTE, **guard), {"users": f"ana:{BCRYPT}"}
    serving = replace(web(await node.backend("task"), route=route), passwords=users)
    await node.apply(serving)
    await haproxy.curl("http://a.test/")  # uses up the rate
    await node.apply(replace(restarting(route), passwords=users))
    assert [(await haproxy.curl("http://a.test/", *flags)).status for _ in range(2)] == [refusal] * 2
    responses = await held(node, [haproxy.curl("http://a.test/", "--user", "ana:one", "--interface", "127.0.0.7")])
    await node.apply(serving)
    assert [response.status for response in await responses] == [200]


async def test_login_of_a_held_request_does_not_open_the_route_for_other_users(node: RouterNode, haproxy: HAProxy):
    users = {"users": f"ana:{BCRYPT}", "admins": f"bob:{BCRYPT}"}
    admin = Route("b.test", tls="off", password="admins")
    other = replace(service("admin", [admin]), passwords=users)  # with its users, the change needs no reload
    await node.apply(replace(restarting(replace(ROUTE, password="users")), passwords=users), other)
    responses = await held(node, [haproxy.curl("http://a.test/", "--user", "ana:one")])
    changed = web(await node.backend("new"), route=replace(ROUTE, password="admins"))
    await node.apply(replace(changed, passwords=users), other)
    assert [response.status for response in await responses] == [401]


async def test_redirects_do_not_wait(node: RouterNode, haproxy: HAProxy):
    await node.apply(restarting(Route("a.test", redirects=("www.a.test",))))
    assert [(await haproxy.curl(url)).status for url in ("http://a.test/", "http://www.a.test/")] == [308, 308]


async def test_client_that_has_left_is_no_error_and_no_hang(node: RouterNode, haproxy: HAProxy, client):
    await node.apply(restarting())
    for number in range(1, 6):
        _, writer = await asyncio.open_connection("127.0.0.1", haproxy.http)
        writer.write(b"GET /hold HTTP/1.1\r\nHost: a.test\r\n\r\n")
        while await count_held(node) < number:
            pass
        writer.close()
        await writer.wait_closed()
    statuses = await held(node, [status_of(client, "/stayed", "POST")])
    new = await node.backend("new")
    await node.apply(web(new))
    assert await statuses == [200]
    assert [request.path for request in await node.sample()] == ["POST /stayed"]
    assert await node.totals("web") == {"requests": 1}


@pytest.mark.parametrize("event", ["reload", "restart_daemon"])
async def test_held_requests_outlast(node: RouterNode, haproxy: HAProxy, event: str):
    route = Route("a.test")
    certificates = [certificate("a.test")]
    await node.apply(restarting(route), certificates=certificates)
    ways = (("--http2",), ("--http2", "-d", "x"), ("--http1.1", "-d", "x"))
    responses = await held(node, [haproxy.curl("https://a.test/", *flags) for flags in ways])
    await getattr(node, event)()
    await node.proxy.apply(node.state)
    assert haproxy.reloads == 1
    new = await node.backend("new")
    thumbprint = node.state.settings.acme_thumbprint
    await node.apply(web(new, route=route), certificates=certificates, acme_thumbprint=thumbprint)
    assert [response.status for response in await responses] == [200] * 3
    assert len(new.received) == 3


async def test_haproxy_without_lua_responds_at_once_and_says_so(node: RouterNode, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(holding, "_FEATURE", "UNKNOWN")
    haproxy = await node.start()
    ack = await node.apply(restarting())
    assert (await haproxy.curl("http://a.test/")).status == 503
    assert [error.id for error in ack.errors] == [HOLD_ERROR]
    await node.apply(web(await node.backend("new")))
    assert (await haproxy.curl("http://a.test/")).status == 200
