"""Encodes the whole store as chunks of length-delimited records, and decodes them."""

from collections.abc import Iterable, Iterator
from typing import Any

from core.codec import SpecKey, contents, decode, pack_specs, parse, unpack_specs
from core.errors import InvalidArgument
from core.formats import FORMAT
from core.model import StoreObject, TaskSpec
from manager.state.store.entry import read_task
from manager.state.store.kinds import KINDS
from manager.state.store.tables import Tables
from manager.state.store.transaction import Transaction
from proto import store_pb2

_CHUNK = 256 << 10
_MAX_CHUNK = 1 << 20
_LENGTH = 4


class Frozen:
    """A copy of the store's tables. The objects themselves are shared, because they are immutable."""

    def __init__(self, tables: Tables, history: Iterable[bytes] = ()) -> None:
        self._history = history
        self._specs = tables.specs()
        self._entry_parts = list(tables.entry_parts)
        self._objects: dict[str, list[Any]] = {field: tables.all(kind) for field, kind in KINDS.items()}

    def chunks(self) -> Iterator[bytes]:
        """Yield the encoded objects. Any thread may call this."""
        buffer = bytearray()
        for record in self._records():
            data = record.SerializeToString()
            buffer += len(data).to_bytes(_LENGTH, "big") + data
            if len(buffer) >= _CHUNK:
                # A release can be larger than the largest chunk that Raft takes.
                yield from (bytes(buffer[start : start + _MAX_CHUNK]) for start in range(0, len(buffer), _MAX_CHUNK))
                buffer.clear()
        yield bytes(buffer)

    def transaction(self) -> Transaction:
        """Start a transaction on new tables with the same objects. Any thread may call this."""
        tables = Tables()
        for items in self._objects.values():
            for item in items:
                tables.put(item)
        return Transaction(tables)

    def _records(self) -> Iterator[store_pb2.StoreSnapshotRecord]:
        for cluster in self._objects["cluster"]:
            yield store_pb2.StoreSnapshotRecord(format=cluster.format)
        for spec in pack_specs(self._specs):
            yield store_pb2.StoreSnapshotRecord(spec=spec)
        for field, items in self._objects.items():
            for item in items:
                record: dict[str, Any] = {field: contents(item)}
                yield store_pb2.StoreSnapshotRecord(**record)
        for part in self._entry_parts:
            yield store_pb2.StoreSnapshotRecord(entry_part=part)
        for data in self._history:
            yield store_pb2.StoreSnapshotRecord(history=data)


def thaw(chunks: Iterator[bytes]) -> tuple[Tables, list[bytes]]:
    """Return the tables and the history from `Frozen.chunks`. Raises InvalidArgument for malformed data."""
    tables = Tables()
    history = []
    specs: dict[SpecKey, TaskSpec] = {}
    for data in _split(chunks):
        record: store_pb2.StoreSnapshotRecord = parse(store_pb2.StoreSnapshotRecord, data)
        field = record.WhichOneof("record")
        if field == "spec":
            specs |= unpack_specs([record.spec])
        elif field == "history":
            history.append(record.history)
        elif field == "entry_part":
            tables.entry_parts.append(record.entry_part)
        elif field == "format" and record.format <= FORMAT:
            continue
        elif field in (None, "format"):
            raise InvalidArgument("a newer version of pyswarm wrote this state: install that version again")
        else:
            item: StoreObject = (
                read_task(record.task, specs) if field == "task" else decode(KINDS[field], getattr(record, field))
            )
            tables.put(item)
    return tables, history


def _split(chunks: Iterator[bytes]) -> Iterator[bytes]:
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        position = 0
        while len(buffer) >= position + _LENGTH:
            end = position + _LENGTH + int.from_bytes(buffer[position : position + _LENGTH], "big")
            if len(buffer) < end:
                break
            yield bytes(buffer[position + _LENGTH : end])
            position = end
        del buffer[:position]
    if buffer:
        raise InvalidArgument("the snapshot ends in the middle of a record")
