"""What clients and tasks see of the real HAProxy."""

import asyncio
import re
import ssl
import struct
import subprocess
from collections import Counter
from dataclasses import replace

import aiohttp
import grpc
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from core.model.routes import Route
from tests.support.lab.routes import curl_command
from tests.support.ports import free_port
from tests.support.servers.haproxy import Backend, HAProxy, RouterNode, certificate, haproxy, node, service
from tests.support.waiting import eventually

__all__ = ["haproxy", "node"]
pytestmark = pytest.mark.programs("haproxy", "curl")
LOOP = asyncio.new_event_loop
OTHER_CLIENT = ("--interface", "127.0.0.77")


def plain(host: str = "a.test", path: str = "/", **fields) -> Route:
    return Route(host, path, tls="off", **fields)


async def outcome(haproxy: HAProxy, host: str, target: str, *flags: str) -> str | int:
    """Return the task that has responded, or else the status."""
    response = await haproxy.curl("http://a.test", "-H", f"Host: {host}", "--request-target", target, *flags)
    return response.json["task"] if response.status == 200 else response.status


async def count_tasks(haproxy: HAProxy, requests: int, **headers: str) -> Counter[str]:
    async with aiohttp.ClientSession(headers={"Host": "a.test", **headers}) as session:
        responses = [await (await session.get(haproxy.url())).json(content_type=None) for _ in range(requests)]
    return Counter(response["task"] for response in responses)


async def test_host_and_longest_prefix_of_whole_segments_choose_the_service(node: RouterNode, haproxy: HAProxy):
    routes = {
        "root": plain(),
        "api": plain(path="/api"),
        "v2": plain(path="/api/v2"),
        "any": plain("*.b.test"),
        "only": plain("x.b.test", "/only"),
    }
    await node.apply(*[service(name, [route], await node.backend(name)) for name, route in routes.items()])
    expected = {
        ("a.test", "/"): "root",
        ("A.Test.:8080", "/api"): "api",
        ("a.test", "/api?x=/api/v2"): "api",
        ("a.test", "/apis"): "root",
        ("a.test", "/api/v22"): "api",
        ("a.test", "/api/v2/x//y%2Fz"): "v2",
        ("a.test", "http://a.test/api/v2"): "v2",
        ("y.b.test", "/x/../y"): "any",
        ("x.b.test", "/only/"): "only",
        ("x.b.test", "/"): 404,
        ("x.b.test", "/only/../secret"): 400,
        ("b.test", "/"): 404,
        ("z.y.b.test", "/"): 404,
        ("a.test.evil", "/"): 404,
    }
    assert {key: await outcome(haproxy, *key) for key in expected} == expected
    for host in ("a.test/api", "a.test:/api/"):  # HAProxy 3.0 refuses these itself
        assert await outcome(haproxy, host, "/") != "api"


async def test_own_responses_are_short_texts(node: RouterNode, haproxy: HAProxy):
    await node.apply(service("web", [plain()]))
    unknown, empty = await haproxy.curl("http://b.test/"), await haproxy.curl("http://a.test/")
    assert (unknown.status, unknown.body) == (404, "No route for this host and path.\n")
    assert (empty.status, empty.headers["content-type"]) == (503, "text/plain")


async def test_no_spelling_of_a_path_avoids_its_allow_list(node: RouterNode, haproxy: HAProxy):
    routes = [plain(), plain(path="/admin", allow=("127.0.0.64/27",)), plain(path="/admin/public")]
    await node.apply(service("web", routes, await node.backend("web")))
    refused = [
        *("/admin", "/admin/", "/admin/x?y", "//admin", "/./admin", "/x/../admin", "/admin/public/..", "/ADMIN"),
        *("/%61dmin", "/%2fadmin", "/admin%2Fx", "/x/%2e%2E/admin", "/x/..%2fadmin", "/admin;x", "/x/..;/admin"),
        *("/;x%2Fy/admin", "/\\admin", "/x%5c..%5cadmin", "/admin%00", "/admin%3Fx", "/admin#x", "/%zz/../admin"),
        *("/%61dmin/PUBLIC", "admin", "http://a.test//admin"),
    ]
    assert [path for path in refused if await outcome(haproxy, "a.test", path) not in (400, 403)] == []
    accepted = ["/", "/administrator", "/admin/public/x", "/a//b%2Fc;d", "/x?y=/../admin", "/..x/.y"]
    assert [path for path in accepted if await outcome(haproxy, "a.test", path) != "web"] == []
    assert await outcome(haproxy, "a.test", "/admin/x", *OTHER_CLIENT) == "web"
    assert await outcome(haproxy, "a.test", "/admin", "-H", "X-Forwarded-For: 127.0.0.77") == 403


async def test_allow_list_has_exact_bounds_for_both_families(node: RouterNode, haproxy: HAProxy):
    route = plain(allow=("10.1.4.0/22", "192.0.2.7/32", "2001:db8:8000::/33"))
    await node.apply(service("web", [route], await node.backend("web")))

    async def status(client: str) -> int:
        reader, writer = await asyncio.open_connection("127.0.0.1", haproxy.http_proxied)
        writer.write(f"PROXY TCP{6 if ':' in client else 4} {client} {client} 1 80\r\n".encode())
        writer.write(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
        line = await reader.readline()
        writer.close()
        return int(line.split()[1])

    inside = ["10.1.4.0", "10.1.7.255", "192.0.2.7", "2001:db8:8000::", "2001:db8:ffff::1"]
    outside = ["10.1.3.255", "10.1.8.0", "192.0.2.6", "2001:db8:7fff::1", "a01:400::", "32.1.13.184"]
    assert [await status(client) for client in inside + outside] == [200] * len(inside) + [403] * len(outside)


async def test_one_path_of_a_host_with_https_is_served_over_plain_http(node: RouterNode, haproxy: HAProxy):
    web = service("web", [Route("a.test"), plain("a.test", path="/firmware")], await node.backend("web"))
    await node.apply(web, certificates=[certificate("a.test")])
    expected = {"http://a.test/firmware/1": 200, "https://a.test/firmware/1": 200, "http://a.test/": 308}
    expected |= {"http://a.test/firmwares": 308, "https://a.test/": 200}
    assert {url: (await haproxy.curl(url)).status for url in expected} == expected


async def test_redirects_keep_path_and_query_and_use_the_public_port(node: RouterNode, haproxy: HAProxy):
    routes = [Route("a.test", redirects=("www.a.test",)), Route("*.c.test"), plain("b.test", redirects=("www.b.test",))]
    web = service("web", routes, await node.backend("web"))
    await node.apply(web, certificates=[certificate("a.test", "www.a.test")], https_port=8443)
    expected = {
        "http://a.test:8080/x?y=1": "https://a.test:8443/x?y=1",
        "http://www.a.test/x?y=1": "https://a.test:8443/x?y=1",
        "https://www.a.test:8443/x?y=1": "https://a.test:8443/x?y=1",
        "http://www.b.test:8080/x": "http://b.test:8080/x",
        "http://x.c.test/": "https://x.c.test:8443/",
    }
    responses = {url: await haproxy.curl(url) for url in expected}
    assert {url: response.headers.get("location") for url, response in responses.items()} == expected
    assert {response.status for response in responses.values()} == {308}
    await node.apply(web)
    assert (await haproxy.curl("http://a.test/")).headers["location"] == "https://a.test/"
    await node.apply(web, tls=False)
    assert (await haproxy.curl("http://a.test/")).status == 200


def forwarded(headers: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if "forwarded" in name or "real" in name}


async def test_clients_cannot_forge_forwarded_headers(node: RouterNode, haproxy: HAProxy):
    web = service("web", [Route("a.test")], await node.backend("web"))
    names = ("X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X_Forwarded_For", "Forwarded", "X-Real-IP")
    forged = [f"-H{name}: 192.0.2.1" for name in names]
    for trusted in ((), ("10.0.0.0/8",)):
        await node.apply(web, certificates=[certificate("a.test")], trusted_proxies=trusted)
        response = await haproxy.curl("https://a.test/", *forged, *OTHER_CLIENT)
        assert response.version == "2"
        assert forwarded(response.json["headers"]) == {
            "x-forwarded-for": "127.0.0.77",
            "x-real-ip": "127.0.0.77",
            "x-forwarded-proto": "https",
            "x-forwarded-host": "a.test",
        }
        assert (await haproxy.curl("http://a.test/", "-HX-Forwarded-Proto: https")).status == 308


async def test_trusted_proxies_name_the_client_and_the_scheme(node: RouterNode, haproxy: HAProxy):
    web = service("web", [Route("a.test", allow=("192.0.2.0/24",))], await node.backend("web"))
    await node.apply(web, trusted_proxies=("127.0.0.1/32", "10.0.0.0/8"))

    async def through(chain: str):
        flags = (f"-HX-Forwarded-For: {chain}", "-HX-Forwarded-Proto: https", "-HX-Forwarded-Host: shop.test")
        return await haproxy.curl("http://a.test/", *flags)

    assert forwarded((await through("203.0.113.9, 192.0.2.1, 10.0.0.5")).json["headers"]) == {
        "x-forwarded-for": "192.0.2.1",
        "x-real-ip": "192.0.2.1",
        "x-forwarded-proto": "https",
        "x-forwarded-host": "shop.test",
    }
    for chain in ("192.0.2.1, 203.0.113.9", "192.0.2.1, 10.0.0.5, 203.0.113.9", "192.0.2.1, unknown"):
        assert (await through(chain)).status == 403


async def test_challenge_precedes_redirects_and_allow_lists(node: RouterNode, haproxy: HAProxy):
    routes = [Route("a.example", allow=("192.0.2.0/24",), redirects=("www.a.example",)), plain("own.example")]
    await node.apply(service("web", routes, await node.backend("web")), acme_thumbprint="thumb-print")
    path = "/.well-known/acme-challenge/"
    for host in ("a.example", "www.a.example", "new.example"):
        assert (await haproxy.curl(f"http://{host}{path}to_ken-1")).body == "to_ken-1.thumb-print"
    assert await outcome(haproxy, "a.example", f"{path}<script>") == 403
    assert await outcome(haproxy, "own.example", f"{path}token") == "web"


async def test_host_gets_only_its_own_certificate(node: RouterNode, haproxy: HAProxy):
    own = replace(certificate("a.test", "b.test"), hosts=("a.test",))
    wildcard, with_rsa = certificate("*.c.test"), certificate("rsa.c.test", key=rsa.generate_private_key(65537, 2048))
    routes = [Route(host) for host in ("a.test", "b.test", "*.c.test", "rsa.c.test", "pending.c.test")]
    await node.apply(service("web", routes), certificates=[own, wildcard, with_rsa])
    for _ in ("at run time", "from files"):
        for name, expected in {"a.test": own, "x.c.test": wildcard, "rsa.c.test": with_rsa}.items():
            assert (served := await haproxy.served_certificate(name))
            assert served in expected.pem
        for name in ("b.test", "pending.c.test", "unknown.test", "c.test", None):
            assert await haproxy.served_certificate(name) == b""
        await node.reload()


async def test_old_tls_is_refused(node: RouterNode, haproxy: HAProxy):
    await node.apply(certificates=[certificate("a.test")])
    cases = {"ECDHE-ECDSA-AES128-GCM-SHA256": 404, "ECDHE-ECDSA-AES128-SHA": 0}
    for cipher, status in cases.items():
        assert (await haproxy.curl("https://a.test/", "--tls-max", "1.2", "--ciphers", cipher)).status == status
    old = await haproxy.curl("https://a.test/", "--tls-max", "1.1", "--ciphers", "DEFAULT:@SECLEVEL=0")
    assert "alert protocol version" in old.error


async def test_sticky_client_keeps_its_task_on_all_routers_until_the_task_is_removed(node: RouterNode):
    backends = {name: await node.backend(name) for name in ("one", "two", "three")}
    routes = [plain(sticky=True), Route("b.test", "/app", sticky=True), plain("c.test")]
    first = await node.start("router1")
    await node.apply(service("web", routes, *backends.values()), certificates=[certificate("b.test")])
    second = await node.start("router2")
    response = await first.curl("http://a.test/")
    cookie, task = response.headers["set-cookie"].partition(";")[0], response.json["task"]
    for router in (first, second):
        assert await count_tasks(router, 6, Cookie=f"a=b; {cookie}; pyswarm_route=outer") == {task: 6}
    assert "set-cookie" not in (await second.curl("http://a.test/", "-b", cookie)).headers
    assert "set-cookie" not in (await second.curl("http://c.test/")).headers
    assert (await first.curl("https://b.test/app")).headers["set-cookie"].endswith("; Path=/app; HttpOnly; Secure")
    del backends[task]
    await node.apply(service("web", routes, *backends.values()))
    moved = await first.curl("http://a.test/", "-b", cookie)
    assert moved.headers["set-cookie"].startswith(f"pyswarm_route={moved.json['task']}.")


async def test_canary_gets_its_share_whatever_the_numbers_of_tasks(node: RouterNode, haproxy: HAProxy):
    old, new = await node.backend("old"), [await node.backend(f"new{number}") for number in range(3)]
    for share, expected in ((10, 20), (50, 100), (100, 200)):
        await node.apply(service("web", [plain(sticky=True)], old, canaries=new, share=share))
        assert 200 - (await count_tasks(haproxy, 200))["old"] == pytest.approx(expected, abs=4)
    cookie = (await haproxy.curl("http://a.test/")).headers["set-cookie"].partition(";")[0]
    await node.apply(service("web", [plain(sticky=True)], old, canaries=new, share=1))
    assert "old" not in await count_tasks(haproxy, 10, Cookie=cookie)
    await node.apply(service("web", [plain(sticky=True)], old, canaries=new, share=0))
    assert await count_tasks(haproxy, 10, Cookie=cookie) == {"old": 10}


async def test_dead_tasks_cost_no_request(node: RouterNode, haproxy: HAProxy):
    dead = [Backend(f"dead{number}", free_port()) for number in range(3)]
    await node.apply(service("web", [plain()], *dead, await node.backend("alive")))
    assert await count_tasks(haproxy, 20) == {"alive": 20}


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
async def test_client_repeats_a_request_after_a_reused_connection_has_failed(node, haproxy, version: str):
    async def respond_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.read(1000):
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
            await reader.read(1000)
        writer.close()

    backend = Backend("task", free_port())
    async with await asyncio.start_server(respond_once, "127.0.0.1", backend.port):
        await node.apply(service("web", [Route("a.test")], backend), certificates=[certificate("a.test")])
        command = curl_command(f"127.0.0.1:{haproxy.https}", "https://a.test/", version, "https://a.test/")
        done = await asyncio.to_thread(subprocess.run, command, capture_output=True)
    assert done.stdout == b"okok", done.stderr


async def test_websocket_and_grpc_stream_outlive_changes_and_reloads(node: RouterNode, haproxy: HAProxy):
    async def echo(messages, _context):
        async for message in messages:
            yield message

    methods = {"Stream": grpc.stream_stream_rpc_method_handler(echo)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Echo", methods)])
    backend = Backend("grpc", server.add_insecure_port("127.0.0.1:0"))
    await server.start()
    own = certificate("a.test", "grpc.test")
    chain = own.pem[own.pem.index(b"-----BEGIN CERT") :]
    services = [
        service("grpc", [Route("grpc.test", protocol="h2c")], backend),
        service("web", [Route("a.test")], await node.backend("web")),
    ]
    await node.apply(*services, certificates=[own])
    target, options = f"127.0.0.1:{haproxy.https}", [("grpc.ssl_target_name_override", "grpc.test")]
    tls = {"ssl": ssl.create_default_context(cadata=chain.decode()), "server_hostname": "a.test"}
    async with (
        grpc.aio.secure_channel(target, grpc.ssl_channel_credentials(chain), options) as channel,
        aiohttp.ClientSession(headers={"Host": "a.test"}) as session,
        session.ws_connect(f"wss://{target}/ws", **tls) as socket,
    ):
        stream = channel.stream_stream("/Echo/Stream")()
        for change in (
            lambda: node.apply(*services, service("new", [plain("b.test")]), certificates=[own]),
            node.reload,
        ):
            await stream.write(b"before")
            assert await stream.read() == b"before"
            await change()
            assert [reply async for reply in channel.stream_stream("/Echo/Stream")(iter([b"new"]))] == [b"new"]
            await stream.write(b"after")
            await socket.send_str("after")
            assert (await stream.read(), await socket.receive_str()) == (b"after", "web after")
        await stream.done_writing()
        assert await stream.code() is grpc.StatusCode.OK
    await server.stop(None)


@pytest.mark.parametrize("method", ["GET", "POST"])
async def test_https_task_gets_tls_with_the_host_name(node: RouterNode, haproxy: HAProxy, tmp_path, method: str):
    (tmp_path / "task.pem").write_bytes(certificate("self-signed").pem)
    context, names = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), set()
    context.load_cert_chain(tmp_path / "task.pem")
    context.sni_callback = lambda _socket, name, _context: names.add(name)
    await node.apply(service("web", [plain(protocol="https")], await node.backend("task", tls=context)))
    assert await outcome(haproxy, "a.test:80", "/", f"-X{method}") == "task"
    await node.reload()
    assert await outcome(haproxy, "a.test", "/", f"-X{method}") == "task"
    assert names == {"a.test"}


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
async def test_large_and_many_headers_reach_the_task(node: RouterNode, haproxy: HAProxy, version: str):
    web = service("web", [Route("a.test")], await node.backend("task"))
    await node.apply(web, certificates=[certificate("a.test")])
    large = [f"-HX-{number}: {'x' * 7000}" for number in range(4)]
    many = [f"-HX-{number}: x" for number in range(200)]
    for headers in (large, many):
        found = (await haproxy.curl("https://a.test", version, "-dx", *headers)).json["headers"]
        assert sum(bool(re.fullmatch(r"x-\d+", name)) for name in found) == len(headers)


async def test_large_cookies_reach_the_client_and_too_large_ones_are_explained(node: RouterNode, haproxy: HAProxy):
    await node.apply(service("web", [plain()], await node.backend("task")))
    for method in ("-XGET", "-XPOST"):
        assert (await haproxy.curl("http://a.test/?cookies=7", method)).headers["set-cookie"].count("x") == 28_000
        refused = await haproxy.curl("http://a.test/?cookies=9", method)
        assert (refused.status, "more than 30 kB" in refused.body) == (502, True)


async def test_client_may_send_half_a_megabyte_in_each_round_trip(node: RouterNode, haproxy: HAProxy):
    await node.apply(service("web", [Route("a.test")]), certificates=[certificate("a.test")])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    reader, writer = await asyncio.open_connection("127.0.0.1", haproxy.https, ssl=context, server_hostname="a.test")
    writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0]))  # with empty SETTINGS
    length = int.from_bytes((await reader.readexactly(9))[:3])
    settings = dict(struct.iter_unpack(">HI", await reader.readexactly(length)))
    writer.transport.abort()
    assert settings.get(4) == 512 << 10  # SETTINGS_INITIAL_WINDOW_SIZE


async def test_access_log_has_one_line_for_each_request_without_its_query(node: RouterNode, haproxy: HAProxy):
    def logged() -> list[list[str]]:
        return [line.split() for line in haproxy.output.splitlines() if '.test"' in line]

    web = service("web", [plain()], await node.backend("task"))
    await node.apply(web)
    await haproxy.curl("http://a.test/before")
    await node.apply(web, access_log=True, trusted_proxies=("127.0.0.77/32",))
    await haproxy.curl("http://a.test/get?token=secret")
    await haproxy.curl("http://a.test/post?status=500", "-dx", "-HX-Forwarded-For: 192.0.2.1", *OTHER_CLIENT)
    await haproxy.curl("http://b.test/", "--request-target", '/"x')
    await eventually("the lines", lambda: len(logged()) >= 3)
    assert sorted(line[1:6] for line in logged()) == [
        ["127.0.0.1", "GET", '"a.test"', '"/get"', "200"],
        ["127.0.0.1", "GET", '"b.test"', '"/#22x"', "404"],
        ["192.0.2.1", "POST", '"a.test"', '"/post"', "500"],
    ]
    assert sum(line[8].startswith("task.") for line in logged()) == 2
    assert "secret" not in haproxy.output


@pytest.mark.parametrize("trusted", [(), ("127.0.0.77/32",), ("10.0.0.0/8",)])
async def test_post_has_the_same_headers_and_cookie_as_get(node: RouterNode, haproxy: HAProxy, trusted: tuple):
    route = Route("a.test", sticky=True, allow=("127.0.0.77/32", "192.0.2.1/32"))
    web = service("web", [route], await node.backend("task"))
    await node.apply(web, certificates=[certificate("a.test")], trusted_proxies=trusted)
    flags = (*OTHER_CLIENT, "-HX-Forwarded-For: 192.0.2.1", "-HX-Forwarded-Host: b.test", "-HContent-Length: 0")
    get, post = [await haproxy.curl("https://a.test/x?y", *flags, method) for method in ("-XGET", "-XPOST")]
    seen = post.json
    assert seen["headers"].pop("connection", "close") == "close"  # HAProxy 3 adds it
    assert seen == get.json
    assert post.headers["set-cookie"] == get.headers["set-cookie"]


async def test_websocket_works_during_a_canary_update(node: RouterNode, haproxy: HAProxy):
    await node.apply(
        service("web", [plain()], await node.backend("old"), canaries=[await node.backend("new")], share=100)
    )
    async with (
        aiohttp.ClientSession(headers={"Host": "a.test"}) as session,
        session.ws_connect(haproxy.url("/ws")) as ws,
    ):
        await ws.send_str("hello")
        assert await ws.receive_str() == "new hello"
