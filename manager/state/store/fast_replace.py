"""A faster `dataclasses.replace` for store objects, because every write copies an object."""

from collections.abc import Mapping
from dataclasses import fields
from functools import cache
from typing import Any

from core.model import StoreObject


def changed[T: StoreObject](item: T, **values: object) -> T:
    """Return a copy of `item` with the given fields changed."""
    kind: Any = type(item)
    copies, setters = _slots(kind)
    made: T = object.__new__(kind)
    for read, write in copies:
        write(made, read(item))
    for name, value in values.items():
        setters[name](made, value)
    return made


@cache
def _slots(kind: Any) -> tuple[list[tuple[Any, Any]], Mapping[str, Any]]:
    """Return the getter and setter of each slot, and the setters by field name."""
    slots = {field.name: getattr(kind, field.name) for field in fields(kind)}
    return [(slot.__get__, slot.__set__) for slot in slots.values()], {n: s.__set__ for n, s in slots.items()}
