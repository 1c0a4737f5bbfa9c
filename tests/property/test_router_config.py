"""No value in a router state adds a directive, a command or a map entry, even if validation would refuse it."""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from core.model.router_messages import (
    Fallback,
    RouteCertificate,
    RoutedService,
    RouterSettings,
    RouterState,
    RouteServer,
)
from core.model.routes import Maintenance, Route
from tests.support.data.passwords import BCRYPT
from tests.support.servers.haproxy import PATH
from worker.router import certificates, config, folder, runtime_api
from worker.router.layout import layout_of

_INSERTS = [*"\n\r\t\0 #;|:'\"\\$%{},*!/<", "\n\n", "\n  bind :1", "${HTTP}", "%[env(HTTP)]", " if TRUE", "é", "%0"]


def texts(*valid: str) -> st.SearchStrategy[str]:
    """Return valid values, valid values with an insertion, and any text."""
    sample, inserts = st.sampled_from(valid), st.sampled_from(_INSERTS) | st.text(max_size=3)
    damaged = st.builds(lambda text, at, insert: text[:at] + insert + text[at:], sample, st.integers(0, 20), inserts)
    return st.one_of(sample, sample.map(str), damaged, st.text(max_size=5))


def tuples(items: st.SearchStrategy) -> st.SearchStrategy[tuple]:
    return st.lists(items, max_size=3).map(tuple)


def mostly(valid: object, other: st.SearchStrategy) -> st.SearchStrategy:
    """Keep most routes valid, so that their other values reach the output."""
    return st.integers(0, 3).flatmap(lambda number: st.just(valid) if number else other)


HOSTS = texts("a.test", "b.test", "*.a.test", "www.a.test")
NETWORKS = tuples(texts("10.0.0.0/7", "192.0.2.1", "::/0", "fe80::1%eth0"))
NUMBERS = st.integers(-1, 70_000)
ROUTES = st.builds(
    Route,
    host=mostly("c.test", HOSTS),
    path=mostly("/x", texts("/", "/api", "/a:b/C")),
    port=mostly(80, NUMBERS),
    tls=texts("auto", "off"),
    protocol=texts("http", "https", "h2c"),
    idempotent=st.booleans(),
    sticky=st.booleans(),
    redirects=tuples(HOSTS),
    allow=NETWORKS,
    password=mostly("", texts("users")),
    strip=st.booleans(),
    headers=tuples(texts("A: b", "Server:")),
    compress=st.booleans(),
    page=texts("page"),
    hold=st.integers(-1, 2**63 - 1),
    rate=texts("", "20/m"),
)
SERVERS = st.builds(
    RouteServer,
    task_id=mostly("task0", texts("task1", "task2")),
    address=mostly("10.0.0.1", texts("10.0.0.2", "0.0.0.0")),
    is_canary=st.booleans(),
    ports=st.dictionaries(st.just("c.test/x"), NUMBERS),
)
PEMS = texts("-----BEGIN CERTIFICATE-----\nAA\n\nBB\n-----END CERTIFICATE-----\n\nshutdown frontend routes\n")
USERS = st.dictionaries(st.just("users"), texts(f"ana:{BCRYPT}"))
FALLBACKS = st.none() | st.builds(Fallback, tuples(ROUTES), tuples(SERVERS))
STATES = st.builds(
    RouterState,
    settings=st.builds(
        RouterSettings,
        https_port=NUMBERS,
        tls=st.booleans(),
        trusted_proxies=NETWORKS,
        proxy_protocol_from=NETWORKS,
        acme_thumbprint=texts("a-B_1"),
        access_log=st.booleans(),
    ),
    services=tuples(
        st.builds(
            RoutedService,
            texts("id"),
            texts("web"),
            tuples(ROUTES),
            tuples(SERVERS),
            st.integers(-5, 105),
            USERS,
            FALLBACKS,
            st.none() | st.builds(Maintenance, texts("shop"), NETWORKS),
            pages=st.dictionaries(st.just("page"), texts("<p>")),
            stopped_task_id=texts("task0"),
        )
    ),
    certificates=tuples(st.builds(RouteCertificate, texts("id"), tuples(HOSTS), PEMS.map(str.encode))),
)

HOST, URL_PATH, NAME = r"[a-z0-9.*-]+", r"/[\w./~@:+=-]*", r"[\w-]+\.[0-9a-f]{8}"
TLS = r"ssl verify none sni req\.fhdr\(host\),field\(1,:\) port \d+"
OPTIONS = rf"[1-9][\d.]+:\d+ weight \d+ {config._POOL} {config._CHECKS}( proto h2| {TLS})?"
BACKEND = r"route\d+/(?:http1|h2c)/(?:all|safe|none)"
ENTRY = (
    rf"({HOST}):: \1:|{HOST}:no-acme 1|{HOST}:https?: {BACKEND}"
    rf"|{HOST}:normal({URL_PATH}) \2|[0-9a-f]{{32}}_(8|32)_[0-9A-F]* 1"
    rf"|{HOST}:{URL_PATH} ({BACKEND})?\|1?\|[0-9a-f]*\|({URL_PATH})?\|({URL_PATH})?\|({HOST})?\|[0-9a-f]*"
    rf"\|({BACKEND})?\|[0-9a-f]*\|({URL_PATH})?\|({URL_PATH})?\|1?\|(:[0-9a-f]+)?\|[0-9a-f]*\|(\d+/[\w-]+)?"
    r"\|(\d+/[smh]/[0-9a-f]+)?"
    r"|:[0-9a-f]{32}:[\w-]+: ([A-Za-z0-9+/=]+|-)"
)


def unexpected(lines: Iterable[str], pattern: str) -> list[str]:
    return [line for line in lines if not re.fullmatch(pattern, line, re.ASCII)]


def lines_of(text: str) -> list[str]:
    return text.split("\n")[:-1]


def shapes(state: RouterState) -> set[str]:
    """Return the configuration's lines, without the values at the few places where values belong."""
    text = config.files_of(layout_of(state, {}))[config.CONFIG]
    for pattern in (
        rf"(?<=^  server ){NAME} {OPTIONS}$",
        r"(?<=^backend route)\d+$",
        r"(?<=\]):-?\d+(?=%\[pathq\])",
        r"(?<=field\(4,/\)\]\.)[\w-]+",
        r" [0-9a-f.:]+/\d+$",
        r"\b[0-9a-f]{32}\b",
        r"(?<=^  http-after-response (?:del|add)-header )[\w-]+|(?<=concat\(:)[\w-]+(?=:\))",
        r"(?<=^  user )[\w.@+-]+ password '[\w$./=]+'$",
    ):
        text = re.sub(pattern, "", text, flags=re.M | re.ASCII)
    return set(lines_of(text))


HARMLESS = RoutedService(
    "id",
    "web",
    (Route("a.test", port=80, password="users", headers=("A: b",), page="page"),),
    (RouteServer("task", "10.0.0.1"),),
    0,
    {"users": f"ana:{BCRYPT}"},
    pages={"page": "<p>"},
)
EXPECTED = shapes(RouterState()) | shapes(
    RouterState(
        1,
        RouterSettings(
            trusted_proxies=("10.0.0.0/8",), acme_thumbprint="a", access_log=True, proxy_protocol_from=("10.0.0.0/8",)
        ),
        (HARMLESS,),
    )
)


def check_files(state: RouterState) -> None:
    assert shapes(state) <= EXPECTED
    entries = lines_of(config.files_of(layout_of(state, {}))[config.MAP])
    assert unexpected(entries, ENTRY) == []
    names = {host for service in state.services for route in service.routes for host in route.hosts}
    assert {entry.partition(":")[0] for entry in entries if entry.find(":") > 0} <= names


def check_commands(state: RouterState) -> None:
    empty, layout = layout_of(RouterState(), {}), layout_of(state, {})
    commands = [
        *runtime_api.adding_commands(layout, ()),
        *runtime_api.switching_commands(empty, layout),
        *runtime_api.switching_commands(layout, empty),
    ]
    server = rf"route\d+/{NAME}"
    with_values = rf"add server {server} {OPTIONS}|set weight {server} \d+"
    assert unexpected(commands, rf"{with_values}|(enable health|(en|dis)able server) {server}") == []
    for entry in certificates.entries_of(state).values():
        assert unexpected([entry.filters], rf"{HOST}( !{HOST})*") == []
        assert unexpected(lines_of(entry.text()), r"-----[A-Z ]+-----|[A-Za-z0-9+/=]+") == []


@pytest.mark.slow
@given(STATES)
def test_no_value_adds_a_directive_a_map_entry_or_a_command(state: RouterState):
    check_files(state)
    check_commands(state)


def test_no_special_character_in_any_field_adds_anything():
    """Random states seldom have a given character in a given field of an otherwise valid route."""
    for insert in _INSERTS:
        host = f"a{insert}b.test"
        routes = (
            Route(host, port=80),
            Route("b.test", f"/a{insert}b", 80, sticky=True, allow=(f"fe80::1%a{insert}b",)),
            Route("c.test", port=80, redirects=(host,)),
            Route("d.test", port=80, headers=(f"a{insert}b: c",)),
            Route("e.test", port=80, headers=(f"a: b{insert}c",), page=insert),
        )
        servers = (RouteServer(f"a{insert}b", "10.0.0.1"), RouteServer("task", f"10.0.0.2{insert}"))
        options = RouterSettings(trusted_proxies=(f"fe80::1%a{insert}b",), acme_thumbprint=f"a{insert}b")
        web = RoutedService("id", "web", routes, servers, fallback=Fallback(routes, servers), pages={insert: insert})
        state = RouterState(1, options, (web,), (RouteCertificate("id", (host,), b""),))
        check_files(state)
        check_commands(state)


@given(st.integers(1, 300), st.integers(1, 300), st.integers(1, 99))
def test_canaries_have_exactly_their_share_of_the_weights(stable: int, canaries: int, share: int):
    servers = tuple(RouteServer(f"task{number}", "10.0.0.1", number >= stable) for number in range(stable + canaries))
    state = RouterState(services=(RoutedService("id", "web", HARMLESS.routes, servers, share),))
    found = layout_of(state, {}).servers.values()
    assert all(0 <= server.weight <= 256 for server in found)
    total = sum(server.weight for server in found)
    assert 100 * sum(server.weight for server in found if server.is_canary) == share * total > 0


@pytest.mark.programs("haproxy")
@settings(max_examples=10, deadline=None)
@given(STATES)
def test_haproxy_accepts_every_configuration_without_a_warning(state: RouterState):
    with tempfile.TemporaryDirectory() as path:
        folder.prepare(Path(path), (os.getuid(), os.getgid()), layout_of(state, {}))
        variables = config.environment("127.0.0.1", 1, 2, 3, 4) | {"PATH": PATH}
        command = ["haproxy", "-c", "-dW", "-f", config.CONFIG]
        done = subprocess.run(command, cwd=path, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
