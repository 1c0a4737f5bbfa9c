"""Decides which backends, servers and map entries HAProxy needs for a router state.

Each value is checked here before it becomes part of a file or a command, whatever the managers have accepted.

The map is searched for the longest key that is a prefix of the input. No host name has a colon, so the kinds of keys
cannot match each other's inputs:

| key | value |
| --- | --- |
| `HOST:SCHEME:` | `_Target.backend`, if all such requests go there without further rules |
| `HOST::` | `HOST:` |
| `HOST:/PATH/` | the fields of `_Target`, separated by vertical bars |
| `HOST:normal/path/` | the path in lower case; only for hosts with an allow-list, a password or a rate |
| `HOST:no-acme` | present if the host's services get the requests of ACME challenges |
| `LIST_LENGTH_PREFIX` | present if the allow-list has the addresses whose hex digits have this length and prefix |
| `:DIGEST:NAME:` | the value of a response header; see `headers.py` |
| `:peers` | the backend that probes other routers, if there is one |
"""

import hashlib
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import NamedTuple

from core.clock import MILLISECOND
from core.errors import InvalidArgument
from core.model.router_messages import RoutedService, RouteError, RouterSettings, RouterState, RouteServer
from core.model.routes import Maintenance, Route
from core.settings.passwords import parse_users
from core.settings.route_responses import MAX_PAGE
from core.settings.routes import AUTO, H2C, HTTPS, MAX_CLUSTER_ROUTES, MAX_PATH, OFF, RATE
from core.words import shortened
from worker.router.headers import headers_of

HOST = re.compile(r"(?:\*\.)?[a-z0-9][a-z0-9.-]{0,252}")
_PATH = re.compile(r"/|(?:/[A-Za-z0-9._~@:+=-]+)+")
_TASK_ID = re.compile(r"[A-Za-z0-9_-]{1,64}")
_OCTET = r"(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_ADDRESS = re.compile(rf"(?!0\.){_OCTET}(?:\.{_OCTET}){{3}}")
"""For 0.0.0.0, HAProxy would connect to the address that the client has used."""
_PEER = re.compile(rf"{_ADDRESS.pattern}:[0-9]{{1,5}}")
_MAX_WEIGHT = 256
_LONGEST_QUOTE = 80

RouteId = tuple[str, str]
"""A service's id and a route's key."""
FALLBACK = "fallback"
"""Replaces the service's id in the `RouteId` of a route's second backend, which has the servers of its `Fallback`."""
PEERS = ":peers"
"""Stands for the other routers: as the service in a `RouteId`, as the protocol of their servers, and as a key."""


class Server(NamedTuple):
    address: str
    """With the port."""
    protocol: str
    is_canary: bool
    weight: int
    is_backup: bool = False
    """Whether it gets only its sticky clients while another server works."""


@dataclass(frozen=True, slots=True)
class Layout:
    settings: RouterSettings
    backends: Mapping[RouteId, int]
    """The number of each route's backend. A removed route keeps its number, because requests may be in flight."""
    servers: Mapping[tuple[int, str], Server]
    """By backend and name. The name is the same on all routers, because it is the cookie of sticky routes."""
    entries: Mapping[str, str]
    errors: tuple[RouteError, ...]
    user_lists: Mapping[str, Mapping[str, str]] = field(repr=False)
    """The users and their hashes, by `_Target.user_list`. The list of a missing or invalid secret is empty."""
    compared: Mapping[int, tuple[str, ...]]
    """The names of the servers among which outliers are avoided, by backend."""
    header_names: frozenset[str]
    """Those that any route sets, in lower case."""
    pages: Mapping[str, str] = field(repr=False)
    """The HTML by its digest."""
    backend_pages: Mapping[int, str]
    """The digest of each current route's page by its backend; empty if it has none."""


class _Target(NamedTuple):
    """The rules in `config.py` read these fields by their positions. An empty field means no."""

    backend: str = ""
    """`NAME/PROTOCOL/METHODS`. Clients may repeat the requests of these methods: `all`, `safe` or `none`."""
    needs_tls: str = ""
    allow_list: str = ""
    cookie_path: str = ""
    normal_path: str = ""
    """Empty if the host has no other path than the root."""
    redirect_host: str = ""
    user_list: str = ""
    fallback: str = ""
    """The backend for assets that `backend` does not find, in the same form."""
    maintenance: str = ""
    """The allow-list of the clients that do not get the maintenance page."""
    stripped: str = ""
    """The prefix that the paths lose."""
    fallback_stripped: str = ""
    compresses: str = ""
    headers: str = ""
    """A `Headers.prefix`."""
    page: str = ""
    """The page for `maintenance`. Without a task, the backend sends it."""
    hold: str = ""
    """`MILLISECONDS/STOPPED_TASK` while requests wait; see `holding.py`."""
    rate: str = ""
    """`REQUESTS/UNIT/COUNTER`; see `rate_limits.py`."""


class _Guards(NamedTuple):
    allow: tuple[str, ...] = ()
    password: str = ""
    rate: str = ""
    """In the form of `_Target.rate`."""

    def or_else(self, other: _Guards) -> _Guards:
        """Return these guards, and those of `other` for each kind that is missing."""
        return _Guards(self.allow or other.allow, self.password or other.password, self.rate or other.rate)


class _Served(NamedTuple):
    route: Route
    backend: str
    fallback: str
    """Both in the form of `_Target.backend`."""
    maintenance: Maintenance | None
    fallback_strips: bool
    page: str
    hold: str
    service_id: str


def layout_of(
    state: RouterState, backends: Mapping[RouteId, int], peers: Sequence[str] = (), distant: Collection[str] = ()
) -> Layout:
    """Return the layout for `state` in which routes keep their numbers in `backends`. Wrong values are left out.

    `distant` has the ids of the tasks outside the router's zone.
    """
    errors: list[RouteError] = []
    numbers = dict(backends)
    servers: dict[tuple[int, str], Server] = {}
    backend_fields: dict[RouteId, str] = {}
    by_host: dict[str, dict[str, tuple[RouteId, Route]]] = {}
    user_lists = {}
    compared = {}
    holds = {}
    for service in state.services:
        for secret in sorted({route.password for route in service.routes if route.password}):
            user_lists[_user_list(secret)] = _users(service.passwords.get(secret, ""))
        usable = [server for server in service.servers if _is_usable(server)]
        if len(usable) < len(service.servers):
            errors.append(RouteError(service.id, "a task has an invalid id or address, and gets no requests"))
        for route in service.routes:
            if problem := _problem(route, by_host):
                errors.append(_error(service.id, route, problem))
                continue
            route_id = (service.id, route.key)
            by_host.setdefault(route.host, {})[route.path] = (route_id, route)
            number = numbers.setdefault(route_id, len(numbers))
            backend_fields[route_id] = f"route{number}/{_protocol(route)}/{_repeatable(route, usable)}"
            holds[route_id] = _hold(service, route)
            own = dict(_servers(route, usable, service.canary_share, distant))
            servers.update(((number, name), server) for name, server in own.items())
            # A canary that is avoided would never get enough requests for its rollback.
            if service.avoids_outliers and len(own) > 1 and not any(server.is_canary for server in usable):
                compared[number] = tuple(own)
    served = {route.key: route for paths in by_host.values() for _, route in paths.values()}
    fallbacks = _fallbacks(state, served)
    for key, (route, usable) in fallbacks.items():
        number = numbers.setdefault((FALLBACK, key), len(numbers))
        backend_fields[FALLBACK, key] = f"route{number}/{_protocol(route)}/safe"
        servers.update(((number, name), server) for name, server in _servers(route, usable, 0, distant))
    entries: dict[str, str] = {}
    if peer_servers := _peer_servers(peers):
        number = numbers.setdefault((PEERS, ""), len(numbers))
        servers.update(((number, name), server) for name, server in peer_servers.items())
        entries[PEERS] = f"route{number}"
    maintenance = {service.id: service.maintenance for service in state.services}
    texts = {name: text for service in state.services for name, text in service.pages.items()}
    digests = {name: digest(text.encode()) for name, text in texts.items() if 0 < len(text.encode()) <= MAX_PAGE}
    pages = {page: texts[name] for name, page in digests.items()}
    for host, paths in by_host.items():
        routes = [
            _Served(
                route,
                backend_fields[owner, key],
                backend_fields.get((FALLBACK, key), ""),
                maintenance[owner],
                fallback_strips=key in fallbacks and fallbacks[key][0].strip,
                page=digests.get(route.page, ""),
                hold=holds[owner, key],
                service_id=owner,
            )
            for (owner, key), route in paths.values()
        ]
        entries.update(_host_entries(host, routes, state.settings))
    backend_pages = {}
    for (service_id, key), route in (item for paths in by_host.values() for item in paths.values()):
        backend_pages[numbers[service_id, key]] = digests.get(route.page, "")
        if route.allow and not _allow_list(route.allow).is_complete:
            errors.append(_error(service_id, route, "its allow-list has an invalid network"))
        for name in route.redirects:
            redirect = _redirect_entries(name, route, state.settings)
            if not HOST.fullmatch(name) or name in by_host or not _same_target(entries.get(f"{name}:/"), route):
                errors.append(_error(service_id, route, f"the name {_quoted(name)} is invalid or has another route"))
            else:
                entries.update(redirect)
    header_names = frozenset(name for route in served.values() for name in headers_of(route.headers).names)
    return Layout(
        state.settings,
        numbers,
        servers,
        entries,
        tuple(errors),
        user_lists,
        compared,
        header_names,
        pages,
        backend_pages,
    )


def _peer_servers(peers: Sequence[str]) -> dict[str, Server]:
    valid = filter(_PEER.fullmatch, peers)
    return {f"router-{peer}": Server(peer, PEERS, is_canary=False, weight=1) for peer in valid}


def before_map_change(old: Layout, new: Layout) -> Layout:
    """Return the layout between `old` and `new` that HAProxy needs when it gets the new map.

    Backends without servers and fallbacks already have their new servers. So do those that take back the tasks of a
    fallback that ends. The others keep their old ones. So the old version's assets are available at each moment,
    and a route holds its requests whenever it lacks servers during a planned stop.
    """
    ended = _fallbacks_of(old) - _fallbacks_of(new)
    returning = {task_of(name) for number, name in old.servers if number in ended}
    taking_back = {number for number, name in new.servers if task_of(name) in returning}
    waiting = {number for number, _ in old.servers} - _fallbacks_of(new) - taking_back
    kept = {key: server for key, server in old.servers.items() if key[0] in waiting}
    changed = {key: server for key, server in new.servers.items() if key[0] not in waiting}
    return replace(new, servers=kept | changed)


def _fallbacks_of(layout: Layout) -> set[int]:
    """Return the fallbacks with servers. A backend keeps its number after its end."""
    numbers = {number for (service_id, _), number in layout.backends.items() if service_id == FALLBACK}
    return {number for number, _ in layout.servers if number in numbers}


def task_of(server_name: str) -> str:
    return server_name.partition(".")[0]


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]


def networks_of(texts: Sequence[str]) -> list[IPv4Network | IPv6Network]:
    """Return the valid ones among the networks. An IPv6 zone is invalid, because it can be any text."""
    networks = []
    for text in texts:
        with suppress(ValueError):
            if "%" not in text:
                networks.append(ip_network(text))
    return networks


def _is_usable(server: RouteServer) -> bool:
    return bool(_TASK_ID.fullmatch(server.task_id) and _ADDRESS.fullmatch(server.address))


def _problem(route: Route, taken: Mapping[str, Mapping[str, object]]) -> str:
    if not HOST.fullmatch(route.host):
        return "its host name is invalid"
    if len(route.path) > MAX_PATH or not _PATH.fullmatch(route.path):
        return "its path is invalid"
    if not _is_port(route.port):
        return "its port is invalid"
    if route.rate and not RATE.fullmatch(route.rate):
        return "its rate is invalid"
    return "another route has the same host and path" if route.path in taken.get(route.host, ()) else ""


def _is_port(port: int) -> bool:
    return 0 < port < 65536


def _error(service_id: str, route: Route, problem: str) -> RouteError:
    return RouteError(service_id, f"route {_quoted(route.key)}: {problem}")


def _quoted(text: str) -> str:
    return ascii(shortened(text, _LONGEST_QUOTE))


def _protocol(route: Route) -> str:
    return "h2c" if route.protocol == H2C else "http1"


def _repeatable(route: Route, servers: Sequence[RouteServer]) -> str:
    """HAProxy does not count the failures that it leaves to clients to repeat, and a canary needs all of them."""
    if any(server.is_canary for server in servers):
        return "none"
    return "all" if route.idempotent else "safe"


def _hold(service: RoutedService, route: Route) -> str:
    """Return `_Target.hold`. In maintenance, clients get its page at once."""
    if route.hold <= 0 or service.maintenance or not _TASK_ID.fullmatch(service.stopped_task_id):
        return ""
    return f"{route.hold // MILLISECOND}/{service.stopped_task_id}"


def _fallbacks(state: RouterState, served: Mapping[str, Route]) -> dict[str, tuple[Route, list[RouteServer]]]:
    """Return the route and the servers of each fallback, by the key of the route in `served` that it belongs to."""
    found: dict[str, tuple[Route, list[RouteServer]]] = {}
    for service in state.services:
        if service.fallback is None:
            continue
        for route in service.fallback.routes:
            usable = [item for item in service.fallback.servers if _is_usable(item) and _is_port(item.port_for(route))]
            if not usable or route.key not in served or not _admits_same_clients(route, served[route.key]):
                continue
            # If a service takes a route over, the earlier pages come from the other service, not from its old tasks.
            if route.key not in found or all(own.key != route.key for own in service.routes):
                found[route.key] = (route, usable)
    return found


def _admits_same_clients(route: Route, other: Route) -> bool:
    return (route.allow, route.password) == (other.allow, other.password)


def _servers(
    route: Route, usable: Sequence[RouteServer], canary_share: int, distant: Collection[str]
) -> Iterator[tuple[str, Server]]:
    serving = [server for server in usable if _is_port(server.port_for(route))]
    # Routers of all versions must compute the same names.
    protocol_key = HTTPS if route.protocol == HTTPS else route.protocol == H2C
    share = min(max(canary_share, 0), 100)
    chosen = [server for server, _ in _weighted(serving, share)]
    backups = _backups(chosen, distant)
    active = [server for server in chosen if server.task_id not in backups]
    others = [server for server in chosen if server.task_id in backups]
    for server, weight in (*_weighted(active, share), *_weighted(others, share)):
        address = f"{server.address}:{server.port_for(route)}"
        # A server's address and protocol cannot change in HAProxy, so other values need another name.
        name = f"{server.task_id}.{digest(f'{address} {protocol_key}'.encode())[:8]}"
        yield name, Server(address, route.protocol, server.is_canary, weight, server.task_id in backups)


def _backups(servers: Sequence[RouteServer], distant: Collection[str]) -> set[str]:
    """Return the ids of the distant tasks, except for those without which a version would lose its share."""
    versions = {server.is_canary for server in servers}
    near_versions = {server.is_canary for server in servers if server.task_id not in distant}
    far = (server for server in servers if server.task_id in distant)
    return {server.task_id for server in far if len(versions) == 1 or server.is_canary in near_versions}


def _weighted(servers: Sequence[RouteServer], share: int) -> list[tuple[RouteServer, int]]:
    """Return the servers that get requests. Beside other servers, the canaries have `share` percent of all weights."""
    canaries = [server for server in servers if server.is_canary]
    stable = [server for server in servers if not server.is_canary]
    if not stable or (canaries and share == 100):
        return [(server, 1) for server in canaries]
    if not canaries or share == 0:  # sticky clients would still reach a server of weight 0
        return [(server, 1) for server in stable]
    groups = ((canaries, share), (stable, 100 - share))
    factor = min(_MAX_WEIGHT * len(group) // percent for group, percent in groups)
    return [
        (server, (factor * percent + position) // len(group))
        for group, percent in groups
        for position, server in enumerate(group)
    ]


def _host_entries(host: str, routes: Sequence[_Served], settings: RouterSettings) -> dict[str, str]:
    """Return a host's map entries."""
    entries = {f"{host}::": f"{host}:"}
    if all(item.route.tls != AUTO for item in routes):
        entries[f"{host}:no-acme"] = "1"
    has_paths = any(item.route.path != "/" for item in routes)
    is_guarded = has_paths and any(_has_guards(item.route) for item in routes)
    for path, served, guards in _paths(routes):
        route, maintenance = served.route, served.maintenance
        prefix = path.removesuffix("/") + "/"
        normal_path = prefix.lower() if has_paths else ""
        target = _target_of(served, guards, normal_path, settings)
        entries[f"{host}:{prefix}"] = "|".join(target)
        entries.update(headers_of(route.headers).entries)
        if target == _Target(target.backend, target.needs_tls):
            entries[f"{host}:https:"] = target.backend
            if not target.needs_tls:
                entries[f"{host}:http:"] = target.backend
        if is_guarded:
            entries[f"{host}:normal{target.normal_path}"] = target.normal_path
        if route.allow:
            entries.update(_allow_list(route.allow).entries)
        if maintenance:
            entries.update(_allow_list(maintenance.allow).entries)
    return entries


def _target_of(served: _Served, guards: _Guards, normal_path: str, settings: RouterSettings) -> _Target:
    route, maintenance = served.route, served.maintenance
    return _Target(
        backend=served.backend,
        needs_tls=_needs_tls(route, settings),
        allow_list=_allow_list(guards.allow).name if guards.allow else "",
        cookie_path=route.path if route.sticky else "",
        normal_path=normal_path,
        user_list=_user_list(guards.password) if guards.password else "",
        fallback=served.fallback,
        maintenance=_allow_list(maintenance.allow).name if maintenance else "",
        stripped=route.path if route.strip else "",
        fallback_stripped=route.path if served.fallback_strips else "",
        compresses="1" if route.compress else "",
        headers=headers_of(route.headers).prefix,
        page=served.page if maintenance else "",
        hold=served.hold,
        rate=guards.rate,
    )


def _paths(routes: Sequence[_Served]) -> Iterator[tuple[str, _Served, _Guards]]:
    """Yield the prefixes of a host's entries, each with its route and what clients must pass there.

    A route with `strip` reaches all paths of its port. So the guards of `/admin` also apply to `/api/admin`.
    """
    taken = {item.route.path for item in routes}
    for item in routes:
        route, own = item.route, _guards_of(item.route)
        others = _others_on_port(item, routes) if route.strip else []
        if not any(map(_has_guards, others)):
            yield route.path, item, own
            continue
        root = next((_guards_of(other) for other in others if other.path == "/"), _Guards())
        yield route.path, item, own.or_else(root)
        for other in others:
            path = route.path + other.path
            if other.path != "/" and _longest_prefix(path, taken) == route.path:
                yield path, item, _guards_of(other).or_else(own)


def _others_on_port(item: _Served, routes: Sequence[_Served]) -> list[Route]:
    """Return the routes that give the same tasks and port their paths unchanged."""
    same = (other.route for other in routes if other.service_id == item.service_id)
    return [route for route in same if route.port == item.route.port and not route.strip]


def _longest_prefix(path: str, taken: Collection[str]) -> str:
    while path and path not in taken:
        path = path.rpartition("/")[0]
    return path


def _guards_of(route: Route) -> _Guards:
    rate = f"{route.rate}/{digest(route.key.encode())[:16]}" if route.rate else ""
    return _Guards(route.allow, route.password, rate)


def _has_guards(route: Route) -> bool:
    return any(_guards_of(route))


def _user_list(secret: str) -> str:
    return digest(secret.encode(errors="replace"))


def _users(lines: str) -> Mapping[str, str]:
    try:
        return parse_users(lines)
    except InvalidArgument:
        return {}


def _redirect_entries(name: str, route: Route, settings: RouterSettings) -> dict[str, str]:
    headers = headers_of(route.headers).prefix
    target = _Target(needs_tls=_needs_tls(route, settings), redirect_host=route.host, headers=headers)
    entries = {f"{name}::": f"{name}:", f"{name}:/": "|".join(target)}
    return entries if route.tls == AUTO else entries | {f"{name}:no-acme": "1"}


def _same_target(entry: str | None, route: Route) -> bool:
    return entry is None or _Target(*entry.split("|")).redirect_host == route.host


def _needs_tls(route: Route, settings: RouterSettings) -> str:
    return "1" if settings.tls and route.tls != OFF else ""


class _AllowList(NamedTuple):
    name: str
    entries: Mapping[str, str]
    is_complete: bool


@lru_cache(maxsize=MAX_CLUSTER_ROUTES)
def _allow_list(texts: tuple[str, ...]) -> _AllowList:
    """Return the map entries of an allow-list. HAProxy cannot create a list of networks without a reload."""
    networks = networks_of(texts)
    name = digest(" ".join(map(str, networks)).encode())
    entries = {}
    for network in networks:
        length, digits = network.max_prefixlen // 4, -(-network.prefixlen // 4)
        for subnet in network.subnets(new_prefix=4 * digits):
            entries[f"{name}_{length}_{subnet.network_address.packed.hex().upper()[:digits]}"] = "1"
    return _AllowList(name, entries, len(networks) == len(texts))
