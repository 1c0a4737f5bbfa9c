"""Combines concurrent transactions on the store into one log entry."""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Any

from core.clock import Clock
from core.codec import dump
from core.errors import NotLeader, ResourceExhausted, UnknownOutcome
from core.model import StoreObject, Task
from manager.state.store import Change, Event, Store, Transaction, encode_entry
from manager.state.store.entry_parts import parts_of
from raft import MAX_COMMAND, Consensus

Propose = Callable[[Sequence[Change]], Awaitable[None]]
"""Commits the changes as one log entry."""

_FULL = 256 << 10
"""An entry of this size (bytes) gets no more requests."""
_MAX_SHARED = 512 << 10
"""The maximum size (bytes) of an entry with several requests. Requests beyond it wait for the next entry."""


@dataclass(frozen=True, slots=True)
class _Request:
    decide: Callable[[Transaction], Any]
    done: asyncio.Future[Any]
    last: bool
    """Whether the request must run after all other requests of its entry."""
    alone: bool = False
    """Whether the request needs its own entry, for example because a shared one was too large."""
    in_thread: bool = False


@dataclass(frozen=True, slots=True)
class _Round:
    decided: Sequence[tuple[_Request, Any]]
    changes: Sequence[Change]


class Replicator:
    """Proposes one entry at a time. Requests that arrive meanwhile share the next entry.

    Each request sees the writes of the requests before it. `migrate` runs before each entry, so that no request
    sees or changes the state of an earlier version. If it raises, the requests fail.
    """

    def __init__(
        self,
        store: Store,
        consensus: Consensus,
        clock: Clock,
        migrate: Callable[[Propose], Awaitable[None]] | None = None,
    ) -> None:
        self._migrate = migrate
        self._store = store
        self._consensus = consensus
        self._clock = clock
        self._waiting: list[_Request] = []
        self._writing: asyncio.Task[None] | None = None
        self._unsettled = False
        """Whether the outcome of an earlier entry is unknown, so that the store may be outdated."""

    async def update[T](
        self, decide: Callable[[Transaction], T], *, last: bool = False, alone: bool = False, in_thread: bool = False
    ) -> T:
        """Run `decide` in a transaction. Return its result after the writes are applied.

        `decide` can run several times, so it must have no effect outside the transaction. If it raises, its writes are
        undone. To get the new version numbers of objects, read the objects from the store afterwards. Raises the errors
        of `Consensus.propose`.

        If `last` is true, `decide` runs once, after all other requests of its entry. If `alone` is true, it gets the
        next entry for itself. The writes are also made if the caller is cancelled.

        With `in_thread`, `decide` runs in a thread on a copy of the store, while all other requests wait. On the event
        loop, a long decision would stop the heartbeats, and end this manager's leadership.
        """
        request = _Request(decide, asyncio.get_running_loop().create_future(), last, alone, in_thread)
        self._waiting.append(request)
        if self._writing is None:
            self._writing = asyncio.create_task(self._write())
        result: T = await request.done
        return result

    async def _write(self) -> None:
        try:
            while self._waiting:
                await self._round()
        finally:
            self._writing = None
            # Requests remain only if this task was cancelled at the end of the event loop.
            for request in self._waiting:
                request.done.cancel()

    async def _round(self) -> None:
        try:
            self._check_leadership()
            await self._settle()
            if self._migrate is not None:
                await self._migrate(self._propose)
        except Exception as error:
            waiting, self._waiting = self._waiting, []
            _fail(waiting, error)
            return
        if slow := next((request for request in self._waiting if request.in_thread), None):
            self._waiting.remove(slow)
            await self._round_in_thread(slow)
            return
        round_ = self._decide()
        requests = [request for request, _ in round_.decided]
        try:
            if round_.changes:
                await self._propose(round_.changes)
        except ResourceExhausted as error:
            again = [replace(request, alone=True) for request in requests if not request.last and len(requests) > 1]
            self._waiting = [*again, *self._waiting]
            _fail((request for request in requests if request.last or len(requests) == 1), error)
        except Exception as error:
            _fail(requests, error)
        except BaseException:
            _cancel(requests)
            raise
        else:
            for request, result in round_.decided:
                if not request.done.done():
                    request.done.set_result(result)

    async def _round_in_thread(self, request: _Request) -> None:
        term = self._consensus.leadership.term
        now = self._clock.now()
        try:
            result, changes, entry = await asyncio.to_thread(_decide_on_copy, request, self._store.copy(), now)
            self._check_term(term)
            if changes:
                await self._commit(entry, changes, now)
        except Exception as error:
            _fail((request,), error)
        except BaseException:
            _cancel((request,))
            raise
        else:
            if not request.done.done():
                request.done.set_result(result)

    def _check_term(self, term: int) -> None:
        """Raise NotLeader if another leader may have written since this manager led in `term`."""
        leadership = self._consensus.leadership
        if leadership.term != term:
            raise NotLeader(leadership.leader_addr)

    def _check_leadership(self) -> None:
        """Raise NotLeader on a follower, because its state may be outdated."""
        leadership = self._consensus.leadership
        if not leadership.is_leader:
            raise NotLeader(leadership.leader_addr)

    async def _settle(self) -> None:
        """After an unknown outcome, commit an empty entry. Then the earlier entry is either applied or discarded."""
        if self._unsettled:
            await self._propose(())
            self._unsettled = False

    async def _propose(self, changes: Sequence[Change]) -> None:
        now = self._clock.now()
        await self._commit(encode_entry(changes, now, self._store.spec), changes, now)

    async def _commit(self, entry: bytes, changes: Sequence[Change], now: int) -> None:
        request_id = secrets.token_bytes(16)
        self._store.expect(request_id, changes, now)
        try:
            if parts := parts_of(entry, changes, request_id, MAX_COMMAND):
                await self._propose_parts(parts)
            else:
                await self._consensus.propose(entry, request_id)
        except UnknownOutcome:
            self._unsettled = True
            raise
        finally:
            self._store.forget(request_id)

    async def _propose_parts(self, parts: Sequence[bytes]) -> None:
        term = self._consensus.leadership.term
        for part in parts:
            self._check_term(term)  # another leader's entry has discarded the earlier parts
            await self._consensus.propose(part, secrets.token_bytes(16))

    def _next(self) -> tuple[list[_Request], list[_Request]]:
        for position, request in enumerate(self._waiting):
            if request.alone:
                return [request], [*self._waiting[:position], *self._waiting[position + 1 :]]
        return sorted(self._waiting, key=lambda request: request.last), []

    def _decide(self) -> _Round:
        """Run the waiting requests, and collect their changes. The store does not change yet."""
        requests, self._waiting = self._next()
        transaction = self._store.transaction()
        decided: list[tuple[_Request, Any]] = []
        load = _Load()
        try:
            for request in requests:
                mark = transaction.mark
                if load.total > (_MAX_SHARED if request.last else _FULL):
                    self._waiting.append(request)
                    continue
                try:
                    result = request.decide(transaction)
                except Exception as error:
                    transaction.rollback(mark)
                    _fail((request,), error)
                    continue
                if len(requests) == 1 or load.take(transaction.events_since(mark), force=request.last):
                    decided.append((request, result))
                else:
                    transaction.rollback(mark)
                    self._waiting.append(request)
            return _Round(decided, transaction.changes())
        finally:
            transaction.rollback()


class _Load:
    """The approximate size of an entry in bytes."""

    def __init__(self) -> None:
        self.total = 0
        self._sizes: dict[str, int] = {}

    def take(self, events: Iterable[Event], force: bool) -> bool:
        """Add the objects' size. If a shared entry would get too large, return False, unless `force` is true."""
        sizes = {
            object_id: _size(item) for object_id, item in {event.object.id: event.object for event in events}.items()
        }
        growth = sum(size - self._sizes.get(object_id, 0) for object_id, size in sizes.items())
        if self.total and growth and self.total + growth > _MAX_SHARED and not force:
            return False
        self.total += growth
        self._sizes |= sizes
        return True


def _decide_on_copy(
    request: _Request, new_transaction: Callable[[], Transaction], now: int
) -> tuple[Any, list[Change], bytes]:
    """Return the request's result, its changes, and their entry."""
    transaction = new_transaction()
    result = request.decide(transaction)
    changes = transaction.changes()
    transaction.rollback()
    return result, changes, encode_entry(changes, now, transaction.spec)


def _size(item: StoreObject) -> int:
    """Return the object's approximate size in an entry. Tasks are not encoded, to save time."""
    if isinstance(item, Task):
        ports = (*item.ports, *item.status.ports)
        texts = [item.status.message, item.status.err, *(port.name for port in ports)]
        for address in item.addresses:
            texts += (address.network_id, address.address)
        for resource in item.generic:
            texts += (resource.kind, resource.id)
        if item.log_driver is not None:
            texts += chain.from_iterable(item.log_driver.options.items())
        return 256 + sum(len(text.encode()) for text in texts) + 32 * len(ports) + 8 * len(texts)
    # An entry with a service and its tasks can contain the task spec twice.
    return 2 * len(dump(item))


def _fail(requests: Iterable[_Request], error: Exception) -> None:
    for request in requests:
        if not request.done.done():
            request.done.set_exception(error)


def _cancel(requests: Iterable[_Request]) -> None:
    for request in requests:
        request.done.cancel()
