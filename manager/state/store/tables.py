"""The objects and their indexes. Mutable and owned by one Store."""

from collections.abc import Mapping
from typing import Any, cast

from core.codec import SpecKey
from core.model import AttachedContainer, Cluster, Config, Network, Node, Secret, Service, StoreObject, Task, TaskSpec
from manager.state.store.kinds import KINDS, STORED, Kind
from proto import store_pb2

Slot = int | str
"""The slot number of a replicated service's task, or the node id of a global service's task."""


def slot_of(task: Task) -> Slot:
    return task.slot or task.node_id


def name_of(item: StoreObject) -> str:
    """Return the unique name of the object, or an empty string if it has none.

    Only the newest version of a secret or config has the name. A removed network has none.
    """
    name = STORED[type(item)].name
    return name(item) if name is not None else ""


def _name_key(kind: Kind, name: str) -> str:
    return name.lower() if STORED[kind].ignores_case else name


class Tables:
    """All objects of a store, with indexes. `put` and `remove` update the indexes, but do not check the objects."""

    def __init__(self) -> None:
        self._by_kind: dict[Kind, dict[str, Any]] = {kind: {} for kind in KINDS.values()}
        self.clusters: dict[str, Cluster] = self._by_kind[Cluster]
        self.nodes: dict[str, Node] = self._by_kind[Node]
        self.services: dict[str, Service] = self._by_kind[Service]
        self.tasks: dict[str, Task] = self._by_kind[Task]
        self.networks: dict[str, Network] = self._by_kind[Network]
        self.secrets: dict[str, Secret] = self._by_kind[Secret]
        self.configs: dict[str, Config] = self._by_kind[Config]
        self.attached_containers: dict[str, AttachedContainer] = self._by_kind[AttachedContainer]
        self._names: dict[Kind, dict[str, str]] = {kind: {} for kind, stored in STORED.items() if stored.name}
        """Object ids by name."""
        self._indexes: dict[tuple[Kind, str], dict[str, dict[str, None]]] = {
            (kind, index): {} for kind, stored in STORED.items() for index in stored.indexes
        }
        """For each kind and index, the ids of the objects with each key."""
        self.tasks_by_node: dict[str, dict[str, Task]] = {}
        self.tasks_by_slot: dict[str, dict[Slot, tuple[Task, ...]]] = {}
        """The tasks by service id and slot. Tuples need less memory than dicts."""
        self._specs: dict[SpecKey, tuple[TaskSpec, int]] = {}
        """The specs of tasks, each with the number of tasks that use it."""
        self.entry_parts: list[store_pb2.EntryPart] = []
        """The parts of an entry whose last part has not been applied yet."""

    def get(self, kind: type[Any], object_id: str) -> StoreObject | None:
        found: StoreObject | None = self._by_kind[kind].get(object_id)
        return found

    def all(self, kind: type[Any]) -> list[Any]:
        return list(self._by_kind[kind].values())

    def with_id_prefix(self, kind: type[Any], prefix: str) -> list[Any]:
        return [item for object_id, item in self._by_kind[kind].items() if object_id.startswith(prefix)]

    def id_by_name(self, kind: type[Any], name: str) -> str:
        """Return the id of the object with this name, or an empty string."""
        return self._names[kind].get(_name_key(kind, name), "")

    def find(self, kind: type[Any], index: str, key: str) -> list[Any]:
        """Return the objects that the index has under `key`, sorted by id."""
        ids = self._indexes[kind, index].get(key)
        return [self._by_kind[kind][object_id] for object_id in sorted(ids)] if ids else []

    def slots(self, service_id: str) -> Mapping[Slot, tuple[Task, ...]]:
        return self.tasks_by_slot.get(service_id, _NO_SLOTS)

    def put(self, item: StoreObject) -> StoreObject | None:
        """Add an object, or replace the object with the same id. Return the replaced object."""
        kind: Kind = type(item)
        table = self._by_kind[kind]
        old: StoreObject | None = table.get(item.id)
        table[item.id] = item
        if isinstance(item, Task):
            self._put_task(item, old)
            if not item.volumes and item.main is None and not (isinstance(old, Task) and old.volumes):
                return old  # most writes are of such tasks, and they are in no further index
        self._reindex(kind, old, item)
        if kind in self._names:
            if old is not None:
                self._unindex_name(old)
            name = name_of(item)
            if name:
                self._names[kind][_name_key(kind, name)] = item.id
        return old

    def remove(self, kind: Kind, object_id: str) -> StoreObject | None:
        old: StoreObject | None = self._by_kind[kind].pop(object_id, None)
        if not isinstance(old, Task) or old.volumes or old.main is not None:
            self._reindex(kind, old, None)
        if isinstance(old, Task):
            self._unindex_node(old)
            self._unindex_slot(old)
            self._release_spec(old)
        elif old is not None:
            self._unindex_name(old)
        return old

    def spec(self, key: SpecKey) -> TaskSpec | None:
        """Return the task spec with this service id and spec version. The result is the same on all managers.

        Return None if neither a task nor the service uses the spec any more.
        """
        found = self._specs.get(key)
        if found is not None:
            return found[0]
        service = self.services.get(key[0])
        return service.spec.task if service is not None and service.spec_version == key[1] else None

    def spec_count(self) -> int:
        return len(self._specs)

    def specs(self) -> dict[SpecKey, TaskSpec]:
        return {key: spec for key, (spec, _) in self._specs.items()}

    def _reindex(self, kind: Kind, old: StoreObject | None, new: StoreObject | None) -> None:
        for name, keys_of in STORED[kind].indexes.items():
            before, after = keys_of(old) if old is not None else (), keys_of(new) if new is not None else ()
            if before == after:
                continue
            index, item_id = self._indexes[kind, name], cast(StoreObject, new or old).id
            for key in set(before):
                del index[key][item_id]
                if not index[key]:
                    del index[key]
            for key in after:
                index.setdefault(key, {})[item_id] = None

    def _put_task(self, task: Task, old: Any) -> None:
        if task.node_id:
            self.tasks_by_node.setdefault(task.node_id, {})[task.id] = task
        slot = slot_of(task)
        if old is None:
            self._index_slot(task, slot)
            self._use_spec(task)
            return
        if old.node_id != task.node_id:
            self._unindex_node(old)
        if old.service_id == task.service_id and slot_of(old) == slot:
            slots = self.tasks_by_slot[task.service_id]
            others = slots[slot]
            slots[slot] = (task,) if len(others) == 1 else tuple(task if other is old else other for other in others)
        else:
            self._unindex_slot(old)
            self._index_slot(task, slot)
        if old.spec_version != task.spec_version or old.service_id != task.service_id:
            self._use_spec(task)
            self._release_spec(old)

    def _index_slot(self, task: Task, slot: Slot) -> None:
        slots = self.tasks_by_slot.setdefault(task.service_id, {})
        slots[slot] = (*slots.get(slot, ()), task)

    def _use_spec(self, task: Task) -> None:
        key = _spec_key(task)
        spec, users = self._specs.get(key, (task.spec, 0))
        self._specs[key] = (spec, users + 1)

    def _unindex_name(self, old: StoreObject) -> None:
        name = _name_key(type(old), name_of(old))
        names = self._names.get(type(old), {})
        if names.get(name) == old.id:
            del names[name]

    def _unindex_node(self, task: Task) -> None:
        if not task.node_id:
            return
        tasks = self.tasks_by_node[task.node_id]
        del tasks[task.id]
        if not tasks:
            del self.tasks_by_node[task.node_id]

    def _unindex_slot(self, task: Task) -> None:
        slots, slot = self.tasks_by_slot[task.service_id], slot_of(task)
        left = tuple(other for other in slots[slot] if other is not task)
        if left:
            slots[slot] = left
            return
        del slots[slot]
        if not slots:
            del self.tasks_by_slot[task.service_id]

    def _release_spec(self, task: Task) -> None:
        key = _spec_key(task)
        spec, users = self._specs[key]
        if users == 1:
            del self._specs[key]
        else:
            self._specs[key] = (spec, users - 1)


def _spec_key(task: Task) -> SpecKey:
    return task.service_id, task.spec_version


_NO_SLOTS: Mapping[Slot, tuple[Task, ...]] = {}
