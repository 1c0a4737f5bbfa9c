"""Spreads an entry that is too large for the log over several entries, and joins it again.

Nothing changes before the last part. If the leader is lost before that, the next entry discards the other parts.
"""

from collections.abc import Sequence

from core.codec import parse
from core.model import Config, Network, Release, Secret, Service, StoreObject
from core.settings.labels import STACK
from manager.state.store.transaction import Change
from proto import store_pb2

_PART_SIZE = 512 << 10
"""In bytes."""
_PART_TAG = bytes([store_pb2.StoreEntry.PART_FIELD_NUMBER << 3 | 2])
"""The first byte of an entry with a part. The leader does not parse its other entries."""


def parts_of(entry: bytes, changes: Sequence[Change], entry_id: bytes, limit: int) -> list[bytes]:
    """Return the entries that carry `entry`, which has these `changes`; none unless it must and may be split.

    Only a stack's changes may exceed `limit` bytes. Apart from a release, each object must still fit into one entry.
    """
    if len(entry) <= limit or not any(_is_of_stack(change.object) for change in changes):
        return []
    message: store_pb2.StoreEntry = parse(store_pb2.StoreEntry, entry)
    if any(change.ByteSize() > limit and not change.HasField("release") for change in message.changes):
        return []
    pieces = [entry[start : start + _PART_SIZE] for start in range(0, len(entry), _PART_SIZE)]
    parts = (store_pb2.EntryPart(entry_id=entry_id, count=len(pieces), data=piece) for piece in pieces)
    return [store_pb2.StoreEntry(part=part).SerializeToString() for part in parts]


def completed_entry(command: bytes, waiting: list[store_pb2.EntryPart]) -> bytes:
    """Return the entry to apply for `command`, which is empty while parts are missing. Update the `waiting` parts."""
    if not command.startswith(_PART_TAG):
        waiting.clear()
        return command
    part: store_pb2.EntryPart = parse(store_pb2.StoreEntry, command).part
    if waiting and waiting[0].entry_id != part.entry_id:
        waiting.clear()
    waiting.append(part)
    if len(waiting) < part.count:
        return b""
    entry = b"".join(item.data for item in waiting)
    waiting.clear()
    return entry


def _is_of_stack(item: StoreObject) -> bool:
    if isinstance(item, Service):
        return STACK in item.spec.labels
    return isinstance(item, Release | Secret | Config | Network)
