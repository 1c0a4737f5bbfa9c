"""The service labels `pyswarm.route.NAME.KEY`, which hold routes. Flags and compose files use the same keys.

They are labels, so that Docker's clients can set them too.
"""

import ipaddress
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from itertools import count
from typing import Any

import idna

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import Task, TaskSpec
from core.model.routes import DEFAULT_HOLD, Route
from core.settings.label_families import Setting, boolean, duration, invalid, label_text, quoted
from core.settings.route_responses import parse_headers
from core.units import format_duration
from core.words import shortened

PREFIX = "pyswarm.route."

ROUTER_NAME = "pyswarm-router"
ROUTER_RUNTIME = "pyswarm-router"
"""`TaskSpec.runtime` of the router's service. Every version refuses this value in a user's spec."""
HTTP_PORT = 8080
HTTPS_PORT = 8443
"""The ports on which the proxy listens inside its container."""

AUTO, INTERNAL, OFF, SECRET = "auto", "internal", "off", "secret:"
"""The values of `Route.tls`. SECRET is followed by a secret's name, or by two names with `+`."""
HTTP, HTTPS, H2C = "http", "https", "h2c"
"""The values of `Route.protocol`."""
INTERNAL_DOMAINS = ("test", "internal")
"""The top-level domains whose certificates come from the cluster's own authority."""
CHALLENGE_PATH = "/.well-known/acme-challenge"
HEALTH_PATH = "/.well-known/pyswarm/health"
LOCAL_HEALTH_PATH = f"{HEALTH_PATH}/local"
"""Responds like HEALTH_PATH, but also succeeds on a node that reaches no other."""

MAX_ROUTES = 1_000
"""The maximum number of routes of one service."""
MAX_CLUSTER_ROUTES = 5_000
"""The maximum number of routes in a cluster. Each name that redirects counts as one more route."""
MAX_REDIRECTS = 20
MAX_ALLOWED = 100
MAX_HOST = 253
MAX_PATH = 255
MAX_HELD = 1_000
"""The maximum number of a route's requests that one router holds during a planned stop."""
LONGEST_HOLD = 600 * SECOND
RATE_UNITS = {"s": 1, "m": 60, "h": 3600}
"""The seconds of each unit in `Route.rate`."""
RATE = re.compile(rf"[1-9][0-9]{{0,5}}/[{''.join(RATE_UNITS)}]")

_NAME = re.compile(r"[A-Za-z0-9_-]{1,63}")
_HOST_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_PATH = re.compile(r"(?:/(?!\.\.?(?:/|\Z))[A-Za-z0-9._~@:+=-]+)*/?")
_SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,252}")
_SECRETS = re.compile(rf"secret:{_SECRET.pattern}(?:\+{_SECRET.pattern})?")

Fields = Mapping[str, str]
"""The keys and values of one route, as users write them. `SEPARATORS` are between the items of lists."""


def is_router(item: Task | TaskSpec) -> bool:
    """Return whether a task, or a service's `spec.task`, belongs to the router. Users cannot create such a spec."""
    return (item.spec if isinstance(item, Task) else item).runtime == ROUTER_RUNTIME


def routes_of(labels: Mapping[str, str], unchecked: Collection[str] = ()) -> tuple[Route, ...]:
    """Return the routes in a service's labels. Raises InvalidArgument for a malformed route.

    The routes with the names in `unchecked` are left out.
    """
    groups = route_fields(labels)
    if len(groups) > MAX_ROUTES:
        raise InvalidArgument(f"a service can have at most {MAX_ROUTES} routes, not {len(groups)}")
    routes = []
    for name, fields in groups.items():
        try:
            routes += [] if name in unchecked else [_named_route(name, tuple(fields.items()))]
        except InvalidArgument as error:
            raise InvalidArgument(f"labels {PREFIX}{shortened(name, 80)}.*: {error.message}") from None
    return tuple(routes)


def valid_routes(labels: Mapping[str, str]) -> tuple[Route, ...]:
    """Return the well-formed routes in the labels of a stored service. It can have others."""
    return tuple(route for _, _, route in _valid(labels))


def route_fields(labels: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return the fields under each route's name, unchecked. Numbers as names are in their order."""
    groups: dict[str, dict[str, str]] = {}
    for label, value in labels.items():
        if label.startswith(PREFIX):
            name, _, key = label.removeprefix(PREFIX).partition(".")
            groups.setdefault(name, {})[key] = value
    return groups and {name: groups[name] for name in sorted(groups, key=lambda name: (len(name), name))}


def route_labels(routes: Iterable[Route], taken: Collection[str] = ()) -> dict[str, str]:
    """Return the labels for `routes`. Their names are the lowest numbers that are not `taken`."""
    names = (name for name in map(str, count(1)) if name not in taken)
    return {
        f"{PREFIX}{name}.{key}": value
        for route, name in zip(routes, names, strict=False)
        for key, value in fields_of(route).items()
    }


def with_routes(labels: Mapping[str, str], routes: Iterable[Route], target_ports: Collection[int]) -> dict[str, str]:
    """Return `labels` with further routes. Routes that lack only their port get the service's only target port."""
    groups = route_fields(labels)
    result = {**labels, **route_labels(routes, groups)}
    for name, fields in groups.items():
        with suppress(InvalidArgument):
            if "port" not in fields:
                result[f"{PREFIX}{name}.port"] = str(parse_route(with_default_port(fields, target_ports)).port)
    return result


def without_routes(labels: Mapping[str, str], keys: Collection[str] | None = None) -> dict[str, str]:
    """Return `labels` without the well-formed routes, or without those whose key or host is in `keys`."""
    removed = {
        f"{PREFIX}{name}.{key}"
        for name, fields, route in _valid(labels)
        if keys is None or route.key in keys or route.host in keys
        for key in fields
    }
    return {label: value for label, value in labels.items() if label not in removed}


def settings_of(route: Route) -> str:
    """Return the route's settings as in a flag, without host and path: `port=80,sticky=true`."""
    fields = [(key, value) for key, value in fields_of(route).items() if key not in ("host", "path")]
    items = (f"{key}={item}" for key, value in fields for item in value.split(SEPARATORS.get(key, ",")))
    return ",".join(map(_csv_field, items))


def _csv_field(text: str) -> str:
    return '"' + text.replace('"', '""') + '"' if "," in text else text


def fields_of(route: Route) -> dict[str, str]:
    """Return the fields from which `parse_route` makes `route`, without default values."""
    values = {key: getattr(route, "redirects" if key == "redirect" else key) for key in SETTINGS}
    values["hold"] = hold_text(route.hold)
    fields = {
        key: SEPARATORS[key].join(value) if key in SEPARATORS else label_text(value) for key, value in values.items()
    }
    return {key: text for key, text in fields.items() if text and text != SETTINGS[key].default}


def hold_text(hold: int) -> str:
    return format_duration(hold) if hold else OFF


def with_default_port(fields: Fields, target_ports: Collection[int]) -> Fields:
    """Return `fields` with the service's only target port, if they name no port."""
    ports = set(target_ports)
    return {**fields, "port": str(min(ports))} if "port" not in fields and len(ports) == 1 else fields


def parse_route(fields: Fields) -> Route:
    """Return the route in its normal form. Raises InvalidArgument."""
    values = {key: parse_field(key, text) for key, text in fields.items()}
    if "host" not in values:
        raise InvalidArgument("the route has no host: add one, such as shop.example.com")
    host = values["host"]
    if "port" not in values:
        raise InvalidArgument(
            f"the route for {host} has no port: add the port on which the containers listen, with the key port or as "
            "in HOST:PORT/PATH"
        )
    redirects = values.pop("redirect", ())
    if redirects and is_wildcard(host):
        raise InvalidArgument(f"no name can redirect to the wildcard {host}: leave out redirect")
    redirects = tuple(dict.fromkeys(parse_host(f"www.{host}") if name == "www" else name for name in redirects))
    if host in redirects:
        raise InvalidArgument(f"{host} cannot redirect to itself: redirect lists the other names, such as www.{host}")
    route = Route(**values, redirects=redirects)
    if route.strip and route.path == "/":
        raise InvalidArgument(f"the route for {host} has no path to strip: add one, such as /api, or leave out strip")
    if route.tls == INTERNAL and (public := [name for name in route.hosts if not is_internal(name)]):
        raise InvalidArgument(
            f"the cluster's authority signs only names that end with .{' or .'.join(INTERNAL_DOMAINS)}: "
            f"use tls {AUTO} or {SECRET}NAME for {public[0]}"
        )
    return route


def parse_field(key: str, text: str) -> Any:
    """Return the value of one field of a route. Raises InvalidArgument."""
    if key not in SETTINGS:
        raise InvalidArgument(f"unknown key {quoted(key)}: a route has the keys {', '.join(SETTINGS)}")
    return SETTINGS[key].parse(text)


def parse_host(text: str) -> str:
    """Return a host name in lower case and ASCII, without a final dot. Raises InvalidArgument."""
    wrong = partial(invalid, "host name", text)
    if len(text) > MAX_HOST + 1:
        raise wrong(f"use at most {MAX_HOST} characters")
    if "/" in text or ":" in text:
        raise wrong("write only the name, such as shop.example.com, without scheme, port or path")
    name = text.removeprefix("*.")
    if not name.isascii():
        try:
            name = idna.encode(name, uts46=True).decode()
        except ValueError:
            raise wrong("it is not an internationalized domain name") from None
    parts = name.lower().removesuffix(".").split(".")
    if not all(map(_HOST_LABEL.fullmatch, parts)):
        raise wrong("use parts of 1 to 63 letters, digits and inner hyphens, with dots. Only the first may be *")
    if parts[-1].isdigit():
        raise wrong("use a name, not an IP address")
    if is_wildcard(text) and len(parts) < 2:
        raise wrong("a wildcard needs a domain of its own, as in *.example.com")
    host = "*." * is_wildcard(text) + ".".join(parts)
    if len(host) > MAX_HOST:
        raise wrong(f"use at most {MAX_HOST} characters")
    return host


def is_wildcard(host: str) -> bool:
    return host.startswith("*.")


def wildcard_of(host: str) -> str:
    """Return the wildcard that matches `host`: `*.example.com` for `shop.example.com`, and for itself."""
    return "*." + host.partition(".")[2]


def is_internal(host: str) -> bool:
    """Return whether the name is below one of INTERNAL_DOMAINS."""
    return host.endswith(tuple(f".{domain}" for domain in INTERNAL_DOMAINS))


def tls_of(route: Route, host: str) -> str:
    """Return `route.tls` for one of `route.hosts`. AUTO is returned only for names that need an ACME authority."""
    return INTERNAL if route.tls == AUTO and is_internal(host) else route.tls


def task_path(route: Route, path: str) -> str:
    """Return the path that tasks get for `path`. One outside the route stays as it is."""
    if route.strip and f"{path}/".startswith(f"{route.path}/"):
        return path.removeprefix(route.path) or "/"
    return path


def _valid(labels: Mapping[str, str]) -> Iterator[tuple[str, Fields, Route]]:
    for name, fields in route_fields(labels).items():
        try:
            route = _named_route(name, tuple(fields.items()))
        except InvalidArgument:
            continue
        yield name, fields, route


@lru_cache(maxsize=2 * MAX_CLUSTER_ROUTES)
def _named_route(name: str, fields: tuple[tuple[str, str], ...]) -> Route:
    if not _NAME.fullmatch(name):
        raise InvalidArgument(f"use labels such as {PREFIX}1.host, with a number or a word as the route's name")
    return parse_route(dict(fields))


def _path(text: str) -> str:
    if len(text) > MAX_PATH:
        raise invalid("path", text, f"use at most {MAX_PATH} characters")
    if not text or not _PATH.fullmatch(text):
        raise invalid("path", text, "use a prefix such as /api/v1, with letters, digits and the signs ._~@:+=-")
    path = text.removesuffix("/")
    if f"{path}/".startswith(f"{CHALLENGE_PATH}/"):
        raise InvalidArgument(f"the router itself answers requests for {CHALLENGE_PATH}: use another path")
    return path or "/"


def _check(text: str) -> str:
    if len(text) > MAX_PATH or not text or not _PATH.fullmatch(text):
        raise invalid("check", text, "use a path such as /up, with letters, digits and the signs ._~@:+=-")
    return text


def _port(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= 5 and 0 < int(text) < 65536):
        raise invalid("port", text, "use a number from 1 to 65535")
    return int(text)


def _tls(text: str) -> str:
    if text not in (AUTO, INTERNAL, OFF) and not _SECRETS.fullmatch(text):
        raise invalid("tls", text, f"use {AUTO}, {INTERNAL}, {OFF} or {SECRET}NAME")
    return text


def _password(text: str) -> str:
    if not _SECRET.fullmatch(text):  # the text may be a password, so the error does not quote it
        raise InvalidArgument("invalid password: write the name of a secret that holds htpasswd lines")
    return text


def _page(text: str) -> str:
    if not _SECRET.fullmatch(text):
        raise invalid("page", text, "write the name of a config that holds the HTML file")
    return text


def _hold(text: str) -> int:
    if text in (OFF, "false"):  # YAML 1.1 reads `off` as false
        return 0
    return duration(f"use a duration from 1s to 10m, or {OFF}", text, "hold", most=LONGEST_HOLD)


def _rate(text: str) -> str:
    if not RATE.fullmatch(text.lower()):
        raise invalid("rate", text, "use 1 to 999999 requests in a second, minute or hour, such as 5/s, 20/m or 100/h")
    return text.lower()


def _protocol(text: str) -> str:
    if text not in (HTTP, HTTPS, H2C, "grpc"):
        raise invalid("protocol", text, f"use {HTTP} (also for WebSocket), {HTTPS}, {H2C} or grpc")
    return H2C if text == "grpc" else text


def _redirects(text: str) -> tuple[str, ...]:
    names = tuple(map(parse_host, _items("redirect", text, MAX_REDIRECTS)))
    if wildcard := next(filter(is_wildcard, names), ""):
        raise InvalidArgument(f"the wildcard {wildcard} cannot redirect: list its names")
    return names


def _networks(text: str) -> tuple[str, ...]:
    networks = []
    for item in _items("allow", text, MAX_ALLOWED):
        try:
            network = ipaddress.ip_network(item) if "%" not in item else None  # a zone can be any text
        except ValueError:
            network = None
        if network is None:
            raise invalid("allow", item, "use an address, or a network without host bits, such as 10.1.0.0/16")
        networks.append(str(network))
    return tuple(dict.fromkeys(networks))


def _items(key: str, text: str, most: int) -> list[str]:
    if text.count(",") >= most:
        raise InvalidArgument(f"{key} can have at most {most} items, not {text.count(',') + 1}")
    return [item.strip() for item in text.split(",")]


_TABLE = (
    Setting("host", parse_host, "host"),
    Setting("path", _path, "path", default="/"),
    Setting("port", _port, "port"),
    Setting("tls", _tls, "tls", default=AUTO),
    Setting("protocol", _protocol, "protocol", default=HTTP),
    Setting("sticky", partial(boolean, what="sticky"), "", default="false"),
    Setting("redirect", _redirects, "hosts", is_list=True),
    Setting("allow", _networks, "networks", is_list=True),
    Setting("idempotent", partial(boolean, what="idempotent"), "", default="false"),
    Setting("password", _password, "secret"),
    Setting("check", _check, "path"),
    Setting("strip", partial(boolean, what="strip"), "", default="false"),
    Setting("headers", parse_headers, "headers", is_list=True),
    Setting("compress", partial(boolean, what="compress"), "", default="false"),
    Setting("page", _page, "config"),
    Setting("hold", _hold, "duration", default=hold_text(DEFAULT_HOLD)),
    Setting("rate", _rate, "rate"),
)
SETTINGS = {row.label: row for row in _TABLE}
"""By their keys, which are the ends of their labels."""
SEPARATORS = {row.label: "," for row in _TABLE if row.is_list} | {"headers": "\n"}
"""By the keys of lists. The values of headers can have commas."""
FLAG_KEYS = tuple(row.label for row in _TABLE if not row.form)
