"""Standby sessions: the agent also registers with the managers that do not lead.

Such a manager answers when it becomes the leader. So the agent need not search for the new leader, and the new leader
need not accept thousands of connections and check their certificates.
"""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from random import Random
from typing import Any

import grpc

from core.errors import PyswarmError, Unavailable
from core.logs import logger
from core.timing import AgentTiming, Timeouts
from proto import dispatcher_pb2 as pb
from worker.link import Connect, Dispatcher
from worker.session.connections import are_similar

_TOLERANCE = 1.25
"""Standby sessions whose timeouts differ by more than this factor are replaced, because the cluster has grown."""

log = logger("worker.session")


class Standbys:
    """Keeps a standby session with each manager but the leader.

    `registration` returns the node's present registration. `on_leader` gets the address of a manager that has become
    the leader and has accepted the node. The agent must then call `connect` with this address. `first_check`
    multiplies the time until the first standby sessions are opened.
    """

    def __init__(
        self,
        connect: Connect,
        registration: Callable[[], pb.Register],
        on_leader: Callable[[str], None],
        rng: Random,
        first_check: float = 1.0,
    ) -> None:
        self.term = 0
        """The Raft term of the newest leader that has accepted this node. 0 if it has another version of pyswarm: only
        managers of this version get standby sessions."""
        self._connect = connect
        self._registration = registration
        self._on_leader = on_leader
        self._rng = rng
        self._first_check = first_check
        self._managers: tuple[str, ...] = ()
        self._timing = AgentTiming()
        self._are_wanted = asyncio.Event()
        self._used = ""
        """The address of the last call of `connect`."""
        self._standbys: dict[str, _Standby] = {}

    def follow(self, managers: Iterable[str], timing: AgentTiming) -> None:
        """Set the addresses of all managers, and the times that the leader has sent."""
        are_wanted = self.term > 0
        self._managers = tuple(managers) if are_wanted else ()
        self._timing = timing
        if are_wanted:
            self._are_wanted.set()
        else:
            self._are_wanted.clear()
            self.close()

    def timeouts_of(self, addr: str) -> Timeouts | None:
        """Return the timeouts of the standby session with this manager, if there is one."""
        standby = self._standbys.get(addr)
        return None if standby is None else standby.timeouts

    def close(self) -> None:
        """End all standby sessions. Call this when the node's certificate or registration has changed."""
        for addr in list(self._standbys):
            self._close(addr)

    async def run(self) -> None:
        """Open missing standby sessions, and replace outdated ones, until cancelled."""
        share = self._first_check
        async with asyncio.TaskGroup() as group:
            while True:
                await self._are_wanted.wait()
                longest, share = share * self._timing.standby_interval, 1.0
                await asyncio.sleep(self._rng.uniform(longest / 3, longest))
                self._check(group)

    @asynccontextmanager
    async def connect(self, addr: str, timeouts: Timeouts) -> AsyncIterator[Dispatcher]:
        """Implement `worker.link.Connect`. If the manager has a standby session, the new session continues it."""
        self._used = addr
        for other, standby in list(self._standbys.items()):
            is_unusable = other == addr and not standby.is_open
            becomes_outdated = other != addr and standby.is_answered
            if is_unusable or becomes_outdated:
                self._close(other)
        if addr not in self._standbys:
            async with self._connect(addr, timeouts) as dispatcher:
                yield dispatcher
            return
        standby = self._standbys.pop(addr)
        standby.least_term = self.term
        try:
            yield standby
        finally:
            standby.cancel()
            await asyncio.wait([standby.holder])

    def _check(self, group: asyncio.TaskGroup) -> None:
        """Replace outdated sessions, and open missing ones.

        No variable may keep a failed session. While its call exists, gRPC connects again every two seconds, even after
        the channel was closed.
        """
        timeouts = self._timing.timeouts()
        timeouts = timeouts._replace(connection=timeouts.attempt)  # no other manager is tried after this one
        for addr, standby in list(self._standbys.items()):
            if addr not in self._managers or not are_similar(standby.timeouts, timeouts, _TOLERANCE):
                self._close(addr)
        for addr in self._managers:
            if addr != self._used and addr not in self._standbys:
                standby = self._standbys[addr] = _Standby(timeouts)
                standby.holder = group.create_task(self._hold(addr, standby))

    def _close(self, addr: str) -> None:
        self._standbys.pop(addr).holder.cancel()

    async def _hold(self, addr: str, standby: _Standby) -> None:
        """Hold the connection until the standby session is refused, or the session that continues it has ended."""
        try:
            async with self._connect(addr, standby.timeouts) as dispatcher, standby.opened(dispatcher):
                term = await standby.register(self._registration())
                if self._standbys.get(addr) is standby:
                    if term <= self.term:  # a refusal, or a leader that has been replaced already
                        del self._standbys[addr]
                        return
                    self.term = term
                    self._on_leader(addr)
                await standby.ended.wait()
        except (PyswarmError, grpc.aio.AioRpcError, asyncio.InvalidStateError) as error:
            log.debug("no standby session", addr=addr, reason=str(error))
        except Exception:
            log.exception("a standby session failed unexpectedly", addr=addr)
        finally:
            if self._standbys.get(addr) is standby:
                del self._standbys[addr]


class _Standby:
    """One standby session. It implements `Dispatcher` and `Stream` for the session that continues it."""

    holder: asyncio.Task[None]

    def __init__(self, timeouts: Timeouts) -> None:
        self.timeouts = timeouts
        self.is_open = False
        """Whether the registration is sent."""
        self.least_term = 0
        """A leader of an earlier term has been replaced, so its response is refused."""
        self.ended = asyncio.Event()
        self._response: asyncio.Task[Any] | None = None
        """Reads the manager's first message. None after `read` has returned this message."""

    @property
    def is_answered(self) -> bool:
        return self._response is not None and self._response.done()

    @asynccontextmanager
    async def opened(self, dispatcher: Dispatcher) -> AsyncIterator[None]:
        self._dispatcher = dispatcher
        self._call = dispatcher.Session()
        try:
            yield
        finally:
            self.cancel()

    async def register(self, registration: pb.Register) -> int:
        """Wait until the manager leads, and return its term. Return 0 if the manager ends the stream."""
        registration.standby = registration.has_tasks = True
        await self._call.write(pb.AgentMessage(register=registration))
        self.is_open = True
        response = self._response = asyncio.create_task(self._call.read())
        await asyncio.wait([response])
        if response.cancelled() or response.exception() or not isinstance(response.result(), pb.DispatcherMessage):
            return 0
        term: int = response.result().welcome.term
        return term

    def Session(self) -> _Standby:
        return self

    def PublishLogs(self, requests: AsyncIterable[pb.PublishLogsRequest]) -> Awaitable[pb.PublishLogsResponse]:
        return self._dispatcher.PublishLogs(requests)

    async def write(self, request: pb.AgentMessage) -> None:
        """Send the message. Replace a second registration with a heartbeat, which a follower answers with NotLeader."""
        if not request.HasField("register"):
            await self._call.write(request)
        elif not self.is_answered:
            with suppress(asyncio.InvalidStateError):  # the stream has just ended; `read` raises the reason
                await self._call.write(pb.AgentMessage(heartbeat=pb.Heartbeat()))

    async def read(self) -> Any:
        response, self._response = self._response, None
        if response is None:
            return await self._call.read()
        first = await response
        if isinstance(first, pb.DispatcherMessage) and first.welcome.term < self.least_term:
            raise Unavailable("this manager is no longer the leader")
        return first

    def cancel(self) -> bool:
        self.ended.set()
        if self._response is not None:
            self._response.cancel()
        return self._call.cancel()
