"""The keys strip, headers, compress and page in the real HAProxy."""

import asyncio
from dataclasses import replace

import aiohttp
import pytest

from core.model.requests import RequestOutcome
from core.model.router_messages import Fallback
from core.model.routes import Maintenance, Route
from core.settings.route_responses import MAX_HEADER_BYTES, MAX_PAGE
from tests.support.ports import free_port
from tests.support.servers.haproxy import Backend, certificate, haproxy, node, service

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
SITE = Route("a.test", tls="off")
OTHER = Route("b.test", tls="off")
API = replace(SITE, path="/api", strip=True)
SYNTAX = r"""%[env(HTTP)] ${HTTP} "a", 'b' \n \1 # | if TRUE; 100%"""
LONGEST_HEADER = "A: ".ljust(MAX_HEADER_BYTES, "a")
LARGE = "?size=200000&type=text/css"


async def test_prefix_is_removed_once(node, haproxy):
    routes = [SITE, replace(API, compress=True), replace(API, path="/a+b/v1.0")]
    await node.apply(service("web", routes, await node.backend("web")), certificates=[certificate("a.test")])
    expected = {
        "/api": ("/", "/api"),
        "/api?a=/api": ("/?a=/api", "/api"),
        "/api/api/a%20b|c/": ("/api/a%20b|c/", "/api"),
        "/a+b/v1.0/x": ("/x", "/a+b/v1.0"),
        "/apis": ("/apis", None),
    }
    for scheme, flag in (("http", "--get"), ("http", "-dx"), ("https", "--http2"), ("https", "--compressed")):
        for path, wanted in expected.items():
            seen = (await haproxy.curl(f"{scheme}://a.test{path}", flag, "-HX-Forwarded-Prefix: /forged")).json
            assert (seen["path"], seen["headers"].get("x-forwarded-prefix")) == wanted
    assert haproxy.reloads == 0


async def test_request_is_counted_once_with_the_path_of_the_client(node, haproxy):
    await node.apply(service("web", [replace(API, compress=True)], await node.backend("web")))
    await haproxy.curl("http://a.test/api/orders", "--compressed")
    assert [request.path for request in await node.sample()] == ["GET /api/orders"]
    assert await node.totals("web") == {"requests": 1}


@pytest.mark.parametrize(("old_strips", "path"), [(True, "/app.css"), (False, "/api/app.css")])
async def test_fallback_for_assets_follows_the_options(node, haproxy, old_strips, path):
    route = replace(API, compress=True, headers=("A: b",))
    old = service("web", [replace(route, strip=old_strips)], await node.backend("old"))
    new = service("web", [route], await node.backend("new", 404))
    await node.apply(replace(new, fallback=Fallback(old.routes, old.servers)))
    small = await haproxy.curl("http://a.test/api/app.css", "--compressed")
    assert (small.json["task"], small.json["path"]) == ("old", path)
    assert small.headers["content-type"] == "text/plain; charset=utf-8"
    large = await haproxy.curl(f"http://a.test/api/app.css{LARGE}", "--compressed")
    assert (large.headers["content-encoding"], large.headers["a"], len(large.body)) == ("gzip", "b", 200_000)
    document = await haproxy.curl("http://a.test/api/app.css?size=5000&type=text/html", "--compressed")
    assert (document.status, document.body) == (404, "Not found.\n")


async def test_headers_stay_text_and_belong_to_their_route(node, haproxy):
    headers = (f"If: {SYNTAX}", "Server:", "Date: today", "Cache-Control: max-age=60")
    route = replace(SITE, headers=headers, redirects=("www.a.test",))
    await node.apply(service("web", [route, OTHER], await node.backend("web")))
    for flag in ("--get", "-dx"):
        found = (await haproxy.curl("http://a.test/", flag)).headers
        assert [found.get(name) for name in ("if", "server", "date", "cache-control")] == [
            SYNTAX,
            None,
            "today",
            "max-age=60",
        ]
    assert (await haproxy.curl("http://www.a.test/")).headers["if"] == SYNTAX
    assert (await haproxy.curl("http://a.test/?status=404")).headers.keys() & {"if", "cache-control"} == {"if"}
    assert (await haproxy.curl("http://b.test/")).headers.keys() & {"if", "server"} == {"server"}


async def test_longest_headers_fit_beside_a_large_response(node, haproxy):
    await node.apply(
        service("web", [replace(SITE, headers=(LONGEST_HEADER,), compress=True)], await node.backend("web"))
    )
    for query in (LARGE, "?cookies=7"):
        for flag in ("--get", "--compressed"):
            response = await haproxy.curl(f"http://a.test/{query}", flag)
            assert (response.status, f"A: {response.headers['a']}") == (200, LONGEST_HEADER)


async def test_changes_close_no_connection_and_new_values_need_no_reload(node, haproxy):
    backend = await node.backend("web")
    await node.apply(service("web", [replace(SITE, compress=True)], backend))
    async with (
        aiohttp.ClientSession(headers={"Host": "a.test"}) as session,
        session.ws_connect(haproxy.url("/ws")) as socket,
    ):
        for value in "123":
            route = replace(SITE, headers=(f"A: {value}",), compress=value == "2", page="page")
            await node.apply(replace(service("web", [route], backend), pages={"page": "Sorry"}))
            async with session.get(haproxy.url()) as response:
                assert (response.headers["a"], response.content_type) == (value, "text/plain")
            await socket.send_str(value)
            assert await socket.receive_str() == f"web {value}"
    assert haproxy.reloads == 1


async def test_only_large_texts_are_compressed_for_clients_that_ask(node, haproxy):
    web = service("web", [replace(SITE, compress=True, sticky=True), OTHER], await node.backend("web"))
    await node.apply(web, certificates=[certificate("a.test")])
    for scheme, flag in (("http", "--get"), ("http", "-dx"), ("https", "--http2")):
        response = await haproxy.curl(f"{scheme}://a.test/{LARGE}", "--compressed", flag)
        assert (response.headers["content-encoding"], response.headers["vary"]) == ("gzip", "Accept-Encoding")
        assert response.headers["set-cookie"].count("pyswarm_route=") == 1
        assert response.body == "x" * 200_000
    for url, flag in (
        (f"a.test/{LARGE}", "--get"),
        (f"b.test/{LARGE}", "--compressed"),
        ("a.test/?size=999&type=text/css", "--compressed"),
        ("a.test/?size=999&type=text/css", "-dx"),
        ("a.test/?size=5000&type=image/png", "--compressed"),
    ):
        found = (await haproxy.curl(f"http://{url}", flag)).headers
        assert "content-encoding" not in found
        assert found["content-type"].startswith(url.rpartition("=")[2])


@pytest.mark.parametrize("kind", ["text/event-stream", "text/html"])
async def test_compression_holds_back_no_byte_of_a_stream(node, haproxy, kind):
    await node.apply(service("web", [replace(SITE, compress=True)], await node.backend("web")))
    async with aiohttp.ClientSession(headers={"Host": "a.test"}) as session:
        for method in ("GET", "POST"):
            async with session.request(method, haproxy.url(f"/stream?type={kind}")) as response:
                assert await asyncio.wait_for(response.content.readexactly(13), 30) == b"data: first\n\n"
                assert (response.content_type, response.headers.get("Content-Encoding")) == (kind, None)


@pytest.mark.parametrize("page", [f"<p>\n\t{SYNTAX}\n", "€" * (MAX_PAGE // 3)], ids=["syntax", "largest"])
@pytest.mark.parametrize("headers", [(), (LONGEST_HEADER,)], ids=["plain", "headers"])
async def test_page_is_shown_in_maintenance_and_without_a_task(node, haproxy, page, headers):
    routes = [replace(SITE, page="sorry", headers=headers, compress=True), OTHER]
    web = replace(service("web", routes), pages={"sorry": page})
    for state, default in ((web, "no task"), (replace(web, maintenance=Maintenance()), "down for maintenance")):
        await node.apply(state, certificates=[certificate("a.test")])
        for scheme, flag in (("http", "--get"), ("http", "-dx"), ("https", "--compressed")):
            response = await haproxy.curl(f"{scheme}://a.test/", flag)
            assert (response.status, response.body) == (503, page)
            found = response.headers
            assert (found["content-type"], found["cache-control"]) == ("text/html; charset=utf-8", "no-store")
            assert ("a" in found) == bool(headers)
        other = await haproxy.curl("http://b.test/")
        assert default in other.body
    assert await node.totals("web") == {"requests": 4, "server_errors": 4}
    assert {request.outcome for request in await node.sample()} == {RequestOutcome.SERVER_ERROR}


async def test_page_is_shown_before_the_router_has_learned_of_a_crash(node, haproxy):
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.read(1000):
            writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
        writer.close()

    backend = Backend("web", free_port())
    routes = [replace(SITE, page="sorry", compress=True)]
    async with await asyncio.start_server(respond, "127.0.0.1", backend.port):
        await node.apply(replace(service("web", routes, backend), pages={"sorry": "Sorry"}))
        assert (await haproxy.curl("http://a.test/")).status == 204
    requests = [haproxy.curl("http://a.test/", flag) for flag in ("--get", "-dx", "--compressed")]
    assert [(response.status, response.body) for response in await asyncio.gather(*requests)] == [(503, "Sorry")] * 3


async def test_route_can_get_and_lose_the_page_of_another_route(node, haproxy):
    async def body(page: str) -> str:
        routes = [replace(SITE, page="sorry"), replace(OTHER, page=page)]
        await node.apply(replace(service("web", routes), pages={"sorry": "Sorry"}))
        return (await haproxy.curl("http://b.test/")).body

    assert "no task" in await body("")
    assert await body("sorry") == "Sorry"
    assert "no task" in await body("")


async def test_new_page_replaces_the_old_one_but_no_response_of_a_task(node, haproxy):
    async def body(page: str, *backends: Backend) -> str:
        await node.apply(replace(service("web", [replace(SITE, page="sorry")], *backends), pages={"sorry": page}))
        return (await haproxy.curl("http://a.test/")).body

    assert "busy" in await body("One", await node.backend("busy", 503))
    assert [await body("One"), await body("Two")] == ["One", "Two"]
    assert list(haproxy.folder.glob("config/*.html")) == []
