"""Encodes the changes of a transaction as a log entry, and decodes it."""

from collections.abc import Callable, Mapping, Sequence
from sys import intern
from typing import Any

from core.codec import SpecKey, contents, decode, pack_specs, parse, unpack_specs, unpack_task
from core.model import Config, Release, Secret, Service, StoreObject, Task, TaskSpec
from core.model.secrets_and_configs import with_data
from manager.state.store.events import EventKind
from manager.state.store.fast_replace import changed
from manager.state.store.kinds import FIELDS, KINDS
from manager.state.store.transaction import Change
from proto import model_pb2, store_pb2

FindSpec = Callable[[SpecKey], TaskSpec | None]
_LATEST_TIME = 2**63 - 1


def encode_entry(changes: Sequence[Change], proposed_at: int, known: FindSpec) -> bytes:
    """Encode `changes`. The entry leaves out the task specs that `known` finds in the store."""
    specs: dict[SpecKey, TaskSpec] = {}
    packed: list[Any] = []
    for change in changes:
        item = change.object
        field = FIELDS[type(item)]
        if change.kind is EventKind.DELETE:
            fields: dict[str, Any] = {"id": item.id}
            if isinstance(item, Service):
                fields["changed_by"] = item.changed_by
        else:
            # Each manager derives `meta` from the entry.
            fields = contents(item, leave_out="meta")
            if change.kind is EventKind.UPDATE and isinstance(item, Secret | Config):
                # The data never changes; see `with_omitted_data`.
                fields["spec"].pop("data", None)
            if change.kind is EventKind.UPDATE and isinstance(item, Release):
                fields.pop("specs", None)
            if isinstance(item, Task):
                key = (item.service_id, item.spec_version)
                if key not in specs and known(key) is None:
                    specs[key] = item.spec
        packed.append({"kind": int(change.kind), field: fields})
    entry = store_pb2.StoreEntry(proposed_at=proposed_at, specs=pack_specs(specs), changes=packed)
    return entry.SerializeToString()


def split_changes(changes: Sequence[Change], size: int, known: FindSpec) -> list[Sequence[Change]]:
    """Divide `changes`, in their order, into parts whose entries have at most `size` bytes, or only one change."""
    if not changes:
        return []
    if len(changes) == 1 or len(encode_entry(changes, _LATEST_TIME, known)) <= size:
        return [changes]
    half = len(changes) // 2
    return [*split_changes(changes[:half], size, known), *split_changes(changes[half:], size, known)]


def decode_entry(data: bytes, known: FindSpec) -> tuple[list[Change], int]:
    """Return the changes and the time of their proposal. `known` must find the same specs as in `encode_entry`.

    Raises InvalidArgument for malformed data.
    """
    entry: store_pb2.StoreEntry = parse(store_pb2.StoreEntry, data)
    specs = _Specs(unpack_specs(entry.specs), known)
    return [_decode_change(change, specs) for change in entry.changes], entry.proposed_at


def with_omitted_data(item: StoreObject, before: StoreObject | None) -> StoreObject:
    """Return `item`. An updated secret, config or release gets its data from `before`, because the entry has none."""
    if isinstance(item, Secret | Config) and isinstance(before, Secret | Config):
        return with_data(item, before.spec.data)
    if isinstance(item, Release) and isinstance(before, Release):
        return changed(item, specs=before.specs if item.has_specs else b"")
    return item


def read_task(message: model_pb2.Task, specs: Mapping[SpecKey, TaskSpec]) -> Task:
    """Decode a task. Tasks share their specs and common strings, to save memory."""
    task = unpack_task(message, specs)
    return changed(
        task,
        service_id=intern(task.service_id),
        service_name=intern(task.service_name),
        node_id=intern(task.node_id),
    )


def _decode_change(change: store_pb2.Change, specs: _Specs) -> Change:
    kind = EventKind(change.kind)
    field = change.WhichOneof("object")
    if field == "task":
        if kind is EventKind.DELETE:
            return Change(kind, Task(id=change.task.id))
        return Change(kind, read_task(change.task, specs))
    assert field is not None
    return Change(kind, decode(KINDS[field], getattr(change, field)))


class _Specs(dict[SpecKey, TaskSpec]):
    """Finds specs in the entry, then in the store."""

    def __init__(self, own: Mapping[SpecKey, TaskSpec], known: FindSpec) -> None:
        super().__init__(own)
        self._known = known

    def get(self, key: SpecKey, default: Any = None) -> Any:
        return self[key] if key in self else self._known(key) or default
