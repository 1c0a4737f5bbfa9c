"""Compresses changes of one kind of object. Consecutive changes are alike, so they shrink to a small fraction."""

import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from core.codec import decode, dump, load, parse
from core.model import StoreObject, Task, TaskSpec
from manager.state.store import Event, EventKind, Kind
from proto import model_pb2 as pb
from proto.store_pb2 import HistoryChanges


@dataclass(frozen=True, slots=True)
class Kept:
    order: tuple[int, int]
    """The index of the Raft log entry, and the change's position in this entry."""
    at: int
    event: Event
    size: int


@dataclass(frozen=True, slots=True)
class Block:
    """Consecutive changes in compressed form. Raft snapshots contain it as a `HistoryBlock`."""

    count: int
    size: int
    last_version: int
    latest_time: int
    data: bytes


def pack(changes: Sequence[Kept]) -> Block:
    """Compress the changes, with each shared object and task spec once."""
    message = HistoryChanges()
    positions = {id(None): 0}

    def add_spec(spec: TaskSpec) -> int:
        if id(spec) not in positions:
            message.specs.append(dump(spec))
            positions[id(spec)] = len(message.specs)
        return positions[id(spec)]

    def add(item: StoreObject | None) -> int:
        if id(item) not in positions:
            message.objects.add(data=dump(item), spec=add_spec(item.spec) if isinstance(item, Task) else 0)
            positions[id(item)] = len(message.objects)
        return positions[id(item)]

    for kept in changes:
        version, position = kept.order
        row = message.rows.add(version=version, position=position, at=kept.at, size=kept.size, action=kept.event.kind)
        row.old = add(kept.event.old)
        row.object = add(kept.event.object)
    return Block(
        count=len(changes),
        size=sum(kept.size for kept in changes),
        last_version=changes[-1].order[0],
        latest_time=max(kept.at for kept in changes),
        data=zlib.compress(message.SerializeToString()),
    )


def unpack(block: Block, kind: Kind) -> list[Kept]:
    message = HistoryChanges.FromString(zlib.decompress(block.data))
    specs = [load(TaskSpec, data) for data in message.specs]
    objects: list[Any] = [None]
    for item in message.objects:
        if kind is Task:
            objects.append(decode(Task, parse(pb.Task, item.data), spec=specs[item.spec - 1]))
        else:
            objects.append(load(kind, item.data))
    changes = []
    for row in message.rows:
        event = Event(EventKind(row.action), objects[row.object], objects[row.old])
        changes.append(Kept((row.version, row.position), row.at, event, row.size))
    return changes
