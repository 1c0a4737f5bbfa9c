"""Replaces the keys `volumes_from` and `use_api_socket` by the mounts that they stand for.

A sidecar needs no mounts for the volumes of its main service, because its node shares them.
"""

from collections.abc import Iterator
from dataclasses import replace

from pyswarm.client.compose.document import Items, Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import undefined
from pyswarm.client.compose.section import Section

_SOCKET = "/var/run/docker.sock"


def with_implied_mounts(stack: Stack) -> Stack:
    """Return the stack with these mounts in the services' `volumes`. Raises StackError."""
    services = dict(stack.services)
    for key, table in stack.services.items():
        if table.get("volumes_from") or Section(table, f"services.{key}").flag("use_api_socket"):
            by_target = {mount.get("target"): mount for mount in _mounts(stack, (key,))}
            services[key] = _changed(table, "volumes", Items(table.place, by_target.values()))
    return replace(stack, services=services)


def is_main_of(stack: Stack, key: str, other: str) -> bool:
    """Return whether the service `key` is a sidecar of the service `other`."""
    return key in stack.sidecars and stack.sidecars[key].main == other


def _mounts(stack: Stack, chain: tuple[str, ...]) -> Iterator[Table]:
    """Yield the mounts of the last service in `chain`. A later mount replaces an earlier one with the same target."""
    service = Section(stack.services[chain[-1]], f"services.{chain[-1]}")
    for text in service.texts("volumes_from"):
        other, _, mode = text.partition(":")
        if other not in stack.services:
            service.fail("volumes_from", undefined(other, "services", stack.services))
        if other in chain:
            service.fail("volumes_from", f"{other} takes its volumes from itself: remove one of the references")
        if mode not in ("", "ro", "rw"):
            service.fail("volumes_from", f"invalid mode {mode!r}: write ro or rw")
        if len(chain) == 1 and is_main_of(stack, chain[0], other):
            continue
        for mount in _mounts(stack, (*chain, other)):
            if mount.get("source"):
                yield _changed(mount, "read_only", True) if mode == "ro" else mount
    if service.flag("use_api_socket"):
        yield Table(service.table.place_of("use_api_socket"), type="bind", source=_SOCKET, target=_SOCKET)
    yield from service.table.get("volumes") or ()


def _changed(table: Table, key: str, value: object) -> Table:
    copy = table.without(key)
    copy.put(key, value, table.place_of(key))
    return copy
