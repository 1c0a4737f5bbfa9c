"""Routes with passwords in the real HAProxy."""

import asyncio
from dataclasses import replace

import pytest

from core.model.router_messages import RoutedService, RouterState
from core.model.routes import Route
from tests.support.data.passwords import BCRYPT, SHA_256, SHA_512, TWO
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from worker.router import config
from worker.router.instance import Instance
from worker.router.process import CommandError

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")

LOOP = asyncio.new_event_loop
STAGING = Route("a.test", tls="off", password="users")
ANA = ("--user", "ana:one")


def protected(backend: Backend, *routes: Route, **passwords: str) -> RoutedService:
    return replace(service("web", routes, backend), passwords=passwords)


async def status(haproxy: HAProxy, *flags: str, url: str = "http://a.test/") -> int:
    return (await haproxy.curl(url, *flags)).status


async def test_only_the_users_of_the_routes_secret_are_accepted(node: RouterNode, haproxy: HAProxy):
    routes = STAGING, replace(STAGING, host="b.test", password="others")
    lines = f"ana:{BCRYPT}\nbob:{SHA_512}\ngroups:{SHA_256}"
    await node.apply(protected(await node.backend("web"), *routes, users=lines, others=f"ana:{TWO}"))
    refused = await haproxy.curl("http://a.test/")
    assert (refused.status, refused.headers["www-authenticate"]) == (401, 'Basic realm="Restricted"')
    for _ in range(2):
        assert [await status(haproxy, "--user", f"{user}:one") for user in ("ana", "bob", "groups")] == [200] * 3
        assert [await status(haproxy, "--user", login) for login in ("ana:two", "ana:", "eve:one")] == [401] * 3
        assert [await status(haproxy, "-d", "x", *flags) for flags in (ANA, ())] == [200, 401]
        assert await status(haproxy, *ANA, url="http://b.test/") == 401
    assert await status(haproxy, "--user", "ana:two", url="http://b.test/") == 200


async def test_only_accepted_headers_are_cached_and_need_no_hash(
    node: RouterNode, haproxy: HAProxy, monkeypatch: pytest.MonkeyPatch
):
    rule = config._login_rule
    monkeypatch.setattr(config, "_login_rule", lambda name: rule(name).replace(" if ", " if { path /login } "))
    await node.apply(protected(await node.backend("web"), STAGING, users=f"ana:{BCRYPT}"))
    assert await status(haproxy, *ANA) == 401
    for login, expected in (("ana:two", 401), ("ana:one", 200)):
        for url in ("http://a.test/login", "http://a.test/"):
            assert await status(haproxy, "--user", login, url=url) == expected


async def test_new_users_replace_cached_ones_and_nothing_else_reloads(node: RouterNode, haproxy: HAProxy):
    backend = await node.backend("web")
    await node.apply(protected(backend, STAGING, users=f"ana:{BCRYPT}"))
    assert await status(haproxy, *ANA) == 200
    await node.apply(protected(backend, STAGING, users=f"ana:{TWO}"))
    assert [await status(haproxy, *ANA), await status(haproxy, "--user", "ana:two")] == [401, 200]
    await node.apply(protected(await node.backend("new"), STAGING, users=f"ana:{TWO}"))
    await node.apply(protected(backend, replace(STAGING, password="")))
    assert (await status(haproxy), haproxy.reloads) == (200, 2)


@pytest.mark.parametrize("passwords", [{}, {"users": "ana:one"}, {"users": f"ana:{BCRYPT}'\nfrontend x"}])
async def test_missing_or_invalid_secret_accepts_no_one(node: RouterNode, haproxy: HAProxy, passwords: dict[str, str]):
    backend = await node.backend("web")
    await node.apply(protected(backend, STAGING, users=f"ana:{BCRYPT}"))
    assert await status(haproxy, *ANA) == 200
    await node.apply(protected(backend, STAGING, **passwords))
    assert [await status(haproxy), await status(haproxy, *ANA)] == [401, 401]


async def test_new_password_closes_the_route_even_if_the_reload_fails(
    node: RouterNode, haproxy: HAProxy, monkeypatch: pytest.MonkeyPatch
):
    async def fail(*arguments: object) -> None:
        raise CommandError("rejected")

    backend = await node.backend("web")
    await node.apply(protected(backend, replace(STAGING, password="")))
    monkeypatch.setattr(Instance, "_reload", fail)
    state = RouterState(9, node.state.settings, (protected(backend, STAGING, users=f"ana:{BCRYPT}"),))
    assert (await node.proxy.apply(state)).errors
    assert await status(haproxy) == 401


async def test_password_works_with_paths_allow_lists_redirects_and_challenges(node: RouterNode, haproxy: HAProxy):
    routes = Route("a.test", tls="off"), replace(STAGING, path="/admin"), Route("b.test", password="users")
    limited = replace(STAGING, host="c.test", allow=("127.0.0.1/32",))
    web = protected(await node.backend("web"), *routes, limited, users=f"ana:{BCRYPT}")
    await node.apply(web, certificates=[certificate("b.test")], acme_thumbprint="print")
    expected = {
        "http://a.test/": 200,
        "http://a.test/admin": 401,
        "http://a.test//admin": 400,
        "http://a.test/%41dmin/": 400,
        "http://b.test/": 308,
        "https://b.test/": 401,
        "http://b.test/.well-known/acme-challenge/token": 200,
        "https://b.test/.well-known/acme-challenge/../../": 401,
        "http://c.test/": 401,
    }
    assert {url: await status(haproxy, url=url) for url in expected} == expected
    assert await status(haproxy, *ANA, url="https://b.test/") == 200
    assert await status(haproxy, *ANA, url="http://c.test/") == 200
    assert await status(haproxy, *ANA, "--interface", "127.0.0.77", url="http://c.test/") == 403
