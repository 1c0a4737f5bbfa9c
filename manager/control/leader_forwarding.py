"""Forwards calls of the control API to the leader, and retries them when the leader changes."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from functools import partialmethod
from typing import Any

import grpc

from core.errors import MAY_BE_MADE, NotLeader, PyswarmError, UnknownOutcome, Upgrading
from core.model import LogBlock, LogOptions, Node
from identity.channels import CALL_OPTIONS
from identity.credentials import Credentials
from manager.control.api import ControlApi, Filters, LeaderApi
from manager.control.calls import calls_of
from manager.control.remote import RemoteControl
from manager.control.retries import Retry, retry_of
from manager.streams.watch import Changes, Selector
from raft import Consensus, Leadership

_QUORUM_CHECK = 0.1
"""Seconds between checks whether a quorum of managers can be reached."""
_RETRY_DELAY = 0.05
"""Seconds before the next call to a leader that is not ready yet."""
_GRACE = 5.0
"""Seconds in which the running calls of a replaced channel may finish."""


class RoutedControl(ControlApi):
    """The control API on each manager. `local` answers the calls that are not forwarded.

    `_add_calls` adds each method of `ControlApi` that is not written out here.

    A failed call is retried for up to `leader_wait` seconds. While no quorum of managers can be reached, the limit is
    `quorum_wait` seconds. `Credentials.timeout_factor` multiplies both.
    """

    def __init__(
        self,
        local: ControlApi,
        consensus: Consensus,
        credentials: Credentials,
        *,
        leader_wait: float = 3.0,
        quorum_wait: float = 1.5,
    ) -> None:
        self._local = local
        self._consensus = consensus
        self._credentials = credentials
        self._leader_wait = credentials.timeout_factor * leader_wait
        self._quorum_wait = credentials.timeout_factor * quorum_wait
        self._channel: grpc.aio.Channel | None = None
        self._remote: RemoteControl | None = None
        self._closing: set[asyncio.Task[None]] = set()
        self._leadership_changed = asyncio.Event()
        self._had_leader = False
        """Whether this manager has had a leader since its start."""
        self._unsubscribe = (
            consensus.watch_leadership(self._follow),
            credentials.subscribe(lambda: self._drop_channel(_GRACE)),
        )

    async def close(self) -> None:
        for unsubscribe in self._unsubscribe:
            unsubscribe()
        self._drop_channel(grace=0)
        await asyncio.gather(*self._closing)

    async def list_nodes(self, filters: Filters) -> list[Node]:
        """Read the nodes from this manager's store, and only the managers' status from the leader."""
        found = await self._retry(lambda: self._local.list_nodes(filters), Retry.READ)
        return await self._with_leaders_status(found)

    async def get_node(self, ref: str) -> Node:
        found = await self._retry(lambda: self._local.get_node(ref), Retry.READ)
        return (await self._with_leaders_status([found]))[0]

    def watch(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes]:
        return self._local.watch(selectors, after)

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        """A broken stream is not retried, because lines would be repeated."""

        async def find_leader() -> LeaderApi | RemoteControl:
            return self._local if self._consensus.leadership.is_leader else self._leader()

        leader = await self._retry(find_leader, Retry.READ)
        async with aclosing(leader.logs(service_refs, task_refs, options)) as batches:
            async for batch in batches:
                yield batch

    async def _with_leaders_status(self, nodes: list[Node]) -> list[Node]:
        """Return `nodes` with the managers as the leader sees them.

        While the leader runs another version, this manager's own view serves, because an upgrade needs the nodes.
        """
        managers = [node.id for node in nodes if node.manager is not None]
        if not managers or self._consensus.leadership.is_leader:
            return nodes
        try:
            known = {node.id: node for node in await self._call_leader(LeaderApi.list_nodes, {"id": managers})}
        except Upgrading:
            return nodes
        return [known.get(node.id, node) for node in nodes]

    async def _call_leader(self, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        def attempt() -> Awaitable[object]:
            if self._consensus.leadership.is_leader:
                return self._run(method, *args, **kwargs)
            return self._leader().call(method, *args, **kwargs)

        return await self._retry(attempt, retry_of(method))

    async def _call_here(self, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        return await self._retry(lambda: self._run(method, *args, **kwargs), retry_of(method))

    def _run(self, method: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Awaitable[object]:
        running: Awaitable[object] = getattr(self._local, method.__name__)(*args, **kwargs)
        return running

    async def _retry[T](self, attempt: Callable[[], Awaitable[T]], retry: Retry) -> T:
        """Repeat `attempt` after the errors in `retry`, until no time is left. An upgrade would take longer."""
        first_failure, may_be_done = 0.0, False
        while True:
            leadership = self._consensus.leadership
            try:
                return await attempt()
            except retry.value as error:
                may_be_done = may_be_done or isinstance(error, UnknownOutcome)
                first_failure = first_failure or asyncio.get_running_loop().time()
                leads_without_quorum = leadership.is_leader and not self._consensus.has_quorum
                if leads_without_quorum or isinstance(error, Upgrading) or self._time_left(first_failure) <= 0:
                    raise self._final_error(error, may_be_done) from None
                if isinstance(error, NotLeader) and error.leader and error.leader == leadership.leader_addr:
                    # A new leader answers only after it has applied its log.
                    await asyncio.sleep(_RETRY_DELAY)
                else:
                    await self._wait_for_new_leader(leadership, first_failure)

    def _final_error(self, error: PyswarmError, may_be_done: bool) -> PyswarmError:
        """Return the error for the caller. `may_be_done` is true if an earlier attempt may have made the change."""
        if not self._consensus.has_quorum:
            error = self._consensus.no_leader()
        elif isinstance(error, UnknownOutcome):
            return error
        return UnknownOutcome(f"{error.message}. {MAY_BE_MADE}") if may_be_done else error

    async def _wait_for_new_leader(self, former: Leadership, first_failure: float) -> None:
        while self._consensus.leadership == former or not self._consensus.leadership.leader_id:
            left = self._time_left(first_failure)
            if left <= 0:
                return
            self._leadership_changed.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(min(left, _QUORUM_CHECK)):
                    await self._leadership_changed.wait()

    def _time_left(self, first_failure: float) -> float:
        """Return how many more seconds a call may wait for a leader."""
        wait = self._leader_wait if self._consensus.has_quorum else self._quorum_wait
        if not self._had_leader:
            # A manager that was just started has to connect to the other managers first.
            wait = self._quorum_wait + self._leader_wait
        return first_failure + wait - asyncio.get_running_loop().time()

    def _leader(self) -> RemoteControl:
        """Return the client for the leader, which is another manager. Raises NotLeader or NoQuorum if none is known."""
        leadership = self._consensus.leadership
        if not leadership.leader_id or leadership.leader_id == self._credentials.identity.node_id:
            raise self._consensus.no_leader()
        if self._remote is None:
            self._channel = self._credentials.channel(leadership.leader_addr, leadership.leader_id, CALL_OPTIONS)
            self._remote = RemoteControl(self._channel, leadership.leader_addr)
        return self._remote

    def _follow(self, leadership: Leadership) -> None:
        """Close the channel to the former leader.

        If there is no new leader yet, the running calls end at once, because the former leader may have failed.
        """
        self._had_leader = self._had_leader or bool(leadership.leader_id)
        self._leadership_changed.set()
        self._drop_channel(_GRACE if leadership.leader_id else 0)

    def _drop_channel(self, grace: float) -> None:
        """Close the channel to the leader. Running calls may continue for `grace` seconds."""
        if self._channel is not None:
            closing = asyncio.create_task(self._channel.close(grace))
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)
        self._channel, self._remote = None, None


def _add_calls(api: type, make_call: Callable[..., Any]) -> None:
    """Add the methods of `api` that RoutedControl lacks. Each passes its declaration and arguments to `make_call`."""
    for name, method in calls_of(api).items():
        if name not in vars(RoutedControl):
            setattr(RoutedControl, name, partialmethod(make_call, method))


_add_calls(LeaderApi, RoutedControl._call_leader)
_add_calls(ControlApi, RoutedControl._call_here)
