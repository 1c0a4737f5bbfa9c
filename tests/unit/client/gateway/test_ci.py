"""A CI job finds its ID token."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from core.errors import Unavailable
from pyswarm.client.gateway.ci import id_token

AUDIENCE = "https://ops.example.com:2376"


@pytest.fixture(autouse=True)
def outside_a_job(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("PYSWARM_ID_TOKEN", "ACTIONS_ID_TOKEN_REQUEST_URL", "ACTIONS_ID_TOKEN_REQUEST_TOKEN"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
async def github(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[str]:
    async def respond(request: web.Request) -> web.Response:
        if request.headers.get("Authorization") != "Bearer runner-secret":
            raise web.HTTPUnauthorized
        if request.path == "/moved":
            raise web.HTTPFound(request.rel_url.with_path("/token").with_query(request.query))
        if request.path == "/other":
            return web.json_response(["runner-secret"])
        return web.json_response({"value": f"{request.query['api-version']} for {request.query['audience']}"})

    app = web.Application()
    app.router.add_get("/{path}", respond)
    monkeypatch.setenv("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "runner-secret")
    async with TestServer(app) as server:
        yield str(server.make_url(""))


def test_there_is_no_token_outside_a_job() -> None:
    assert id_token(AUDIENCE) is None


def test_token_of_gitlab_is_read_from_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYSWARM_ID_TOKEN", "a.b.c\n")
    assert id_token(AUDIENCE) == "a.b.c"


async def test_github_is_asked_for_the_audience(github: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ACTIONS_ID_TOKEN_REQUEST_URL", f"{github}/token?api-version=2.0")
    assert await asyncio.to_thread(id_token, AUDIENCE) == f"2.0 for {AUDIENCE}"


@pytest.mark.parametrize(("path", "reason"), [("moved", "401"), ("other", "has no ID token")])
async def test_secret_of_the_runner_reaches_no_redirect_and_no_error(
    github: str, monkeypatch: pytest.MonkeyPatch, path: str, reason: str
) -> None:
    monkeypatch.setenv("ACTIONS_ID_TOKEN_REQUEST_URL", f"{github}/{path}?api-version=2.0")
    with pytest.raises(Unavailable, match=reason) as refusal:
        await asyncio.to_thread(id_token, AUDIENCE)
    assert "runner-secret" not in refusal.value.message
