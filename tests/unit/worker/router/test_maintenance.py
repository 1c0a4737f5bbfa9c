"""The maintenance page in the real HAProxy."""

import asyncio
from dataclasses import replace

import pytest

from core.model.routes import Maintenance, Route
from tests.support.servers.haproxy import HAProxy, RouterNode, haproxy, node, service

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")

LOOP = asyncio.new_event_loop


async def test_only_allowed_clients_and_other_stacks_are_served(node: RouterNode, haproxy: HAProxy):
    backend = await node.backend("web")
    shop = service("shop", [Route("a.test", tls="off")], backend)
    blog = service("blog", [Route("b.test", tls="off")], backend)

    async def statuses(*flags: str) -> list[int]:
        requests = ("http://a.test/",), ("http://a.test/form", "-d", "x"), ("http://b.test/",)
        return [(await haproxy.curl(*request, *flags)).status for request in requests]

    await node.apply(replace(shop, maintenance=Maintenance()), blog)
    page = await haproxy.curl("http://a.test/")
    assert (page.headers["retry-after"], page.headers["cache-control"]) == ("60", "no-store")
    assert "down for maintenance" in str(page.body)
    assert await statuses() == [503, 503, 200]

    await node.apply(replace(shop, maintenance=Maintenance(allow=("127.0.0.8/30",))), blog)
    assert await statuses("--interface", "127.0.0.9") == [200, 200, 200]
    assert await statuses("--header", "X-Forwarded-For: 127.0.0.9") == [503, 503, 200]

    await node.apply(shop, blog)
    assert await statuses() == [200, 200, 200]
