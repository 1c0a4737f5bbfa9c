"""Compresses changes of one kind of object. Consecutive changes are alike, so they shrink to a small fraction."""

import marshal
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from core.codec import decode, dump, load, parse
from core.model import Task, TaskSpec
from manager.state.store import Event, EventKind, Kind
from proto import model_pb2 as pb


@dataclass(frozen=True, slots=True)
class Kept:
    order: tuple[int, int]
    """The index of the Raft log entry, and the change's position in this entry."""
    at: int
    event: Event
    size: int


class Block:
    """Consecutive changes in compressed form. The data never leaves this process."""

    def __init__(self, changes: Sequence[Kept]) -> None:
        self.count = len(changes)
        self.size = sum(kept.size for kept in changes)
        self.last_version = changes[-1].order[0]
        self.latest_time = max(kept.at for kept in changes)
        self._kind: Kind = type(changes[0].event.object)
        self._data = zlib.compress(_serialized(changes))

    def changes(self) -> list[Kept]:
        rows, dumped_objects, dumped_specs = marshal.loads(zlib.decompress(self._data))  # noqa: S302
        specs = {key: load(TaskSpec, data) for key, data in dumped_specs.items()}
        objects: dict[int, Any] = {}
        for key, (data, spec_key) in dumped_objects.items():
            if self._kind is Task:
                objects[key] = decode(Task, parse(pb.Task, data), spec=specs[spec_key])
            else:
                objects[key] = load(self._kind, data)
        return [
            Kept(order, at, Event(EventKind(action), objects[new], objects.get(old)), size)
            for order, at, size, action, new, old in rows
        ]


def _serialized(changes: Sequence[Kept]) -> bytes:
    """Return the changes as bytes, with each shared object and task spec once. Their keys are Python's ids."""
    rows = []
    objects: dict[int, tuple[bytes, int]] = {}
    specs: dict[int, bytes] = {}
    for kept in changes:
        action, new, old = kept.event
        rows.append((kept.order, kept.at, kept.size, action.value, id(new), id(old)))
        for item in (old, new):
            if item is None or id(item) in objects:
                continue
            spec = item.spec if isinstance(item, Task) else None
            objects[id(item)] = (dump(item), id(spec))
            if spec is not None and id(spec) not in specs:
                specs[id(spec)] = dump(spec)
    return marshal.dumps((rows, objects, specs))
