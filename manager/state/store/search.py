"""Search for objects by a user's reference."""

from collections.abc import Iterable
from typing import Any

from core.errors import InvalidArgument, NotFound
from core.model import Node, StoreObject, Task
from core.words import shortened
from manager.state.store.kinds import STORED
from manager.state.store.view import View

_LONGEST_LIST = 300
"""In bytes."""


def lookup[T: StoreObject](view: View, kind: type[T], ref: str) -> T:
    """Return the object with this id, name or unambiguous prefix of an id, in this order.

    Raise NotFound for an unknown reference, and InvalidArgument for an ambiguous one.
    """
    stored = STORED[kind]
    found = view.get(kind, ref)
    if found is None or stored.is_removed(found):
        found = _single(kind, _with_name(view, kind, ref), ref)
    if found is not None:
        return found
    candidates = view.with_id_prefix(kind, ref) if stored.finds_prefixes else ()
    return by_prefix(kind, (item for item in candidates if not stored.is_removed(item)), ref)


def by_prefix[T: StoreObject](kind: type[T], candidates: Iterable[T], ref: str) -> T:
    """Return the only one of `candidates`, whose ids begin with `ref`. Raise the errors of `lookup`."""
    found = _single(kind, candidates, ref) if ref else None
    if found is None:
        raise NotFound(f"{STORED[kind].noun} {ref} not found")
    return found


def _with_name(view: View, kind: type[Any], name: str) -> list[Any]:
    """Return the objects with this name. A node's name is its hostname, and a task's name is `service.slot.id`."""
    if kind is Node:
        return [node for node in view.nodes() if node.description and node.description.hostname == name]
    if kind is Task:
        task = view.task(name.rpartition(".")[2])
        return [task] if task is not None and task.name == name else []
    named = view.named(kind, name) if STORED[kind].name else None
    return [named] if named is not None else []


def _single[T: StoreObject](kind: type[T], candidates: Iterable[T], ref: str) -> T | None:
    found = list(candidates)
    if len(found) > 1:
        # A machine that has joined again has two entries with one name, which differ by their state.
        nodes = sorted(f"{item.id} ({item.status.state.name.lower()})" for item in found if isinstance(item, Node))
        advice = f": give one of the ids {shortened(', '.join(nodes), _LONGEST_LIST)}" if nodes else ""
        raise InvalidArgument(f"{STORED[kind].noun} {ref} is ambiguous ({len(found)} matches found){advice}")
    return found[0] if found else None
