"""Refuses or removes values that some managers do not support yet, before they are written to the log."""

from collections.abc import Iterable, Sequence
from typing import Any

from google.protobuf.descriptor import FieldDescriptor

from core.codec import contents, decode
from core.errors import PyswarmError
from core.levels import FIRST, LEVEL
from core.model import StoreObject, Task
from core.newer_values import NewerValue, can_be_newer, newer_than
from manager.state.store.events import Event, EventKind
from manager.state.store.kinds import FIELDS, KINDS, Kind
from manager.state.store.transaction import Change
from manager.state.store.view import View
from proto import level_pb2, store_pb2


class TooNew(PyswarmError):
    """A user's change needs a higher feature level than the cluster has."""

    def __init__(self, what: str, since: int) -> None:
        super().__init__(f"{what} needs feature level {since}")
        self.what = what
        self.since = since


def level_of(view: View) -> int:
    """Return the cluster's feature level (core.levels). Before the cluster exists, return the level of this version."""
    return LEVEL if view.cluster is None else max(FIRST, view.cluster.level)


def level_for(kind: Kind) -> int:
    """Return the first feature level that has this kind of object."""
    since: int = _field(kind).GetOptions().Extensions[level_pb2.since]
    return max(FIRST, since)


def check_level(events: Iterable[Event], level: int) -> None:
    """Raise TooNew if a user has set a value that needs a higher level."""
    if level >= LEVEL:
        return
    for event in events:
        if event.kind is not EventKind.DELETE:
            for newer in newer_than(level, _pack(event.object)):
                if _is_refused(newer):
                    raise TooNew(newer.path, newer.since)


def at_level(changes: Sequence[Change], level: int) -> Sequence[Change]:
    """Return `changes` without values that need a higher level.

    The removed values were computed by managers, which will set them again later. Values from users are not removed,
    because `check_level` has already refused them.
    """
    if level >= LEVEL:
        return changes
    return [Change(change.kind, _without_newer(change.object, level)) for change in changes]


def _without_newer(item: StoreObject, level: int) -> StoreObject:
    packed = _pack(item)
    found = [newer for newer in newer_than(level, packed) if not _is_refused(newer)]
    if not found:
        return item
    for newer in found:
        newer.owner.ClearField(newer.field.name)
    if isinstance(item, Task):
        return decode(Task, packed.task, spec=item.spec)
    field = FIELDS[type(item)]
    return decode(KINDS[field], getattr(packed, field))


def _pack(item: StoreObject) -> store_pb2.Change:
    """Encode the object as in a log entry. Return an empty message if objects of its type never need a higher level."""
    field = _field(type(item))
    if not can_be_newer(field):
        return store_pb2.Change()
    packed: dict[str, Any] = {field.name: contents(item)}
    return store_pb2.Change(**packed)


def _field(kind: Kind) -> FieldDescriptor:
    return store_pb2.Change.DESCRIPTOR.fields_by_name[FIELDS[kind]]


def _is_refused(newer: NewerValue) -> bool:
    """Return whether the value must be refused. `at_level` removes the other values.

    Values from users, new kinds of objects and new enumeration numbers are refused.
    """
    return newer.is_requested or newer.is_number or "." not in newer.path
