"""The calls that work for every kind of stored object, and the one for tasks, which needs no more."""

from core.errors import InvalidArgument
from core.model import (
    StoreObject,
    Task,
)
from manager.control.api import Filters, State
from manager.control.kinds import CONTROLLED, select, writes_of
from manager.control.local.base import ControlBase, id_for, in_steps
from manager.state.store import STORED, Kind, lookup

_TESTS_PER_STEP = 5_000


class ObjectCalls(ControlBase):
    async def read_state(self) -> State:
        await self._read_barrier()
        return State(self._store, self._clock.now())

    async def list_objects[K: StoreObject](self, kind: type[K], filters: Filters) -> list[K]:
        await self._read_barrier()
        found, matches = select(self._store, kind, filters)
        if matches is not None:
            candidates = found
            found = []
            async for part in in_steps(candidates, _TESTS_PER_STEP):
                found += filter(matches, part)
        public = CONTROLLED[kind].public
        return found if public is None else list(map(public, found))

    async def get_object[K: StoreObject](self, kind: type[K], ref: str) -> K:
        await self._read_barrier()
        found = lookup(self._store, kind, ref)
        public = CONTROLLED[kind].public
        return found if public is None else public(found)

    async def create_object(self, item: StoreObject, request_id: bytes) -> str:
        item_id = id_for(request_id)
        writes = writes_of(type(item))
        spec = getattr(item, "spec", None)
        writes.validate(spec)
        await self._replicator.update(lambda tx: writes.create(tx, item_id, spec))
        return item_id

    async def update_object(self, item: StoreObject) -> None:
        writes = writes_of(type(item))
        if (update := writes.update) is None:
            raise InvalidArgument(f"this call cannot change a {STORED[type(item)].noun}")
        writes.validate(getattr(item, "spec", None))
        await self._replicator.update(lambda tx: update(tx, item))

    async def remove_object(self, kind: Kind, ref: str) -> None:
        writes = writes_of(kind)
        await self._replicator.update(lambda tx: writes.remove(tx, ref))

    async def list_tasks(self, filters: Filters) -> list[Task]:
        return await self.list_objects(Task, filters)
