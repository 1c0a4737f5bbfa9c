"""The labels of routes, and the texts in flags."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import TaskSpec
from core.model.routes import Route
from core.settings.routes import (
    ROUTER_RUNTIME,
    SETTINGS,
    is_router,
    parse_route,
    route_labels,
    routes_of,
    settings_of,
    tls_of,
    valid_routes,
    without_routes,
)
from manager.validation.task import validate_task_spec
from pyswarm.client.inputs.routes import parse_route_flag, parse_route_key

BASICS = {"host": "a.test", "port": "80"}


@pytest.mark.parametrize(
    ("key", "text", "field", "value"),
    [
        ("host", "Shop.Example.COM.", "host", "shop.example.com"),
        ("host", "Bücher.example", "host", "xn--bcher-kva.example"),
        ("host", "straße.example", "host", "xn--strae-oqa.example"),
        ("host", "*.Bücher.example.", "host", "*.xn--bcher-kva.example"),
        ("path", "/api/v1/", "path", "/api/v1"),
        ("path", "/", "path", "/"),
        ("path", "/.well-known", "path", "/.well-known"),
        ("protocol", "grpc", "protocol", "h2c"),
        ("tls", "secret:chain+key", "secrets", ("chain", "key")),
        ("hold", "1m30s", "hold", 90 * SECOND),
        ("hold", "off", "hold", 0),
        ("rate", "20/M", "rate", "20/m"),
        ("hold", "false", "hold", 0),
        ("sticky", "True", "sticky", True),
        ("redirect", "www, B.test,www.a.test", "redirects", ("www.a.test", "b.test")),
        ("allow", "10.0.0.1, 2001:DB8::/32", "allow", ("10.0.0.1/32", "2001:db8::/32")),
    ],
)
def test_values_get_their_normal_form(key: str, text: str, field: str, value: object) -> None:
    assert getattr(parse_route(BASICS | {key: text}), field) == value


@pytest.mark.parametrize(
    ("key", "texts", "error"),
    [
        ("host", ["", "a..test", "-a.test", "a_b.test", "a.*.test", "*", "a b.test", "a.test\n", "a" * 64], "parts of"),
        ("host", ["https://a.test", "a.test:80", "a.test/api", "::1"], "without scheme, port or path"),
        ("host", ["10.0.0.1"], "not an IP address"),
        ("host", ["*.com"], "a domain of its own"),
        ("host", ["a." * 127 + "b", "ü." * 40 + "b" * 9, "a" * 100_000], "invalid host name"),
        ("host", ["a\u2028ü.test", "\ud800.test"], "not an internationalized domain name"),
        ("path", ["", "api", "//", "/a//b", "/a/..", "/./a", "/a b", "/a\n", "/a*", "/%2e", "/ü"], "use a prefix"),
        ("path", ["/" + "a" * 255], "at most 255"),
        ("path", ["/.well-known/acme-challenge/x"], "the router itself"),
        ("port", ["", "0", "65536", "-1", "²", "80.0"], "from 1 to 65535"),
        ("tls", ["", "on", "secret:", "secret:a b", "secret:a+b+c"], "use auto, internal, off or secret:NAME"),
        ("protocol", ["tls"], "invalid protocol"),
        ("hold", ["", "30", "0s", "-1s", "11m", "true"], "use a duration from 1s to 10m, or off"),
        ("rate", ["", "20", "0/s", "20/d", "1000000/h", "2.5/s"], "such as 5/s, 20/m or 100/h"),
        ("sticky", ["", "2"], "true or false"),
        ("redirect", ["a.test"], "cannot redirect to itself"),
        ("redirect", ["*.a.test"], "list its names"),
        ("redirect", [",".join(f"{number}.test" for number in range(21))], "at most 20 items, not 21"),
        ("allow", ["", "10.0.0.1/8", "10.0.0.0/8,", "fe80::1%a\nb", "all"], "invalid allow"),
        ("hosts", ["a.test"], "unknown key 'hosts': a route has the keys host, path"),
    ],
)
def test_wrong_value_is_refused_with_a_short_message(key: str, texts: list[str], error: str) -> None:
    for text in texts:
        with pytest.raises(InvalidArgument, match=error) as raised:
            parse_route(BASICS | {key: text})
        assert len(raised.value.message) < 300


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"port": "80"}, "has no host"),
        ({"host": "a.test"}, "has no port"),
        (BASICS | {"host": "*.a.test", "redirect": "b.test"}, "no name can redirect to the wildcard"),
        (BASICS | {"tls": "internal", "redirect": "example.com"}, "use tls auto or secret:NAME for example.com"),
    ],
)
def test_incomplete_or_contradictory_route_is_refused(fields: dict[str, str], error: str) -> None:
    with pytest.raises(InvalidArgument, match=error):
        parse_route(fields)


def test_auto_is_internal_only_for_internal_names() -> None:
    route = Route("a.test", redirects=("b.internal", "latest", "test.example.com"))
    assert [tls_of(route, host) for host in route.hosts] == ["internal", "internal", "auto", "auto"]


def test_labels_and_flags_keep_all_settings() -> None:
    full = Route("a.test", "/a", 1, "off", "h2c", True, ("b.test", "c.test"), ("10.0.0.0/8", "::1/128"))
    routes = (full, *(Route(f"{number}.test", port=80) for number in range(11)))
    assert routes_of(route_labels(routes)) == routes
    assert parse_route(parse_route_flag(f"host=a.test,path=/a,{settings_of(full)}")) == full


def test_malformed_labels_are_skipped_and_kept() -> None:
    odd = {"pyswarm.route.": "", "pyswarm.route.x": "1", "pyswarm.route.a b.host": "b.test", "other": "1"}
    labels = odd | route_labels([Route("a.test", port=80)])
    assert valid_routes(labels) == (Route("a.test", port=80),)
    assert without_routes(labels) == odd
    with pytest.raises(InvalidArgument, match=r"use labels such as pyswarm\.route\.1\.host"):
        routes_of(labels)


@given(st.dictionaries(st.sampled_from(list(SETTINGS)), st.text() | st.text("aü.*/:,1-"), max_size=2))
def test_any_text_is_refused_or_becomes_a_stable_route_without_special_characters(fields: dict[str, str]) -> None:
    routes = valid_routes({f"pyswarm.route.1.{key}": value for key, value in (BASICS | fields).items()})
    assert routes_of(route_labels(routes)) == routes
    text = "".join(route_labels(routes).values())
    assert text.isascii()
    assert all(character.isalnum() or character in "*._~@:+=-/," for character in text)


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        ("a.test", {"host": "a.test"}),
        ("a.test:80/a=b", BASICS | {"path": "/a=b"}),
        ("sticky,host=a.test,port=80", BASICS | {"sticky": "true"}),
        ('host=a.test,port=80,allow=::1,"allow=::2,::3"', BASICS | {"allow": "::1,::2,::3"}),
    ],
)
def test_flag_has_a_short_and_a_long_form(text: str, fields: dict[str, str]) -> None:
    assert parse_route_flag(text) == fields


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("host=a.test,host=b.test", "host is given twice"),
        ("https://a.test", "without scheme"),
        ("a.test:", "invalid port"),
        ("host=a.test,allow=::1,::2", "unknown key '::2'"),
    ],
)
def test_wrong_flag_is_refused(text: str, error: str) -> None:
    with pytest.raises(InvalidArgument, match=error):
        parse_route_flag(text)


def test_keys_of_routes_get_their_normal_form() -> None:
    texts = ("A.test", "a.test/", "host=a.test,path=/b/")
    assert list(map(parse_route_key, texts)) == ["a.test", "a.test/", "a.test/b"]


def test_users_cannot_imitate_the_router() -> None:
    spec = TaskSpec(runtime=ROUTER_RUNTIME)
    assert is_router(spec)
    assert not is_router(TaskSpec())
    with pytest.raises(InvalidArgument, match="runtime"):
        validate_task_spec(spec)


@pytest.mark.parametrize(("text", "label"), [("30s", None), ("off", "off")])
def test_only_another_hold_than_the_default_gets_a_label(text: str, label: str | None) -> None:
    route = parse_route(BASICS | {"hold": text})
    assert route_labels([route]).get("pyswarm.route.1.hold") == label
