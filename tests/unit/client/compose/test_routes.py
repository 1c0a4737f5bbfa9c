"""The key `x-routes`."""

from pathlib import Path

import pytest

from core.model.routes import Route
from core.settings.routes import routes_of
from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.objects import file_bodies
from pyswarm.client.compose.output import compose_file
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check
from tests.support.compose_files import WEB, loaded


def routes_in(stack: Stack) -> tuple[Route, ...]:
    return routes_of(service_body(stack, "shop", "web")["Labels"])


@pytest.mark.parametrize("version", ["", "version: '3.8'\n"])
def test_all_forms_become_labels_and_survive_stack_config(tmp_path: Path, version: str) -> None:
    text = """    ports: ["8080:8000", "53:53/udp"]
    deploy: {labels: {pyswarm.route.1.host: label.test}}
    x-routes:
      - ${NAME}.test
      - a.test:81/api
      - {host: b.test, port: "${PORT:-82}", tls: off, sticky: yes, redirect: www, allow: [10.0.0.0/8, "::1"]}
      - {host: own-tls.test, port: 443, protocol: https, idempotent: yes}
      - {host: c.test, tls: false, protocol: grpc, redirect: [], x-note: text}
"""
    stack = loaded(tmp_path, version + WEB + text, NAME="Shop")
    expected = (
        Route("label.test", port=8000),
        Route("shop.test", port=8000),
        Route("a.test", "/api", 81),
        Route("b.test", "/", 82, "off", sticky=True, redirects=("www.b.test",), allow=("10.0.0.0/8", "::1/128")),
        Route("own-tls.test", "/", 443, protocol="https", idempotent=True),
        Route("c.test", "/", 8000, "off", "h2c"),
    )
    assert routes_in(stack) == expected
    assert routes_in(loaded(tmp_path, compose_file(stack, escape=True))) == expected


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ("[{host: A.test., port: 2}, 'b.test:2']", [("a.test/api", 1), ("a.test/", 2), ("b.test/", 2)]),
        ("a.test:2/api/", [("a.test/", 1), ("a.test/api", 2)]),
        ("!override ['b.test:2']", [("b.test/", 2)]),
        ("!reset []", []),
        ("", [("a.test/", 1), ("a.test/api", 1)]),
    ],
)
def test_later_file_replaces_a_route_with_the_same_host_and_path(
    tmp_path: Path, later: str, expected: list[tuple[str, int]]
) -> None:
    stack = loaded(tmp_path, WEB + "    x-routes: ['a.test:1', 'a.test:1/api']", f"{WEB}    x-routes: {later}")
    assert [(route.key, route.port) for route in routes_in(stack)] == expected


@pytest.mark.parametrize(
    ("item", "error"),
    [
        ("host: b.test\n        prot: 80", r"7: services.web.x-routes\[1\].prot: unknown key 'prot'"),
        ("host: b.test\n        port: [80]", r"7: .*port: must be a single value"),
        ("host: b.test\n        port:", r"7: .*port: invalid port ''"),
        ("host: b.test\n        allow: []", r"7: .*allow: invalid allow"),
        ("host: b.test\n        sticky:", r"7: .*sticky: invalid sticky"),
        ("host: ${UNSET}\n        port: 80", r"6: .*host: invalid host name ''"),
        ("b.test/api:8000", "6: .*has no port: .* HOST:PORT/PATH"),
        ("host: b.test", r"6: services.web.x-routes\[1\]: the route for b.test has no port"),
        ("{host: b.test, port: 1, tls: 'secret:cert'}", r"6: .*tls: undefined secret 'cert'"),
        ("A.test:81", "6: .*the route a.test/ is listed twice"),
        ("80", "6: .*write a route like shop.example.com:8000"),
        ("[b.test]", "6: .*write a route like"),
    ],
)
def test_error_has_the_line(tmp_path: Path, item: str, error: str) -> None:
    with pytest.raises(StackError, match=rf"0\.yml:{error}"):
        routes_in(loaded(tmp_path, f"{WEB}    x-routes:\n      - a.test:80\n      - {item}\n"))


def test_certificate_is_a_secret_of_the_stack(tmp_path: Path) -> None:
    text = """    build: {context: ., secrets: [chain]}
    x-routes: [{host: a.test, port: 80, tls: "secret:chain+key"}]
secrets: {chain: {file: chain.pem}, key: {external: true}}
"""
    with pytest.raises(StackError, match=r"cannot read .*chain\.pem"):
        file_bodies(loaded(tmp_path, WEB + text.replace("secrets: [chain]", "target: a")), "shop", "secrets")
    (tmp_path / "chain.pem").write_text("data")
    stack = loaded(tmp_path, WEB + text)
    assert routes_in(stack)[0].secrets == ("shop_chain", "key")
    assert [body["Name"] for body in file_bodies(stack, "shop", "secrets")] == ["shop_chain"]


@pytest.mark.parametrize("text", ["x-route: a.test", "deploy: {x-routes: [a.test]}"])
def test_misplaced_key_gets_a_warning(tmp_path: Path, text: str) -> None:
    (warning,) = check(loaded(tmp_path, f"{WEB}    {text}"))
    assert "0.yml:4" in warning


def test_unquoted_header_values_stay_as_written_also_after_stack_config(tmp_path: Path) -> None:
    text = """x-common: &common {Version: 1.10}
services:
  web:
    image: nginx
    x-routes: [{host: a.test, port: 80, headers: {<<: *common, Build: 010, Size: 1_000, Beta: True}}]
"""
    stack = loaded(tmp_path, text)
    for each in (stack, loaded(tmp_path, compose_file(stack, escape=True))):
        (route,) = routes_in(each)
        assert sorted(route.headers) == ["Beta: True", "Build: 010", "Size: 1_000", "Version: 1.10"]
