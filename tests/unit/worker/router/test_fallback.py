"""During a release, HAProxy asks the other version for an asset to which the active one responds with 404."""

import asyncio
import json
from dataclasses import dataclass, replace

import pytest

from core.model.router_messages import Fallback, RoutedService, RouterState
from core.model.routes import Route
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from worker.router.layout import before_map_change, layout_of, task_of

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test", tls="off")
SCRIPT = "/assets/app.1f2e3d4c.js"
URL = f"http://a.test{SCRIPT}"


def with_fallback(active: RoutedService, other: RoutedService) -> RoutedService:
    return replace(active, fallback=Fallback(other.routes, other.servers))


@dataclass
class Versions:
    """The new version has no file at all."""

    old: Backend
    new: Backend

    def switched(self, route: Route = ROUTE) -> RoutedService:
        return with_fallback(service("web", [route], self.new), service("web", [route], self.old))

    def renamed(self, old_route: Route = ROUTE) -> list[RoutedService]:
        passive = with_fallback(service("web", []), service("web", [old_route], self.old))
        return [service("site", [ROUTE], self.new), passive]


@pytest.fixture
async def versions(node: RouterNode) -> Versions:
    return Versions(await node.backend("old"), await node.backend("new", 404))


async def fetch(haproxy: HAProxy, url: str, *flags: str) -> tuple[int, str]:
    """Return the status, and the name of the task that has responded."""
    response = await haproxy.curl(url, *flags)
    return response.status, json.loads(response.body)["task"]


async def test_asset_comes_from_the_old_version_only_during_the_switch(node, haproxy, versions: Versions):
    await node.apply(service("web", [ROUTE], versions.old))
    await node.apply(versions.switched())
    assert await fetch(haproxy, f"{URL}?v=1") == (200, "old")
    assert (await haproxy.curl(URL, "--head")).status == 200
    assert await node.totals("web") == {"requests": 2, "client_errors": 2}
    assert {part.service_id for part in node.traffic} == {"web"}
    await node.apply(service("web", [ROUTE], versions.new))
    assert await fetch(haproxy, URL) == (404, "new")
    assert haproxy.reloads == 0


@pytest.mark.parametrize(("scheme", "flag"), [("http", "--http1.1"), ("https", "--http1.1"), ("https", "--http2")])
@pytest.mark.parametrize("trusted", [(), ("127.0.0.0/8",)], ids=["direct", "proxy"])
async def test_both_versions_get_the_same_headers_as_outside_a_switch(node, haproxy, versions, scheme, flag, trusted):
    async def received(web: RoutedService) -> dict[str, str]:
        await node.apply(web, certificates=[certificate("a.test")], trusted_proxies=trusted)
        flags = (flag, "--interface", "127.0.0.9", "-HX-Forwarded-For: 192.0.2.7", "-HCookie: a=b")
        headers = json.loads((await haproxy.curl(f"{scheme}://a.test{SCRIPT}", *flags)).body)["headers"]
        headers.pop("connection", None)
        return headers

    usual = await received(service("web", [ROUTE], versions.old))
    assert usual["x-forwarded-for"] == ("192.0.2.7" if trusted else "127.0.0.9")
    assert await received(versions.switched()) == usual
    assert await received(Versions(old=versions.new, new=versions.old).switched()) == usual


async def test_only_requests_for_static_files_reach_the_old_version(node, haproxy, versions: Versions):
    await node.apply(versions.switched())
    for path in ("/", "/admin", "/api/users.json", "/old.html", "/uploads/7.png", "/admin;.js", "/admin?x=.js"):
        assert await fetch(haproxy, f"http://a.test{path}") == (404, "new")
    for method in ("POST", "PUT", "DELETE", "OPTIONS"):
        assert await fetch(haproxy, URL, f"-X{method}") == (404, "new")
    assert not versions.old.connections
    for path in ("/main.css", "/_next/static/chunks/%5Bid%5D/page.js", "/static/media/logo.1f2e.svg"):
        assert await fetch(haproxy, f"http://a.test{path}") == (200, "old")


@pytest.mark.parametrize("status", [200, 403, 500])
async def test_other_responses_of_the_new_version_reach_the_client_and_count_once(node, haproxy, versions, status):
    versions.new.status = status
    await node.apply(versions.switched())
    assert await fetch(haproxy, URL) == (status, "new")
    assert not versions.old.connections
    totals = await node.totals("web")
    assert (totals["requests"], totals.get("server_errors", 0)) == (1, status == 500)


async def test_new_version_that_refuses_connections_is_not_hidden(node, haproxy, versions: Versions):
    await node.apply(replace(versions, new=Backend("new", 1)).switched())
    assert (await haproxy.curl(URL)).status == 503
    assert not versions.old.connections
    assert "server_errors" in await node.totals("web")


async def test_failure_or_page_of_the_old_version_stays_a_404_and_is_no_error(node, haproxy, versions: Versions):
    await node.apply(versions.switched())
    assert (await haproxy.curl(f"{URL}?type=text/html")).status == 404
    versions.old.status = 404
    assert await fetch(haproxy, URL) == (404, "old")
    versions.old.status = 500
    assert (await haproxy.curl(URL)).status == 404
    await node.apply(replace(versions, old=Backend("old", 1)).switched())
    assert (await haproxy.curl(URL)).status == 404
    assert await node.totals("web") == {"requests": 4, "client_errors": 4}
    assert not any(part.refusing for part in node.traffic)


async def test_sticky_client_is_not_bound_to_the_old_version(node, haproxy, versions: Versions):
    await node.apply(versions.switched(replace(ROUTE, sticky=True)))
    assert "set-cookie" not in (await haproxy.curl(URL)).headers
    assert "pyswarm_route=new." in (await haproxy.curl(f"{URL}?status=200")).headers["set-cookie"]


async def test_allow_list_applies_to_assets(node, haproxy, versions: Versions):
    await node.apply(versions.switched(replace(ROUTE, allow=("127.0.0.9",))))
    assert (await haproxy.curl(URL)).status == 403
    assert await fetch(haproxy, URL, "--interface", "127.0.0.9") == (200, "old")


async def test_renamed_service_is_the_fallback_unless_its_route_admitted_other_clients(node, haproxy, versions):
    await node.apply(*versions.renamed())
    assert await fetch(haproxy, URL) == (200, "old")
    await node.apply(*versions.renamed(replace(ROUTE, allow=("192.0.2.1",))))
    assert await fetch(haproxy, URL) == (404, "new")


def test_fallback_has_the_old_tasks_before_the_new_ones_get_requests():
    versions = Versions(Backend("old", 1), Backend("new", 2))
    before = layout_of(RouterState(services=(service("web", [ROUTE], versions.old),)), {})
    after = layout_of(RouterState(services=(versions.switched(),)), before.backends)
    between = before_map_change(before, after)
    assert [(number, task_of(name)) for number, name in between.servers] == [(0, "old"), (1, "old")]
    assert [(number, task_of(name)) for number, name in after.servers] == [(0, "new"), (1, "old")]


def test_old_tasks_get_the_requests_back_before_their_fallback_ends():
    versions = Versions(Backend("old", 1), Backend("new", 2))
    before = layout_of(RouterState(services=(versions.switched(),)), {})
    after = layout_of(RouterState(services=(service("web", [ROUTE], versions.old),)), before.backends)
    between = before_map_change(before, after)
    assert sorted((number, task_of(name)) for number, name in between.servers) == [(0, "old"), (1, "old")]
