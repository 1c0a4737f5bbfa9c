"""Writes the dispatcher's changes to the store. Several changes share one entry of the Raft log."""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from core.codec import encode
from core.errors import PyswarmError, ResourceExhausted, Unavailable
from core.logs import logger
from core.model import TaskStatus
from manager.dispatcher import nodes
from manager.dispatcher.feed import ChangeNode
from manager.dispatcher.reports import record_statuses, size_of
from manager.dispatcher.session import AgentSession
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction

MAX_SIZE = 96 << 10
"""The maximum estimated size of several changes that are written together, in bytes."""
OBJECT_SIZE = 512
"""The estimated size of a task or node in bytes, without messages and descriptions."""

Decide = Callable[[Transaction], None]


@dataclass(frozen=True, slots=True)
class _Write:
    decide: Decide
    size: int
    done: asyncio.Future[None]


class WriteQueue:
    """Writes changes to the store in the order of their submission. Urgent changes come before the others.

    After a power cut, status reports can wait for minutes. A registration must not wait behind them, because the node
    would be marked as down.
    """

    def __init__(self, replicator: Replicator) -> None:
        self._replicator = replicator
        self._urgent: deque[_Write] = deque()
        self._others: deque[_Write] = deque()
        self._wake = asyncio.Event()
        self._has_ended = False

    def submit(self, decide: Decide, size: int = OBJECT_SIZE, *, urgent: bool = False) -> asyncio.Future[None]:
        """Call `decide` on the newest state when its turn comes. `size` is the estimated size in bytes.

        The future is done when the change is committed. It fails with the error of `decide` or of the Raft log, or with
        Unavailable if this manager is no longer the leader.
        """
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        (self._urgent if urgent else self._others).append(_Write(decide, size, done))
        self._wake.set()
        if self._has_ended:
            self._fail_waiting()
        return done

    async def run(self) -> None:
        """Write until cancelled. Then, all waiting and later writes fail."""
        batch: list[_Write] = []
        try:
            while True:
                await self._wake.wait()
                self._wake.clear()
                while batch := self._next_batch():
                    await self._write(batch)
        finally:
            self._has_ended = True
            self._fail_waiting(batch)

    def _fail_waiting(self, batch: Sequence[_Write] = ()) -> None:
        _finish([*batch, *self._urgent, *self._others], Unavailable("this manager is no longer the leader"))
        self._urgent.clear()
        self._others.clear()

    def _next_batch(self) -> list[_Write]:
        batch: list[_Write] = []
        size = 0
        while (waiting := self._urgent or self._others) and not (batch and size + waiting[0].size > MAX_SIZE):
            size += waiting[0].size
            batch.append(waiting.popleft())
        return batch

    async def _write(self, batch: Sequence[_Write]) -> None:
        """If the log refuses the batch as too large, write each half on its own."""
        try:
            refused = await self._replicator.update(partial(_decide_all, batch))
        except PyswarmError as error:
            if isinstance(error, ResourceExhausted) and len(batch) > 1:
                middle = len(batch) // 2
                await self._write(batch[:middle])
                await self._write(batch[middle:])
            else:
                _finish(batch, error)
            return
        for write, refusal in refused:
            _finish([write], refusal)
        _finish(batch, None)


def _decide_all(batch: Sequence[_Write], tx: Transaction) -> list[tuple[_Write, PyswarmError]]:
    refused = []
    for write in batch:
        mark = tx.mark
        try:
            write.decide(tx)
        except PyswarmError as error:
            tx.rollback(mark)
            refused.append((write, error))
    return refused


def _finish(writes: Sequence[_Write], error: PyswarmError | None) -> None:
    for write in writes:
        if write.done.done():
            continue
        if error is None:
            write.done.set_result(None)
        else:
            write.done.set_exception(error)


log = logger("manager.dispatcher")


class NodeWriter:
    """Writes the changes that agents report about their own nodes.

    The writes are urgent like registrations, so that both keep their order.
    """

    def __init__(self, store: Store, writes: WriteQueue) -> None:
        self._store = store
        self._writes = writes
        self._writing: set[tuple[str, str]] = set()
        self._waiting: dict[tuple[str, str], ChangeNode] = {}

    def update(self, node_id: str, topic: str, change: ChangeNode) -> None:
        """Write the result of `change`. It replaces a change with the same topic that still waits.

        After a failure, the node reports the change again in its next session.
        """
        self._waiting[node_id, topic] = change
        if (node_id, topic) not in self._writing:
            self._write(node_id, topic)

    def _write(self, node_id: str, topic: str) -> None:
        change = self._waiting.pop((node_id, topic), None)
        node = self._store.node(node_id)
        if change is None or node is None or (changed := change(self._store, node)) == node:
            return
        self._writing.add((node_id, topic))

        def decide(tx: Transaction) -> None:
            nodes.update(tx, node_id, partial(change, tx))

        write = self._writes.submit(decide, encode(changed).ByteSize(), urgent=True)
        write.add_done_callback(partial(self._written, node_id, topic))

    def _written(self, node_id: str, topic: str, write: asyncio.Future[None]) -> None:
        self._writing.discard((node_id, topic))
        error = write.exception()
        if error is not None:
            log.warning("the change of a node was not written", node=node_id, error=str(error))
        self._write(node_id, topic)


class ReportWriter:
    """Writes agents' status reports, and acknowledges each when it is committed."""

    def __init__(self, writes: WriteQueue) -> None:
        self._writes = writes

    def add(self, session: AgentSession, sequence: int, statuses: Mapping[str, TaskStatus]) -> None:
        """Write the statuses after all earlier reports of the session."""
        session.inbox.add(sequence, statuses)
        self._write(session)

    def _write(self, session: AgentSession) -> None:
        _acknowledge(session)
        if statuses := session.inbox.take():
            # One write for each status, so that the queue can split a large report.
            writes = [
                self._writes.submit(
                    partial(record_statuses, node_id=session.node_id, statuses={task_id: status}),
                    OBJECT_SIZE + size_of(status),
                )
                for task_id, status in statuses.items()
            ]
            asyncio.gather(*writes).add_done_callback(partial(self._written, session))
        else:
            _acknowledge(session)  # a report without statuses needs no write

    def _written(self, session: AgentSession, writes: asyncio.Future[list[None]]) -> None:
        error = writes.exception()
        if error is None:
            session.inbox.written()
        else:
            log.warning(
                "a status report was not written; the agent sends it again", node=session.node_id, error=str(error)
            )
            session.inbox.failed()
        self._write(session)


def _acknowledge(session: AgentSession) -> None:
    if (sequence := session.inbox.next_ack()) is not None:
        session.send_ack(sequence)
