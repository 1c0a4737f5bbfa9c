"""Transactions that create, change and remove objects of any kind."""

from collections.abc import Callable
from typing import Any

from core.errors import AlreadyExists, InvalidArgument, OutOfSequence
from core.model import StoreObject
from manager.state.store import STORED, Transaction, View, lookup
from manager.state.store.kinds import kind_of


def create(
    tx: Transaction, kind: type[Any], new_id: str, spec: Any, check: Callable[[View, Any], None] | None = None
) -> None:
    """Create an object, unless the request is repeated. `check` raises an error if `spec` does not fit the cluster.

    Raise AlreadyExists for a name that is in use.
    """
    item = kind(new_id, spec=spec)
    name = STORED[kind].shown_name(item)
    if is_repeated(tx, kind, new_id, name):
        return
    if check is not None:
        check(tx, spec)
    if tx.named(kind, name) is not None:
        raise AlreadyExists(f"{STORED[kind].noun} {name} already exists")
    tx.create(item)


def update(tx: Transaction, item: Any, check: Callable[[View, Any], None]) -> None:
    """Replace the spec of the object with the id and the version of `item`. Its name cannot change."""
    stored, old = STORED[type(item)], lookup(tx, type(item), item.id)
    if old.meta.version != item.meta.version:
        raise OutOfSequence
    if stored.shown_name(old) != stored.shown_name(item):
        raise InvalidArgument(f"a {stored.noun} cannot be renamed: create another one")
    check(tx, item.spec)
    tx.change(old, spec=item.spec)


def is_repeated[T: StoreObject](view: View, kind: type[T], new_id: str, name: str) -> bool:
    """Return whether an earlier request has created `new_id`, which is derived from the request's id.

    Raise InvalidArgument if that request had another name.
    """
    stored, existing = STORED[kind], view.get(kind, new_id)
    if existing is not None and (used := stored.shown_name(existing)) != name:
        raise InvalidArgument(f"this request id was already used to create {stored.noun} {used}: use a new id")
    return existing is not None


def remove[T: StoreObject](
    tx: Transaction, kind: type[T], ref: str, check: Callable[[View, T], None] | None = None
) -> None:
    """Delete an object. `check` raises an error if the object is in use."""
    item = lookup(tx, kind, ref)
    if check is not None:
        check(tx, item)
    tx.delete(kind_of(item), item.id)
