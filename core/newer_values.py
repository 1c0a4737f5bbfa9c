"""Finds values that a manager cannot store if its feature level is too low (see proto/level.proto)."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from core.levels import FIRST, LEVEL
from proto import level_pb2, model_pb2


class NewerValue(NamedTuple):
    """A value that only managers of the feature level `since` or higher can store."""

    path: str
    """The names of the fields that lead to the value, joined by dots."""
    since: int
    owner: Any
    field: FieldDescriptor
    is_requested: bool
    """Whether a user set the value. Such a value is inside a message whose name ends in `Spec`."""
    is_number: bool
    """Whether `since` applies to an enumeration value, not to the field."""


def newer_than(level: int, message: Message) -> list[NewerValue]:
    """Return the values in `message` that need a higher level than `level`. Empty inner messages are ignored."""
    return list(_search(level, message, "", requested=False)) if level < LEVEL else []


@cache
def can_be_newer(field: FieldDescriptor) -> bool:
    """Return whether the field, or a field inside it, can need a higher level than 1."""
    return _is_marked(field) or _can_hold_newer(field)


def level_needed(value: object) -> int:
    """Return the lowest feature level that can store `value`, a dataclass of core.model."""
    needed = FIRST
    kind: Any = type(value)
    for name, since, numbers in _marked_fields(kind):
        item = getattr(value, name)
        if not item:
            continue
        if numbers:
            needed = max(needed, numbers.get(int(item), FIRST))
        elif since > FIRST:
            needed = max(needed, since)
        else:
            needed = max(needed, *map(level_needed, item if isinstance(item, tuple) else (item,)))
    return needed


@cache
def _marked_fields(kind: Any) -> list[tuple[str, int, dict[int, int]]]:
    """Return (name, `_since`, `_numbers`) for each field that can need a higher level than 1."""
    fields = getattr(model_pb2, kind.__name__).DESCRIPTOR.fields
    return [(field.name, _since(field), _numbers(field)) for field in fields if can_be_newer(field)]


def _search(level: int, message: Message, path: str, requested: bool) -> Iterator[NewerValue]:
    requested = requested or message.DESCRIPTOR.name.endswith("Spec")
    for field, value in message.ListFields():
        where = f"{path}.{field.name}" if path else field.name
        since = _since(field)
        if since > level:
            if not _is_empty(value):
                yield NewerValue(where, since, message, field, requested, is_number=False)
            continue
        for number in _items(value) if _numbers(field) else ():
            if (needed := _numbers(field).get(number, 0)) > level:
                yield NewerValue(where, needed, message, field, requested, is_number=True)
        if _can_hold_newer(field):
            for item in _items(value):
                yield from _search(level, item, where, requested)


def _items(value: Any) -> Iterable[Any]:
    """Return the items of a field. `value` is a single item, a list or a map."""
    if isinstance(value, int | Message):
        return (value,)
    return value.values() if isinstance(value, Mapping) else value


def _is_empty(value: Any) -> bool:
    return isinstance(value, Message) and not value.ByteSize()


@cache
def _since(field: FieldDescriptor) -> int:
    since: int = field.GetOptions().Extensions[level_pb2.since]
    return since


@cache
def _numbers(field: FieldDescriptor) -> dict[int, int]:
    """Return {number: level} for enumeration values that are newer than the field."""
    return {item.number: item.since for item in field.GetOptions().Extensions[level_pb2.newer]}


def _is_marked(field: FieldDescriptor) -> bool:
    return bool(_since(field) or _numbers(field))


@cache
def _can_hold_newer(field: FieldDescriptor) -> bool:
    if field.message_type is None:
        return False
    return any(_is_marked(inner) for each in _reachable(field.message_type) for inner in each.fields)


def _reachable(descriptor: Descriptor) -> list[Descriptor]:
    found = {descriptor.full_name: descriptor}
    waiting = [descriptor]
    while waiting:
        for field in waiting.pop().fields:
            inner = field.message_type
            if inner is not None and inner.full_name not in found:
                found[inner.full_name] = inner
                waiting.append(inner)
    return list(found.values())
