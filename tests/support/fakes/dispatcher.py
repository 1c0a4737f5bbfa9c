"""A dispatcher for tests of the agent, without a network. The test sends the leader's messages."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from typing import Any

from core import codec
from core.errors import Unavailable
from core.model import NetworkUpdate, Task, TaskStatus
from core.timing import Timeouts
from core.transport.batching import unbatch
from proto import dispatcher_pb2 as pb

_END = object()


class FakeSession:
    """The manager's side of one session stream."""

    def __init__(self) -> None:
        self.received: list[pb.AgentMessage] = []
        self.cancelled = False
        self._to_agent: asyncio.Queue[object] = asyncio.Queue()
        self._changed = asyncio.Event()
        self._connected = asyncio.Event()
        self._sequence = 0

    async def write(self, request: pb.AgentMessage) -> None:
        self.received += unbatch(request)
        self._changed.set()
        await self._connected.wait()

    async def read(self) -> Any:
        item = await self._to_agent.get()
        if isinstance(item, BaseException):
            raise item
        return item

    def cancel(self) -> bool:
        self.cancelled = True
        self._put(asyncio.CancelledError())
        self._changed.set()
        return True

    def send(self, **body: Any) -> None:
        self._put(pb.DispatcherMessage(**body))

    def welcome(
        self,
        managers: Collection[str] = (),
        heartbeat_period: int = 10**9,
        jitter: int = 0,
        term: int = 0,
        has_same_version: bool = True,
    ) -> None:
        """Accept the session, and send the managers' addresses and the session's times."""
        peers = [pb.ManagerPeer(node_id=addr, addr=addr) for addr in managers]
        info = pb.SessionInfo(managers=peers, heartbeat_period=heartbeat_period, reconnection_spread=jitter)
        self.send(welcome=pb.Welcome(session_id="session", info=info, term=term, has_same_version=has_same_version))

    def complete(self, *tasks: Task, running: Collection[pb.RunningTask] = ()) -> None:
        """Send all tasks of the node."""
        self._assign(pb.Assignments.COMPLETE, tasks, (), running=running)

    def incremental(self, *tasks: Task, removed: Collection[str] = (), **allowed: Collection[str]) -> None:
        """Send only the changes of the node's tasks.

        `released` are the IDs of tasks that may stop, because no node sends them new connections any more. `connected`
        are the IDs of tasks that may start, because all nodes of their networks have received their addresses.
        """
        self._assign(pb.Assignments.INCREMENTAL, tasks, removed, **allowed)

    def networks(self, update: NetworkUpdate) -> None:
        self.send(networks=codec.dump(update))

    def skip(self) -> None:
        """Simulate a lost assignment: the next assignment refers to a sequence number that the agent does not have."""
        self._sequence += 1

    def fail(self, error: BaseException) -> None:
        self._put(error)

    def close(self) -> None:
        self._put(_END)

    def reports(self) -> list[pb.StatusReport]:
        return [message.status for message in self.received if message.HasField("status")]

    def count(self, body: str) -> int:
        return sum(message.WhichOneof("body") == body for message in self.received)

    def statuses(self) -> dict[str, TaskStatus]:
        """Return the last reported status of each task."""
        return {
            update.task_id: codec.decode(TaskStatus, update.status)
            for report in self.reports()
            for update in report.updates
        }

    def ack_all(self) -> None:
        for report in self.reports()[-1:]:
            self.send(status_ack=pb.StatusAck(sequence=report.sequence))

    async def until(self, condition: Callable[[FakeSession], object]) -> None:
        """Acknowledge every report until `condition` holds."""
        while not condition(self):
            await self._changed.wait()
            self._changed.clear()
            self.ack_all()

    def connect(self) -> None:
        """Open the connection. Messages to the agent also open it."""
        self._connected.set()

    def _put(self, item: object) -> None:
        self._to_agent.put_nowait(item)
        self._connected.set()

    def _assign(
        self,
        kind: pb.Assignments.Kind,
        tasks: Collection[Task],
        removed: Collection[str],
        released: Collection[str] = (),
        connected: Collection[str] = (),
        running: Collection[pb.RunningTask] = (),
    ) -> None:
        before, self._sequence = self._sequence, self._sequence + 1
        assignments = pb.Assignments(
            kind=kind,
            applies_to=before,
            results_in=self._sequence,
            tasks=codec.pack_tasks(tasks),
            removed=removed,
            released=released,
            connected=connected,
            running=running,
        )
        self.send(assignments=assignments)


class FakeManager:
    """A manager that agents can connect to. While `refusal` is set, every new session fails with this error."""

    def __init__(self) -> None:
        self.refusal: Exception | None = None
        self.sessions: list[FakeSession] = []
        self.published: list[pb.PublishLogsRequest] = []
        self._opened: asyncio.Queue[FakeSession] = asyncio.Queue()

    is_open = False

    def Session(self) -> FakeSession:
        session = FakeSession()
        self.sessions.append(session)
        if self.refusal is not None:
            session.fail(self.refusal)
        else:
            self._opened.put_nowait(session)
        return session

    async def PublishLogs(self, requests: AsyncIterable[pb.PublishLogsRequest]) -> pb.PublishLogsResponse:
        async for request in requests:
            self.published.append(request)
        return pb.PublishLogsResponse()

    async def session(self) -> FakeSession:
        """Wait until an agent has opened a new session and has registered. Return this session."""
        session = await self._opened.get()
        await session.until(lambda opened: opened.received)
        return session


class FakeManagers:
    """Managers by address.

    `dialled` lists the addresses to which agents tried to connect, in order. `ping_times` lists the value
    `Timeouts.ping` of each attempt.
    """

    def __init__(self, *addrs: str) -> None:
        self.managers = {addr: FakeManager() for addr in addrs}
        self.dialled: list[str] = []
        self.ping_times: list[float] = []

    @asynccontextmanager
    async def connect(self, addr: str, timeouts: Timeouts) -> AsyncIterator[FakeManager]:
        self.dialled.append(addr)
        self.ping_times.append(timeouts.ping)
        if addr not in self.managers:
            raise Unavailable(f"no manager at {addr}")
        yield self.managers[addr]
