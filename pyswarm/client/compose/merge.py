"""Merges the services of several compose files.

Values in a later file replace values in an earlier file. Mappings are merged key by key, and most lists are joined.
"""

from collections.abc import Callable, Mapping
from typing import Any

from pyswarm.client.compose.document import Items, Reset, Table

_REPLACED = frozenset({"command", "entrypoint", "healthcheck.test", "networks.*.aliases", "ulimits.*"})
"""The lists and mappings that a later file replaces as a whole."""


def _port(port: Any) -> object:
    published = port.get("published")
    return (str(published), port["protocol"]) if published else (str(port["target"]), port["protocol"], "")


_IDENTITIES: Mapping[str, Callable[[Any], object]] = {
    "configs": lambda reference: reference.get("source"),
    "devices": lambda device: device.get("target") or device.get("source"),
    "ports": _port,
    "secrets": lambda reference: reference.get("source"),
    "volumes": lambda volume: volume.get("target"),
}
"""For each list: the function that identifies the list's items. An item in a later file replaces the item with the same
identity in an earlier file."""


def merged(earlier: Any, later: Any, path: str = "") -> Any:
    """Return the value of a service's key `path`, merged from two files."""
    if path in _REPLACED or getattr(later, "replaces", False):
        return later
    if isinstance(earlier, Table) and isinstance(later, Table):
        if path == "logging" and later.get("driver", earlier.get("driver")) != earlier.get(
            "driver", later.get("driver")
        ):
            return later  # the options in the earlier file are for another driver
        result = _tables(earlier, later, path)
        if path == "" and isinstance(result.get("volumes"), Items):
            # `docker stack deploy` sorts the volumes by target. Another order would change the service's spec, and so
            # restart the tasks of a stack that was deployed with docker.
            result["volumes"] = _by_target(result["volumes"])
        return result
    if isinstance(earlier, Items) and isinstance(later, Items):
        return _lists(earlier, later, _IDENTITIES.get(path))
    return later


def _by_target(volumes: Items) -> Items:
    result = Items(volumes.place, volumes.replaces)
    pairs = zip(volumes, volumes.places, strict=True)
    for volume, place in sorted(pairs, key=lambda pair: str(pair[0].get("target"))):
        result.put(volume, place)
    return result


def without_resets(value: Any) -> Any:
    """Return the value without the keys and items that have the tag `!reset`."""
    if isinstance(value, Table):
        result = Table(value.place, value.replaces)
        for key, item in value.items():
            if not isinstance(item, Reset):
                result.put(key, without_resets(item), value.places[key])
        return result
    if isinstance(value, Items):
        items = Items(value.place, value.replaces)
        for item, place in zip(value, value.places, strict=True):
            if not isinstance(item, Reset):
                items.put(without_resets(item), place)
        return items
    return value


def _tables(earlier: Table, later: Table, path: str) -> Table:
    result = Table(later.place)
    for key, value in earlier.items():
        result.put(key, value, earlier.places[key])
    for key, value in later.items():
        if isinstance(value, Reset):
            result.pop(key, None)
            continue
        name = "*" if path in ("networks", "ulimits") else key
        if key in earlier:
            value = merged(earlier[key], value, f"{path}.{name}" if path else name)
        result.put(key, value, later.places[key])
    return result


def _lists(earlier: Items, later: Items, identity: Callable[[Any], object] | None) -> Items:
    key = identity or (lambda item: item)
    replaced = [key(item) for item in later]
    result = Items(later.place)
    for item, place in zip(earlier, earlier.places, strict=True):
        if key(item) not in replaced:
            result.put(item, place)
    for item, place in zip(later, later.places, strict=True):
        result.put(item, place)
    return result
