"""Passes the log streams of the nodes to the readers that requested them."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace

from core.clock import Clock
from core.errors import Unavailable
from core.ids import IdSource
from core.model import LogBlock, LogOptions
from manager.state.store import Commit, Store
from manager.streams.logbroker.subscription import Session, Subscription, Timeouts, reader_gone
from manager.streams.logbroker.tail import LONGEST_TAIL, ReplicaTail
from proto import dispatcher_pb2 as pb


class LogBroker:
    """Serves all log readers of this manager. `sessions` maps node ids to the dispatcher's open sessions."""

    def __init__(
        self,
        store: Store,
        sessions: Mapping[str, Session],
        clock: Clock,
        ids: IdSource,
        timeouts: Timeouts | None = None,
    ) -> None:
        self._store = store
        self._sessions = sessions
        self._clock = clock
        self._ids = ids
        self._timeouts = timeouts or Timeouts()
        self._subscriptions: dict[str, Subscription] = {}
        self._leading = False

    async def run(self) -> None:
        """Serve readers until cancelled, then end their logs with Unavailable. Run this only on the leader."""
        unwatch = self._store.watch(self._observe)
        self._leading = True
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            self._leading = False
            unwatch()
            for subscription in self._subscriptions.values():
                subscription.fail(_not_leading())

    async def logs(
        self, service_ids: Sequence[str], task_ids: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        """Yield the lines of these tasks and of all tasks of these services, in batches.

        Lines of different tasks are sorted by time, unless they arrive too late (see order.py). Warnings
        about missing lines come at the end, on standard error.

        With `options.follow`, the log includes new tasks, and ends when all requested services and tasks are removed.

        Raises Unavailable if this manager is not the leader.
        """
        tail = await self._count_tail(service_ids, options)
        async with aclosing(self._subscribe(service_ids, task_ids, options)) as batches:
            async for batch in batches:
                if lines := batch if tail is None else tail.without_surplus(batch):
                    yield lines

    async def _count_tail(self, service_ids: Sequence[str], options: LogOptions) -> ReplicaTail | None:
        """Read the last lines of the replicas with several tasks. Return None if `tail` counts for each task.

        This needs a request of its own, because a followed log does not mark the end of its old lines.
        """
        if not (options.tail_by_replica and 0 < options.tail <= LONGEST_TAIL):
            return None
        tasks = (task for service_id in service_ids for task in self._store.tasks_of_service(service_id))
        tail = ReplicaTail(tasks, options.tail)
        old_lines = replace(options, follow=False, grep=(), omit_warnings=True)
        with suppress(Unavailable):  # the log itself reports a lost node or leader, and has the other nodes' lines
            async with aclosing(self._subscribe((), tail.task_ids, old_lines)) as batches:
                async for batch in batches:
                    tail.count(batch)
        return tail

    async def _subscribe(
        self, service_ids: Sequence[str], task_ids: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        if not self._leading:
            raise _not_leading()
        subscription = Subscription(
            self._ids(), self._store, self._sessions, self._clock, (service_ids, task_ids), options, self._timeouts
        )
        self._subscriptions[subscription.id] = subscription
        try:
            subscription.start()
            async for batch in subscription.lines():
                yield batch
        finally:
            del self._subscriptions[subscription.id]
            subscription.close()

    async def receive(self, node_id: str, requests: AsyncIterator[pb.PublishLogsRequest]) -> None:
        """Receive a node's stream of lines for one subscription.

        Raises InvalidArgument if the subscription has ended or does not include tasks of the node.
        """
        first = await anext(requests, None)
        if first is None:
            return
        subscription = self._subscriptions.get(first.subscription_id)
        if subscription is None or not subscription.includes(node_id):
            raise reader_gone()
        await subscription.receive(node_id, first, requests)

    def session_opened(self, session: Session) -> None:
        """Handle the start of a node's session."""
        for subscription in self._subscriptions.values():
            subscription.session_opened(session)

    def session_closed(self, session: Session) -> None:
        """Handle the end of a node's session."""
        if self._sessions.get(session.node_id) is None:
            for subscription in self._subscriptions.values():
                subscription.session_closed(session.node_id)

    def _observe(self, commit: Commit) -> None:
        for subscription in self._subscriptions.values():
            subscription.observe(commit.events)


def _not_leading() -> Unavailable:
    return Unavailable("this manager is not the leader; try again")
