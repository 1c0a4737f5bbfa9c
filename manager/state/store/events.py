"""Changes of the store, as watchers receive them."""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from core.model import StoreObject


class EventKind(IntEnum):
    CREATE = 0
    UPDATE = 1
    DELETE = 2


class Event(NamedTuple):
    """The change of one object from `old` to `object`. For DELETE, `object` is the deleted object.

    For a deleted service, the field `changed_by` of `object` names the user who has removed the service.
    """

    kind: EventKind
    object: StoreObject
    old: StoreObject | None = None


@dataclass(frozen=True, slots=True)
class Commit:
    """An applied log entry. If `restored` is true, a snapshot has replaced the whole state, and `events` is empty."""

    index: int
    events: tuple[Event, ...] = ()
    restored: bool = False
    at: int = 0
    """The time at which the leader proposed the entry (ns, from the leader's clock); 0 for a snapshot."""
    size: int = field(default=0, compare=False)
    """The size of the entry in bytes; 0 if it is unknown."""
    step: int = 0
    """How far (ns) the entry has stepped the cluster's time. The objects' times have then moved without events."""
    history: tuple[bytes, ...] = field(default=(), repr=False)
    """The records of a restored snapshot that contain the changes before it."""
