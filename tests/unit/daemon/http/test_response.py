from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from core.model import Meta, Service, ServiceSpec
from pyswarm.common.http import json_response
from pyswarm.daemon.http.response import JsonCache, list_response, merge

WEB = Service(id="s1", meta=Meta(7), spec=ServiceSpec("web"))


@asynccontextmanager
async def list_of(length: int, show: Callable[[int], object]) -> AsyncIterator[TestClient]:
    """Serve a list of numbers, and yield a client."""

    async def handle(request: web.Request) -> web.StreamResponse:
        return await list_response(request, range(length), show)

    app = web.Application()
    app.router.add_get("/", handle)
    async with TestClient(TestServer(app)) as client:
        yield client


@pytest.mark.parametrize("length", [0, 1, 100, 101, 250])
async def test_list_is_complete(length):
    async with list_of(length, lambda number: {"N": number}) as client, client.get("/") as response:
        assert await response.json() == [{"N": number} for number in range(length)]
        assert response.headers["Content-Type"] == "application/json"


async def test_long_list_is_sent_in_parts_while_other_tasks_run():
    converted: list[int] = []
    async with list_of(5000, converted.append) as client:
        response = await client.get("/")
        await response.content.readany()
        assert 0 < len(converted) < 5000
        await response.read()
        assert len(converted) == 5000


def test_text_is_sent_as_utf_8():
    assert json_response({"message": "\u00e9\n"}).body == '{"message":"é\\n"}'.encode()


def test_invalid_unicode_is_replaced():
    assert json_response({"message": "invalid \ud800"}).body == b'{"message":"invalid ?"}'


class Maker:
    """Makes JSON that contains the number of the call."""

    def __init__(self) -> None:
        self.calls = 0

    def __call__(self) -> dict[str, int]:
        self.calls += 1
        return {"call": self.calls}


def test_merged_object_has_all_fields_in_order():
    assert merge(b'{"a":1,"b":{}}', b'{"c":[2]}') == b'{"a":1,"b":{},"c":[2]}'


def test_json_of_an_equal_object_is_cached():
    cache, make = JsonCache(lambda: 1), Maker()
    assert cache.get("web", WEB, make) == b'{"call":1}'
    assert cache.get("web", replace(WEB), make) == b'{"call":1}'
    assert make.calls == 1


def test_json_of_a_changed_object_is_made_again():
    cache, make = JsonCache(lambda: 1), Maker()
    cache.get("web", WEB, make)
    assert cache.get("web", replace(WEB, error="no free port"), make) == b'{"call":2}'
    assert cache.get("web", WEB, make) == b'{"call":3}'


def test_json_is_made_again_for_another_context():
    cache, make = JsonCache(lambda: 1), Maker()
    assert cache.get("web", WEB, make) == b'{"call":1}'
    assert cache.get("web", WEB, make, context="root") == b'{"call":2}'


@pytest.mark.parametrize(("entries", "size"), [(100, 20), (2, 1000)])
def test_least_recently_used_json_is_dropped_first(entries: int, size: int):
    cache, make = JsonCache(lambda: entries, size), Maker()
    for key in ("one", "two", "one", "three"):
        cache.get(key, WEB, make)
    assert cache.get("one", WEB, make) == b'{"call":1}'
    assert cache.get("two", WEB, make) == b'{"call":4}'
