"""Reading the Docker Engine's `info`."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web

from pyswarm.daemon.node.engine import engine_info


@asynccontextmanager
async def fake_engine(path: Path, response: web.Response) -> AsyncIterator[str]:
    async def info(request: web.Request) -> web.Response:
        return response

    app = web.Application()
    app.router.add_get("/{version}/info", info)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.UnixSite(runner, str(path)).start()
    try:
        yield f"unix://{path}"
    finally:
        await runner.cleanup()


async def test_info_of_the_engine_is_returned_unchanged(tmp_path: Path) -> None:
    async with fake_engine(tmp_path / "engine", web.json_response({"ServerVersion": "20.10"})) as url:
        assert await engine_info(url) == {"ServerVersion": "20.10"}


@pytest.mark.parametrize(
    "answer",
    [
        web.json_response({"message": "broken"}, status=500),
        web.Response(text="{", content_type="application/json"),
        web.Response(text="hello"),
    ],
    ids=["error", "truncated JSON", "no JSON"],
)
async def test_invalid_response_gives_empty_info(tmp_path: Path, answer: web.Response) -> None:
    async with fake_engine(tmp_path / "engine", answer) as url:
        assert await engine_info(url) == {}


@pytest.mark.parametrize("url", ["unix:///no/such/socket", "tcp://127.0.0.1:1"])
async def test_missing_engine_gives_empty_info(url: str) -> None:
    assert await engine_info(url) == {}
