"""Merges the services and definitions of several compose files.

Values in a later file replace values in an earlier file. Mappings are merged key by key, and most lists are joined.
"""

import json
import posixpath
from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Any

from pyswarm.client.compose import routes
from pyswarm.client.compose.document import Items, KeyPath, Place, Table
from pyswarm.client.compose.readings import Difference, Readings
from pyswarm.client.inputs.families import FAMILIES

_Identity = Callable[[Any], Hashable]

_COMMANDS = ("command", "entrypoint")
_REPLACED = frozenset(
    {*_COMMANDS, "healthcheck.test", "ulimits.*", "build.ulimits.*", "environment.*", "build.args.*"}
    | {f"{family.key}.{key}" for family in FAMILIES for key, row in family.settings.items() if row.is_list}
)
"""The values that a later file replaces as a whole, even by an empty value."""
_NAMED = ("networks", "ulimits", "build.ulimits", "environment", "build.args")
_ORDERED = ("dns", "dns_search", "env_file", "label_file", "post_start", "pre_start", "pre_stop")
"""In these lists, a repeated item keeps its first position, because the order has a meaning."""
_ALL_ADDRESSES = "0.0.0.0"  # noqa: S104
_DATA = ("file", "environment", "content")
_EMPTY_COMMAND = Difference("keeps the earlier file's value", "removes it")
_SAME_SOURCE = Difference("replaces an earlier file's item with the same source", "keeps both if their targets differ")
_DIFFERENCES = {
    **dict.fromkeys(_COMMANDS, _EMPTY_COMMAND),
    "configs": _SAME_SOURCE,
    "env_file": Difference("reads a repeated file again", "reads it only at its first position"),
    "networks": Difference("replaces the earlier file's aliases", "adds to them"),
    "ports": Difference("replaces an earlier file's port with the same number", "keeps both if their addresses differ"),
    "secrets": _SAME_SOURCE,
}
_DEFINITIONS = Difference("replaces the earlier file's definition", "merges the two")


def _whole(item: Any) -> str:
    return json.dumps(item, sort_keys=True)


def _published(port: Table) -> Hashable:
    published = port.get("published")
    return (str(published), port["protocol"]) if published else (str(port["target"]), port["protocol"], "")


def _address(port: Table) -> str:
    return "" if port.get("host_ip") == _ALL_ADDRESSES else str(port.get("host_ip", ""))


def _file_in(folder: str) -> _Identity:
    return lambda reference: posixpath.join(folder, reference.get("target") or reference.get("source", ""))


_IDENTITIES: Mapping[str, _Identity] = {
    "configs": _file_in("/"),
    "devices": lambda device: device.get("target") or device.get("source"),
    "env_file": lambda file: file["path"],
    "ports": lambda port: (_published(port), str(port["target"]), _address(port)),
    "secrets": _file_in("/run/secrets"),
    "tmpfs": lambda text: text.partition(":")[0],
    "volumes": lambda volume: posixpath.normpath(volume.get("target", "")),
}
"""For lists of a service: the function that identifies an item. Of items with the same identity, the last counts."""


def merged_files(earlier: Table, later: Table, readings: Readings | None = None) -> Table:
    """Return the contents of two files as one. Without `readings`, the rules are Compose's."""
    result = earlier.without()
    for section, content in later.items():
        if not isinstance(content, Table) or not isinstance(earlier.get(section), Table):
            result.put(section, content, later.places[section])
        elif section.startswith("x-"):
            result[section] = merged(earlier[section], content, section)
        else:
            result[section] = known = earlier[section].without()
            merge = _service if section == "services" else _definition
            for name, item in content.items():
                place = content.places[name]
                if name in known:
                    item = merge(known[name], item, place, f"{section}.{name}", readings)
                known.put(name, item, place)
    return result


def _service(earlier: Table, later: Table, place: Place, path: str, readings: Readings | None) -> Table:
    result: Table = merged(earlier, later)
    for key, difference in _DIFFERENCES.items():
        if readings and key in earlier and key in later:
            docker = merged(earlier[key], later[key], key, like_docker=True)
            if _is_same(docker, result[key], key):
                result[key] = docker
            else:
                result[key] = readings.choose(docker, result[key], later.places[key], f"{path}.{key}", difference)
    return result


def _is_same(one: Any, other: Any, key: str) -> bool:
    if key in ("configs", "ports", "secrets"):
        return set(map(_whole, one)) == set(map(_whole, other))
    return bool(one == other)


def _definition(earlier: Table, later: Table, place: Place, path: str, readings: Readings | None) -> Table:
    if later.get("external") not in (None, False, "false"):
        earlier = earlier.without(*(earlier.keys() - {"name"}))
    elif later.keys() & set(_DATA):
        earlier = earlier.without(*_DATA)
    result: Table = merged(earlier, later, "definition")
    return readings.choose(later, result, place, path, _DEFINITIONS) if readings else result


def merged(earlier: Any, later: Any, path: str = "", like_docker: bool = False) -> Any:
    """Return the value of a service's key `path`, merged from two files."""
    if like_docker and path in _COMMANDS and later is None:
        return earlier
    if path in _REPLACED or (like_docker and path == "networks.*.aliases"):
        return later
    if isinstance(earlier, Table) and isinstance(later, Table):
        if path == "logging" and len({table["driver"] for table in (earlier, later) if "driver" in table}) > 1:
            return later  # the options in the earlier file are for another driver
        return _tables(earlier, later, path, like_docker)
    if isinstance(earlier, Items) and isinstance(later, Items):
        return _lists(earlier, later, path, like_docker)
    return earlier if later is None else later


def without_repeats(service: Table) -> Table:
    """Return the service with only one item for each identity in its lists."""
    result = service.without()
    for key, identity in _IDENTITIES.items():
        if key in service:
            result[key] = _unique(service[key].place, _placed(service[key]), identity, key in _ORDERED)
    return result


def cleared(table: Table, paths: Iterable[KeyPath]) -> Table:
    """Return a copy without the values at `paths`."""
    result = table.without()
    inner: dict[str, list[KeyPath]] = {}
    for path in paths:
        inner.setdefault(path[0], []).append(path[1:])
    for key, rests in inner.items():
        if () in rests:
            result.pop(key, None)
        elif isinstance(value := table.get(key), Table):
            result[key] = cleared(value, rests)
        elif key == "extra_hosts" and isinstance(value, Items):
            kept = [(host, at) for host, at in _placed(value) if (str(host).partition(":")[0],) not in rests]
            result[key] = _items(value.place, kept)
    return result


def _tables(earlier: Table, later: Table, path: str, like_docker: bool) -> Table:
    result = earlier.without()
    result.place = later.place
    for key, value in later.items():
        if key in earlier:
            name = "*" if path in _NAMED else key
            value = merged(earlier[key], value, f"{path}.{name}" if path else name, like_docker)
        result.put(key, value, later.places[key])
    if not path and "volumes" in result:
        # `docker stack deploy` sorts the volumes by target. Another order would change the service's spec, and so
        # restart the tasks of a stack that was deployed with docker.
        volumes = sorted(_placed(result["volumes"]), key=lambda pair: str(pair[0].get("target")))
        result["volumes"] = _items(result["volumes"].place, volumes)
    return result


def _lists(earlier: Items, later: Items, path: str, like_docker: bool) -> Items:
    kept = _placed(earlier)
    if path == "definition.ipam.config":
        pools = {pool.get("subnet"): pool for pool in earlier}
        return _items(
            later.place, [(merged(pools.get(pool.get("subnet")), pool, path), at) for pool, at in _placed(later)]
        )
    if path == "ports":
        kept = _free_ports(kept, later, like_docker)
    elif path == routes.KEY:
        replaced = set(map(routes.identity_of, later))
        kept = [(item, at) for item, at in kept if routes.identity_of(item) not in replaced]
    elif like_docker and path in ("configs", "secrets"):
        sources = {reference.get("source") for reference in later}
        kept = [(reference, at) for reference, at in kept if reference.get("source") not in sources]
    in_place = path in _ORDERED and not like_docker
    return _unique(later.place, kept + _placed(later), _IDENTITIES.get(path, _whole), in_place)


def _free_ports(ports: list[tuple[Any, Place]], later: Items, like_docker: bool) -> list[tuple[Any, Place]]:
    """Return the ports that `later` does not replace. Compose also keeps those that conflict, and fails to start."""
    taken: dict[Hashable, set[str]] = {}
    for port in later:
        taken.setdefault(_published(port), set()).add("" if like_docker else _address(port))
    return [
        (port, place)
        for port, place in ports
        if not (addresses := taken.get(_published(port)))
        or not ((port.get("published") or like_docker) and (not _address(port) or addresses & {"", _address(port)}))
    ]


def _unique(place: Place, pairs: Iterable[tuple[Any, Place]], identity: _Identity, in_place: bool) -> Items:
    found: dict[Hashable, tuple[Any, Place]] = {}
    for pair in pairs:
        key = identity(pair[0])
        if not in_place:
            found.pop(key, None)
        found[key] = pair
    return _items(place, found.values())


def _placed(items: Items) -> list[tuple[Any, Place]]:
    return list(zip(items, items.places, strict=True))


def _items(place: Place, pairs: Iterable[tuple[Any, Place]]) -> Items:
    result = Items(place)
    for item, at in pairs:
        result.put(item, at)
    return result
