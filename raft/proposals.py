"""Proposals and read barriers that wait for their result. Runs on the event loop."""

import asyncio
import secrets
from collections.abc import Callable
from dataclasses import dataclass

from core.clock import SECOND
from core.errors import MAY_BE_MADE, NotLeader, PyswarmError, UnknownOutcome
from raft.algorithm import events as ev
from raft.algorithm.algorithm import Algorithm
from raft.algorithm.core import clock
from raft.api import Timing
from raft.applier import Applier
from raft.cluster_view import ClusterView
from raft.membership import Change, ChangePending

_CHANGE_RETRY = 0.02
_MAY_BE_MADE_LATER = "The change may still be made: check before you repeat it"


@dataclass(slots=True)
class _Waiter:
    future: asyncio.Future[int]
    index: int = 0
    """The index of the proposal's log entry; 0 before the entry is written."""


class Waiters:
    """The callers that wait for proposals."""

    def __init__(self) -> None:
        self._waiting: dict[bytes, _Waiter] = {}

    def add(self, request_id: bytes) -> tuple[asyncio.Future[int], bool]:
        """Return the future that receives the proposal's index, and whether the request is new."""
        held = self._waiting.get(request_id)
        if held is not None:
            return held.future, False
        waiter = _Waiter(asyncio.get_running_loop().create_future())
        waiter.future.add_done_callback(lambda done: self._forget(request_id, done))
        self._waiting[request_id] = waiter
        return waiter.future, True

    def waiting(self) -> list[bytes]:
        return list(self._waiting)

    def written(self, request_id: bytes, index: int) -> None:
        if request_id in self._waiting:
            self._waiting[request_id].index = index

    def resolve(self, request_id: bytes, index: int) -> None:
        waiter = self._waiting.get(request_id)
        if waiter is not None and not waiter.future.done():
            waiter.future.set_result(index)

    def fail(self, request_id: bytes, error: PyswarmError) -> None:
        waiter = self._waiting.get(request_id)
        if waiter is not None and not waiter.future.done():
            waiter.future.set_exception(error)

    def fail_written(self, up_to: int, error: Callable[[], PyswarmError]) -> None:
        """Fail the proposals that were written at or before the index `up_to`."""
        for request_id, waiter in list(self._waiting.items()):
            if 0 < waiter.index <= up_to and not waiter.future.done():
                self.fail(request_id, error())

    def fail_all(self, error: Callable[[], PyswarmError]) -> None:
        for request_id in list(self._waiting):
            self.fail(request_id, error())

    def _forget(self, request_id: bytes, done: asyncio.Future[int]) -> None:
        if not done.cancelled():
            done.exception()  # prevents a warning of asyncio if all callers were cancelled
        waiter = self._waiting.get(request_id)
        if waiter is not None and waiter.future is done:
            del self._waiting[request_id]


class Proposals:
    def __init__(self, view: ClusterView, applier: Applier, algorithm: Algorithm, timing: Timing) -> None:
        self._view = view
        self._applier = applier
        self._algorithm = algorithm
        self.timing = timing
        self._waiters = Waiters()
        self._reads: dict[int, asyncio.Future[None]] = {}
        """The futures of the waiting read barriers, by ticket (a random number)."""

    async def propose(self, event: ev.Propose | ev.ProposeChange) -> int:
        """Propose a command or change, and return the index at which it was applied."""
        applied = self._applier.index_of(event.request_id)
        if applied is not None:
            return applied
        future, new = self._waiters.add(event.request_id)
        if new:
            self._algorithm.post(event)
        done, _ = await asyncio.wait((future,), timeout=self.timing.request / SECOND)
        if not done:
            situation = self._view.describe()
            raise UnknownOutcome(f"the change was not confirmed in time ({situation}). {_MAY_BE_MADE_LATER}")
        return future.result()

    async def change(self, change: Change) -> None:
        """Change the members. Retries while another change is pending."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + self.timing.request / SECOND
        while True:
            try:
                await self.propose(ev.ProposeChange(secrets.token_bytes(16), change))
                return
            except ChangePending:
                if loop.time() > deadline:
                    raise
            await asyncio.sleep(_CHANGE_RETRY)

    async def confirm_read(self) -> None:
        """Wait until this member has applied every change that was acknowledged before this call.

        Raises NoQuorum, NotLeader, or Unavailable if the leader does not answer.
        """
        has_lease = self._view.leadership.is_leader and clock() * SECOND < self._algorithm.lease_until
        # With a lease, this leader knows the latest committed command, but may not have applied it yet.
        if has_lease and self._applier.index >= self._algorithm.latest:
            return
        ticket = secrets.randbits(63)
        readable = self._reads[ticket] = asyncio.get_running_loop().create_future()
        self._algorithm.post(ev.Confirm(ticket))
        try:
            async with asyncio.timeout(self.timing.silence / SECOND):
                await readable
        except TimeoutError:
            raise self._view.no_response() from None
        finally:
            del self._reads[ticket]

    # -- outputs of the Raft thread

    def confirmed(self, ticket: int) -> None:
        readable = self._reads.get(ticket)
        if readable is not None and not readable.done():
            readable.set_result(None)

    def written(self, output: ev.Written) -> None:
        self._waiters.written(output.request_id, output.index)

    def refused(self, output: ev.Refused) -> None:
        error = self._view.no_leader() if isinstance(output.error, NotLeader) else output.error
        self._waiters.fail(output.request_id, error)

    def committed(self, output: ev.Committed) -> None:
        self._waiters.resolve(output.request_id, self._applier.committed(output))

    def applied_to(self, index: int) -> None:
        """Fail the proposals that were written at or before `index` but not applied.

        Entries of another leader have replaced them.
        """
        self._waiters.fail_written(index, lambda: NotLeader(self._view.leadership.leader_addr))

    def restored(self, index: int) -> None:
        """End the waits for proposals that were written at or before `index`, the end of an installed snapshot.

        The snapshot lists the proposals that were applied recently. The outcome of all other proposals is unknown.
        """
        for request_id in self._waiters.waiting():
            applied = self._applier.index_of(request_id)
            if applied is not None:
                self._waiters.resolve(request_id, applied)
        self._waiters.fail_written(index, UnknownOutcome)

    def quorum_lost(self) -> None:
        situation = self._view.describe()
        self._waiters.fail_all(
            lambda: UnknownOutcome(
                f"the cluster lost its quorum before the change was confirmed ({situation}). {_MAY_BE_MADE_LATER}"
            )
        )

    def end(self, reason: PyswarmError) -> None:
        """End all waits. The outcome of the proposals is unknown, because other members may hold the entries."""
        self._waiters.fail_all(
            lambda: UnknownOutcome(f"this manager stopped before it could confirm the change. {MAY_BE_MADE}")
        )
        for readable in self._reads.values():
            if not readable.done():
                readable.set_exception(reason)
