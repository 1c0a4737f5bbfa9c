"""Limits of rates and of wrong passwords, and the guards behind `strip`, in the real HAProxy."""

import asyncio
from dataclasses import replace

import pytest

from core.model.routes import Route
from tests.support.data.passwords import BCRYPT
from tests.support.servers.haproxy import HAProxy, RouterNode, haproxy, node, service
from tests.support.waiting import eventually

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")

LOOP = asyncio.new_event_loop
SITE = Route("a.test", tls="off")
API = replace(SITE, path="/api", strip=True)
ANA = ("--user", "ana:one")
OTHER_CLIENT = ("--interface", "127.0.0.7")


async def serve(node: RouterNode, *routes: Route, **settings) -> None:
    routed = service("web", routes, await node.backend("web"))
    await node.apply(replace(routed, passwords={"users": f"ana:{BCRYPT}"}), **settings)


async def status(haproxy: HAProxy, path: str = "/", *flags: str) -> int:
    return (await haproxy.curl(f"http://a.test{path}", "--path-as-is", *flags)).status


@pytest.mark.parametrize("flags", [(), ("-d", "x")], ids=["GET", "POST"])
async def test_client_over_the_rate_gets_429_on_that_route_only(node: RouterNode, haproxy: HAProxy, flags):
    await serve(node, SITE, replace(SITE, path="/login", rate="3/h"), replace(SITE, path="/search", rate="3/h"))
    assert [await status(haproxy, "/login", *flags) for _ in range(4)] == [200, 200, 200, 429]
    assert (await haproxy.curl("http://a.test/login")).headers["retry-after"] == "3600"
    assert [await status(haproxy, path) for path in ("/", "/search", "/LOGIN", "//login")] == [200, 200, 400, 400]
    assert await status(haproxy, "/login", *OTHER_CLIENT) == 200
    assert haproxy.reloads == 0


async def test_refused_requests_are_nothing_for_the_judge(node: RouterNode, haproxy: HAProxy):
    await serve(node, replace(SITE, rate="1/h"))
    assert [await status(haproxy) for _ in range(3)] == [200, 429, 429]
    assert (await node.totals("web"))["requests"] == 1


async def test_refused_requests_do_not_prolong_the_limit(node: RouterNode, haproxy: HAProxy):
    await serve(node, replace(SITE, rate="1/s"))
    accepted = 0
    async with asyncio.timeout(60):
        while accepted < 3:
            accepted += await status(haproxy) == 200


async def test_only_a_trusted_proxy_names_the_client(node: RouterNode, haproxy: HAProxy):
    await serve(node, replace(SITE, rate="1/h"), trusted_proxies=("127.0.0.7/32",))

    async def claiming(client: str, *flags: str) -> int:
        return await status(haproxy, "/", "-H", f"X-Forwarded-For: {client}", *flags)

    assert [await claiming(client) for client in ("192.0.2.1", "192.0.2.2")] == [200, 429]
    clients = ("192.0.2.1", "192.0.2.2", "192.0.2.1", "2001:db8::1", "2001:db8::2", "2001:db8:1::1")
    assert [await claiming(client, *OTHER_CLIENT) for client in clients] == [200, 200, 429, 200, 429, 200]


async def test_route_with_a_password_has_its_rate(node: RouterNode, haproxy: HAProxy):
    await serve(node, replace(SITE, password="users", rate="2/h"))
    statuses = [await status(haproxy, "/", *ANA) for _ in range(5)]
    assert (statuses[:2], statuses[-2:]) == ([200, 200], [429, 429])


async def test_wrong_passwords_are_limited_for_each_client(node: RouterNode, haproxy: HAProxy):
    await serve(node, replace(SITE, password="users"))
    assert {await status(haproxy) for _ in range(25)} == {401}
    assert await status(haproxy, "/", *ANA) == 200
    guesses = [await status(haproxy, "/", "--user", f"ana:{number}") for number in range(30)]
    assert (set(guesses[:20]), guesses[-1]) == ({401}, 429)
    assert await status(haproxy, "/", *ANA) == 200  # a login that the router knows needs no hash
    assert await status(haproxy, "/", "--user", "ana:two", *OTHER_CLIENT) == 401


async def test_limits_survive_a_reload_and_a_restart_of_the_daemon(node: RouterNode, haproxy: HAProxy):
    await haproxy.wait_for_peer_timeout()
    await serve(node, replace(SITE, rate="3/h"), replace(SITE, path="/admin", password="users"))
    assert [await status(haproxy) for _ in range(2)] == [200, 200]
    assert {await status(haproxy, "/admin", "--user", f"ana:{number}") for number in range(20)} == {401}
    before = haproxy.reloads
    for event in (node.reload, node.restart_daemon):
        await event()
        await node.proxy.apply(node.state)
        await eventually("the old worker has ended", lambda: len(haproxy.workers()) == 1)
    assert haproxy.reloads == before + 2
    assert [await status(haproxy) for _ in range(2)] == [200, 429]
    assert await status(haproxy, "/admin", "--user", "ana:20") == 429
    assert await status(haproxy, "/", *OTHER_CLIENT) == 200


@pytest.mark.parametrize(
    ("guard", "refusal", "key"),
    [({"password": "users"}, 401, ANA), ({"allow": ("127.0.0.7/32",)}, 403, OTHER_CLIENT)],
    ids=["password", "allow"],
)
async def test_strip_does_not_lead_around_a_guard(node: RouterNode, haproxy: HAProxy, guard, refusal, key):
    await serve(node, API, replace(SITE, path="/admin", **guard), replace(SITE, path="/admin/public"))
    for path in ("/admin", "/api/admin", "/api/admin/users"):
        assert await status(haproxy, path) == refusal
    for path in ("/api/ADMIN", "/api//admin", "/api/%61dmin", "/api/x/../admin", "/api/admin;x"):
        assert await status(haproxy, path) == 400
    for path in ("/api", "/api/orders", "/api/admins", "/api/admin/public"):
        assert await status(haproxy, path) == 200
    assert (await haproxy.curl("http://a.test/api/admin/users", *key)).json["path"] == "/admin/users"

    await serve(node, API, replace(SITE, **guard))
    assert [await status(haproxy, "/api/orders", *flags) for flags in ((), key)] == [refusal, 200]


async def test_strip_shares_the_rate_of_the_path_that_it_reaches(node: RouterNode, haproxy: HAProxy):
    await serve(node, API, replace(SITE, path="/login", rate="1/h"))
    assert [await status(haproxy, path) for path in ("/login", "/api/login", "/api/orders")] == [200, 429, 200]


async def test_guards_of_another_service_do_not_apply(node: RouterNode, haproxy: HAProxy):
    admin = service("admin", [replace(SITE, allow=("127.0.0.7/32",))], await node.backend("admin"))
    await node.apply(admin, service("web", [API], await node.backend("web")))
    assert [await status(haproxy, path) for path in ("/orders", "/api/orders")] == [403, 200]
