"""The calls for watches, logs and streams to nodes."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing

from core.model import (
    LogBlock,
    LogOptions,
    Task,
)
from manager.control.local.base import ControlBase
from manager.state.lookup import find_service
from manager.state.store import lookup
from manager.streams.watch import Changes, Selector
from proto import streams_pb2


class StreamCalls(ControlBase):
    def close(self) -> None:
        """End all watches."""
        self._watches.close()

    async def changes_since(self, selectors: Sequence[Selector], since: int) -> tuple[list[Changes], int]:
        await self._read_barrier()
        return await self._watches.changes_since(selectors, since)

    async def complete_since(self, selectors: Sequence[Selector]) -> int:
        return self._watches.complete_since(selectors)

    def watch(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes]:
        return self._watches.follow(selectors, after)

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        await self._read_barrier()
        service_ids = [find_service(self._store, ref).id for ref in service_refs]
        task_ids = [lookup(self._store, Task, ref).id for ref in task_refs]
        async with aclosing(self._logs(service_ids, task_ids, options)) as batches:
            async for batch in batches:
                yield batch

    async def invite_node(self, node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        self._invite(node_id, streams_pb2.StreamInvitation(id=stream_id, ticket=ticket, addr=addr))
