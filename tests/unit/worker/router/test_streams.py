"""The real HAProxy ends the endless streams of a task that gets no more requests, and nothing else."""

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace

import aiohttp
import pytest

from core.model.router_messages import Fallback, RoutedService
from core.model.routes import Route
from tests.support.lab.routes import curl_command
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from tests.support.waiting import eventually
from worker.router import process, streams

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test", tls="off")
EVENTS = "/stream?type=text/event-stream"


@pytest.fixture(autouse=True)
def streams_age_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streams, "YOUNG", 0.0)


@pytest.fixture
async def client(haproxy: HAProxy) -> AsyncIterator[aiohttp.ClientSession]:
    unlimited = aiohttp.TCPConnector(limit=0)
    async with aiohttp.ClientSession(haproxy.url(), headers={"Host": "a.test"}, connector=unlimited) as session:
        yield session


def chat(*active: Backend, standby: Backend | None = None, route: Route = ROUTE) -> RoutedService:
    found = replace(service("chat", [route], *active), ends_streams=True)
    if standby is None:
        return found
    return replace(found, fallback=Fallback(found.routes, chat(standby).servers))


async def task_of(socket: aiohttp.ClientWebSocketResponse) -> str:
    await socket.send_str("hello")
    return (await socket.receive_str()).removesuffix(" hello")


async def until_closed(socket: aiohttp.ClientWebSocketResponse) -> None:
    await socket.receive()
    assert socket.closed


async def until_cut(response: aiohttp.ClientResponse) -> None:
    with pytest.raises(aiohttp.ClientPayloadError):
        await response.read()


async def test_streams_end_after_a_switch_and_a_switch_back_and_count_as_no_failure(node: RouterNode, client):
    old = await node.backend("old")
    new = await node.backend("new")
    await node.apply(chat(old, standby=new))
    for before, after in ((old, new), (new, old)):
        socket = await client.ws_connect("/ws")
        events = [await client.get(EVENTS) for _ in range(10)]
        assert await task_of(socket) == before.name
        await node.apply(chat(after, standby=before))
        await until_closed(socket)
        await asyncio.gather(*map(until_cut, events))
    assert await node.totals("chat") == {"requests": 22}
    assert not any(part.aborts for part in node.traffic)


async def test_downloads_and_long_responses_finish(node: RouterNode, client):
    old = await node.backend("old")
    await node.apply(chat(old))
    slow = asyncio.ensure_future(client.get("/hold"))
    await old.holding.wait()
    finite = [await client.get("/stream?type=application/zip"), await client.post(EVENTS)]
    socket = await client.ws_connect("/ws")
    await node.apply(chat(await node.backend("new")))
    await until_closed(socket)
    assert (await node.proxy.apply(node.state)).draining == ("old",)
    old.release.set()
    assert [await response.read() for response in finite] == [b"data: first\n\ndata: last\n\n"] * 2
    assert (await slow).status == 200


async def test_young_event_stream_finishes_and_an_old_one_ends(node: RouterNode, client, monkeypatch):
    old = await node.backend("old")
    await node.apply(chat(old))
    endless = await client.get(EVENTS)
    await (await client.get("/")).read()  # the next stream reuses this connection
    await node.proxy.apply(node.state)
    monkeypatch.setattr(streams, "YOUNG", 3600.0)
    an_hour_later = SimpleNamespace(monotonic=lambda: time.monotonic() + 3600, time_ns=time.time_ns)
    monkeypatch.setattr(process, "time", an_hour_later)
    job = await client.get(EVENTS)
    socket = await client.ws_connect("/ws")
    await node.apply(chat(await node.backend("new")))
    await until_closed(socket)
    await until_cut(endless)
    assert (await node.proxy.apply(node.state)).draining == ("old",)
    old.release.set()
    assert await job.read() == b"data: first\n\ndata: last\n\n"


def test_ages_of_requests_survive_the_wrap_of_their_numbers(monkeypatch):
    monkeypatch.setattr(streams, "YOUNG", 10.0)
    ages = streams.RequestAges()
    ages.note(2**32 - 9, now=0)
    assert ages.is_young(7)  # it may have begun just before the first reading
    ages.note(2**32 - 5, now=5)
    ages.note(3, now=15)
    assert [ages.is_young(number) for number in (2**32 - 6, 2**32 - 5, 2)] == [False, True, True]


async def test_batch_ends_only_the_streams_of_its_task_which_may_then_stop(node: RouterNode, client):
    staying = await node.backend("staying")
    await node.apply(chat(await node.backend("leaving"), staying))
    sockets = {"leaving": [], "staying": []}
    for _ in range(40):
        socket = await client.ws_connect("/ws")
        sockets[await task_of(socket)].append(socket)
    await node.apply(chat(staying))
    await asyncio.gather(*map(until_closed, sockets["leaving"]))
    await eventually("no task has open requests", lambda: not node.acks[-1].draining)
    assert [await task_of(socket) for socket in sockets["staying"]] == ["staying"] * 20


async def test_service_without_the_setting_keeps_its_streams(node: RouterNode, client):
    routes = [Route("b.test", tls="off")]
    await node.apply(chat(await node.backend("old")), service("game", routes, await node.backend("game")))
    kept = await client.ws_connect("/ws", headers={"Host": "b.test"})
    ended = await client.ws_connect("/ws")
    await node.apply(chat(), service("game", routes))
    await until_closed(ended)
    await eventually("only one task has open requests", lambda: node.acks[-1].draining == ("game",))
    assert await task_of(kept) == "game"


async def test_stream_from_before_a_restart_of_the_daemon_ends(node: RouterNode, haproxy: HAProxy, client):
    await node.apply(chat(await node.backend("old")))
    socket = await client.ws_connect("/ws")
    await node.restart_daemon()
    await node.proxy.apply(node.state)
    assert haproxy.reloads == 1
    assert await task_of(socket) == "old"
    await node.apply(chat(await node.backend("new")))
    await until_closed(socket)


async def test_event_stream_over_http2_ends_and_counts_as_no_failure(node: RouterNode, haproxy: HAProxy):
    route = Route("a.test")
    certificates = [certificate("a.test")]
    await node.apply(chat(await node.backend("old"), route=route), certificates=certificates)
    command = curl_command(f"127.0.0.1:{haproxy.https}", f"https://a.test{EVENTS}", "--no-buffer", "--max-time", "0")
    curl = await asyncio.create_subprocess_exec(*command, stdout=-1, stderr=-1)
    assert await curl.stdout.readline() == b"data: first\n"
    await node.apply(chat(await node.backend("new"), route=route), certificates=certificates)
    _, summary = await curl.communicate()
    assert summary.startswith(b"200 2 ")
    assert await node.totals("chat") == {"requests": 1}
    assert not any(part.aborts for part in node.traffic)
