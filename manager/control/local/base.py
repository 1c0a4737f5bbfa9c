"""The state and the helpers that all calls share."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence

from core.clock import Clock
from core.errors import InvalidArgument, NotFound
from core.ids import ID_LENGTH, base36
from core.model import (
    LogBlock,
    LogOptions,
    StoreObject,
)
from core.model.autoscale import AutoscaleStatus
from core.model.traffic import NO_REPORTS, RoutingStatus
from manager.control.explain import Scratch
from manager.diagnosis.counts import KnownCounts
from manager.diagnosis.known import KnownFindings
from manager.networks.port_errors import PortErrors
from manager.routing.image_maker import RouterImageMaker
from manager.scheduler.memory import MemoryUse
from manager.state.replicator import Replicator
from manager.state.store import STORED, Store
from manager.streams.watch import Watches
from proto import streams_pb2
from raft import Member

MAX_REQUEST_ID = 64

Logs = Callable[[Sequence[str], Sequence[str], LogOptions], AsyncGenerator[LogBlock]]
"""Yields log lines for (service ids, task ids, options)."""
Invite = Callable[[str, streams_pb2.StreamInvitation], None]
"""Sends an invitation to a node. The first argument is the node's id. Raises the errors of
`LeaderApi.invite_node`."""


class ControlBase:
    """Holds the store and the manager's other parts.

    `read_barrier` waits until the store has every change that was acknowledged before the call. `is_suspect` takes a
    node's id and returns whether the connection to that node is broken. `measure_memory` takes a stack's name.
    """

    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        clock: Clock,
        *,
        read_barrier: Callable[[], Awaitable[None]],
        members: Callable[[], Sequence[Member]],
        logs: Logs,
        is_suspect: Callable[[str], bool],
        invite: Invite,
        routing: Callable[[Sequence[str]], RoutingStatus] = lambda service_ids: NO_REPORTS,
        autoscaling: Callable[[Sequence[str]], list[AutoscaleStatus]] = lambda service_ids: [],
        router_images: RouterImageMaker | None = None,
        measure_memory: Callable[[str], Awaitable[MemoryUse]] | None = None,
        watches: Watches | None = None,
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._read_barrier = read_barrier
        self._members = members
        self._logs = logs
        self._is_suspect = is_suspect
        self._invite = invite
        self._routing = routing
        self._autoscaling = autoscaling
        self._router_images = router_images
        self._measure_memory = measure_memory
        self._counts = KnownCounts(store)
        self._findings = KnownFindings(store)
        self._port_errors = PortErrors(store)
        self._watches = watches or Watches(store)

    async def _run_on_copy[S](self, compute: Callable[[Scratch], S]) -> S:
        """Return the result of `compute` for a copy of the store. It runs in a thread, because it may take long."""
        copy = self._store.copy()
        now = self._clock.now()
        suspects = frozenset(node.id for node in self._store.nodes() if self._is_suspect(node.id))
        return await asyncio.to_thread(lambda: compute(Scratch(copy(), suspects, now)))

    def _written[K: StoreObject](self, kind: type[K], item_id: str) -> K:
        """Return an object that was just written. Raises NotFound if it has been removed since."""
        item = self._store.get(kind, item_id)
        if item is None:
            raise NotFound(f"{STORED[kind].noun} {item_id} not found")
        return item


async def in_steps[S](items: Sequence[S], size: int) -> AsyncGenerator[Sequence[S]]:
    """Yield `items` in parts, so that other tasks of the event loop, such as heartbeats, can run in between."""
    for start in range(0, len(items), size):
        if start:
            await asyncio.sleep(0)
        yield items[start : start + size]


def id_for(request_id: bytes) -> str:
    """Return the id of the object that a request creates. A repeated request gets the same id."""
    if not 0 < len(request_id) <= MAX_REQUEST_ID:
        raise InvalidArgument(f"a request id has 1 to {MAX_REQUEST_ID} bytes")
    return base36(int.from_bytes(hashlib.sha256(request_id).digest()[:16], "big"), ID_LENGTH)
