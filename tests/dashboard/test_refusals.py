"""Tests that the dashboard refuses requests from other websites, and requests for data without a session."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import aiohttp
import pytest

from pyswarm.dashboard.access import Access
from pyswarm.dashboard.app import make_app
from pyswarm.dashboard.daemon import Daemon
from tests.dashboard.dashboards import Dashboard, run_dashboard

WITHOUT_DATA = {"/static/{name}", "/docs/{name}", "/{path}", "/session", "/live"}
"""Routes that show nothing of the cluster, and `/live`, which receives the key in its first message."""


def routes() -> Iterator[tuple[str, str]]:
    for route in make_app(Daemon("/nowhere"), Access()).router.routes():
        if route.method != "HEAD":
            yield route.method, route.resource.canonical


@pytest.mark.parametrize(
    "headers",
    [{"Host": "evil.test"}, {"Host": "127.0.0.1.evil.test:9378"}, {"Origin": "http://127.0.0.1:3000"}, {"Origin": ""}],
    ids=["host", "similar-host", "other-port", "empty-origin"],
)
async def test_every_route_refuses_other_websites(dashboard: Dashboard, headers: dict[str, str]):
    key = dashboard.key()
    async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {key}", **headers}) as session:
        for method, path in routes():
            async with session.request(method, dashboard.base + path.replace("{", "").replace("}", ""), json={}) as got:
                assert got.status == 403, f"{method} {path}"


async def test_every_data_route_refuses_requests_without_a_session(dashboard: Dashboard):
    data_routes = [(method, path) for method, path in routes() if path not in WITHOUT_DATA]
    async with aiohttp.ClientSession() as session:
        for headers in ({}, {"Authorization": "Bearer wrong"}, {"Cookie": f"key={dashboard.key()}"}):
            for method, path in data_routes:
                async with session.request(method, dashboard.base + path, json={}, headers=headers) as got:
                    assert got.status == 401, f"{method} {path}"


@pytest.mark.parametrize(
    ("path", "status"),
    [("concepts.md", 200), ("cluster.svg", 200), ("none.md", 404), ("site.css", 404), ("..%2FREADME.md", 404)],
)
async def test_only_pages_and_pictures_of_the_manual_are_served(dashboard: Dashboard, path: str, status: int):
    async with aiohttp.ClientSession() as session, session.get(f"{dashboard.base}/docs/{path}") as got:
        assert got.status == status


@pytest.mark.parametrize("first", ['{"key": "wrong"}', "{}", "[]", "nonsense"])
async def test_websocket_without_a_session_gets_no_data(dashboard: Dashboard, first: str):
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{dashboard.base}/live", headers={"Origin": dashboard.base}) as socket,
    ):
        await socket.send_str(first)
        assert json.loads((await socket.receive()).data) == {"refused": True}
        assert (await socket.receive()).type is aiohttp.WSMsgType.CLOSE


async def test_websockets_without_a_key_end_and_count_as_tabs(dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("pyswarm.dashboard.live._KEY_SECONDS", 1.0)
    monkeypatch.setattr("pyswarm.dashboard.live.MAX_TABS", 1)

    async def keep_pinging(socket: aiohttp.ClientWebSocketResponse) -> None:
        while True:
            await socket.ping()
            await asyncio.sleep(0.1)

    live = f"{dashboard.base}/live"
    async with aiohttp.ClientSession(headers={"Origin": dashboard.base}) as session, session.ws_connect(live) as first:
        pinging = asyncio.create_task(keep_pinging(first))
        async with session.ws_connect(live) as second:
            assert json.loads((await second.receive()).data) == {"full": True}
        assert json.loads((await first.receive()).data) == {"refused": True}
        pinging.cancel()


async def test_tab_is_closed_when_its_session_ends(dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch):
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{dashboard.base}/live", headers={"Origin": dashboard.base}) as socket,
    ):
        await socket.send_str(json.dumps({"key": dashboard.key(), "page": "/"}))
        assert "view" in json.loads((await socket.receive()).data)
        monkeypatch.setattr("pyswarm.dashboard.access.IDLE_SECONDS", 0)
        while (await socket.receive()).type is aiohttp.WSMsgType.TEXT:
            pass
    assert socket.close_code == aiohttp.WSCloseCode.OK


async def test_websocket_without_origin_is_refused(dashboard: Dashboard):
    async with aiohttp.ClientSession() as session:
        with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
            await session.ws_connect(f"{dashboard.base}/live")
    assert refused.value.status == 403


async def test_address_opens_one_session(dashboard: Dashboard):
    token = dashboard.address().partition("#")[2]
    async with aiohttp.ClientSession() as session:
        for status in (200, 401):
            async with session.post(f"{dashboard.base}/session", json={"token": token}) as got:
                assert got.status == status
                assert "Set-Cookie" not in got.headers


async def test_read_only_dashboard_refuses_every_change(tmp_path: Path):
    async with run_dashboard(tmp_path, is_read_only=True) as dashboard, aiohttp.ClientSession() as session:
        headers = {"Authorization": f"Bearer {dashboard.key()}"}
        for method, path in routes():
            if method == "POST" and path not in WITHOUT_DATA:
                async with session.request(method, dashboard.base + path, json={}, headers=headers) as got:
                    assert got.status == 403, path
                    assert "read-only" in await got.text()
