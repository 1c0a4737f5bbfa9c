"""Collects the logs of tasks from their nodes for one reader."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from core.clock import Clock
from core.codec import encode
from core.errors import InvalidArgument, PyswarmError, Unavailable
from core.model import LogBlock, LogLine, LogOptions, Task, TaskState
from core.model.logs import in_batches
from manager.rules.nodes import OTHER_VERSION, is_outdated
from manager.state.store import Event, EventKind, View
from manager.streams.logbroker.order import FIRST_WINDOW, WINDOW, TimeOrder
from manager.streams.logbroker.part import NodePart
from proto import dispatcher_pb2 as pb

MAX_BUFFERED = 4 << 20
"""The maximum size of the lines that the reader has not read yet, in bytes."""
_NEVER = float("inf")
_MAX_ERROR = 1_000
_MAX_ERRORS = 100


class Session(Protocol):
    @property
    def node_id(self) -> str: ...

    def subscribe(self, message: pb.LogSubscription) -> None: ...


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Timeouts in seconds. A followed log may have no new lines for a long time, so `response` and `silence` do not
    apply to it."""

    response: float = 10.0
    """Until a node's first message."""
    silence: float = 30.0
    """Between two messages of a node."""
    order: float = WINDOW
    """How long a line of a followed log waits for earlier lines of other tasks."""


class LineBuffer:
    """Lines that the reader has not read yet. While the buffer is full, nodes must wait."""

    def __init__(self, max_bytes: int = MAX_BUFFERED) -> None:
        self.changed = asyncio.Event()
        self._max_bytes = max_bytes
        self._batches: list[LogBlock] = []
        self._bytes = 0
        self._space = asyncio.Event()
        self._paused: Collection[str] = ()
        self.closed = False

    async def put(self, lines: LogBlock, size: int, node_id: str = "") -> None:
        """Add the lines as soon as there is space and their node is not paused. A closed buffer drops the lines."""
        while (node_id in self._paused or (self._batches and self._bytes + size > self._max_bytes)) and not self.closed:
            self._space.clear()
            await self._space.wait()
        if not self.closed:
            self._batches.append(lines)
            self._bytes += size
            self.changed.set()

    def pause(self, node_ids: Collection[str]) -> None:
        """Let these nodes wait, and all others continue."""
        self._paused = node_ids
        self._space.set()

    def push(self, line: LogLine) -> None:
        self._batches.append(LogBlock.of([line]))
        self.changed.set()

    def take(self) -> LogBlock:
        lines = LogBlock.joined(self._batches)
        self._batches.clear()
        self._bytes = 0
        self._space.set()
        return lines

    def close(self) -> None:
        self.closed = True
        self._batches.clear()
        self._space.set()


class Subscription:
    def __init__(
        self,
        subscription_id: str,
        view: View,
        sessions: Mapping[str, Session],
        clock: Clock,
        requested: tuple[Sequence[str], Sequence[str]],
        options: LogOptions,
        timeouts: Timeouts,
    ) -> None:
        self.id = subscription_id
        self._view = view
        self._sessions = sessions
        self._clock = clock
        self._service_ids, self._task_ids = map(frozenset, requested)
        self._options = options
        self._timeouts = timeouts
        self._parts: dict[str, NodePart] = {}
        self._buffer = LineBuffer()
        self._order = TimeOrder(timeouts.order if options.follow else _NEVER, start=self._now() + FIRST_WINDOW)
        self._warnings: list[LogLine] = []
        self._is_cut = False
        self._error: PyswarmError | None = None

    def start(self) -> None:
        found = [task for service_id in self._service_ids for task in self._view.tasks_of_service(service_id)]
        found += [task for task_id in self._task_ids if (task := self._view.task(task_id)) is not None]
        self._request(found)
        if not self._options.follow and (unscheduled := [task for task in found if _is_unscheduled(task)]):
            self._warnings.append(self._unscheduled_warning(unscheduled))

    def observe(self, events: Iterable[Event]) -> None:
        if not self._options.follow:
            return
        changed = [event.object for event in events if event.kind is not EventKind.DELETE]
        self._request([item for item in changed if isinstance(item, Task) and self._is_requested(item)])
        self._buffer.changed.set()

    async def lines(self) -> AsyncGenerator[LogBlock]:
        """Yield the lines in batches, then the warnings.

        Raises the error that was passed to `fail`. Without `follow`, raises Unavailable at the end if a node was asked
        for its lines and has not sent all.
        """
        while True:
            self._buffer.changed.clear()
            self._order.add(self._buffer.take(), self._now())
            sending = [part.node_id for part in self._awaited_parts()]
            ready = self._order.take(self._now(), self._active_tasks(), sending)
            self._buffer.pause(self._order.ahead(sending))
            for batch in in_batches(ready):
                yield batch
            if self._error is not None:
                raise self._error
            if self._buffer.changed.is_set():
                continue
            if self._is_complete():
                break
            await self._wait()
        warnings = () if self._options.omit_warnings else self._warnings
        for batch in in_batches(LogBlock.joined([self._order.rest(), LogBlock.of(warnings)])):
            yield batch
        if self._is_cut and not self._options.follow:
            raise Unavailable("the log is incomplete, because the connection to a node was lost: try again")

    async def receive(
        self, node_id: str, first: pb.PublishLogsRequest, rest: AsyncIterator[pb.PublishLogsRequest]
    ) -> None:
        """Raises InvalidArgument if the reader has stopped."""
        part = self._parts[node_id]
        stream_round = part.round
        try:
            await self._take(part, first)
            async for request in rest:
                await self._take(part, request)
        finally:
            if part.round == stream_round:
                self._give_up(part, "its log stream was interrupted")

    def includes(self, node_id: str) -> bool:
        return node_id in self._parts

    def session_closed(self, node_id: str) -> None:
        if node_id in self._parts:
            self._give_up(self._parts[node_id], "it disconnected before its log was complete")

    def session_opened(self, session: Session) -> None:
        """Request a followed log again, because the request has ended with the node's old session.

        If the log is incomplete and is not followed, add a warning instead.
        """
        part = self._parts.get(session.node_id)
        if part is None:
            return
        if self._options.follow:
            self._send(part, session, list(part.tasks), part.resume(self._options))
        else:
            self._give_up(part, "its connection was interrupted")

    def fail(self, error: PyswarmError) -> None:
        self._error = error
        self._buffer.changed.set()

    def close(self) -> None:
        self._buffer.close()
        for node_id in self._parts:
            if node_id in self._sessions:
                self._sessions[node_id].subscribe(pb.LogSubscription(id=self.id, close=True))

    async def _take(self, part: NodePart, request: pb.PublishLogsRequest) -> None:
        if self._buffer.closed or request.subscription_id != self.id:
            raise reader_gone()
        part.deadline = _NEVER  # the node must not time out while the buffer is full
        await self._buffer.put(part.read(request), request.ByteSize(), part.node_id)
        part.deadline = self._now() + self._timeouts.silence
        if request.error:
            await self._add_error(part, request.error)
        if request.done:
            self._end(part)

    def _is_requested(self, task: Task) -> bool:
        return task.service_id in self._service_ids or task.id in self._task_ids

    def _request(self, tasks: Iterable[Task]) -> None:
        by_node: dict[str, list[Task]] = {}
        for task in tasks:
            if task.node_id and task.status.state >= TaskState.ASSIGNED:
                by_node.setdefault(task.node_id, []).append(task)
        for node_id, node_tasks in by_node.items():
            part = self._parts.setdefault(node_id, NodePart(node_id, self._clock.now()))
            new = part.add(node_tasks)
            session = self._sessions.get(node_id)
            if session is not None and new:
                self._send(part, session, new, self._options)
            elif new:
                self._warn(part, OTHER_VERSION if is_outdated(self._view.node(node_id)) else "it is not available")

    def _send(self, part: NodePart, session: Session, task_ids: Sequence[str], options: LogOptions) -> None:
        part.over = False
        part.was_asked = True
        part.deadline = self._now() + self._timeouts.response
        message = pb.LogSubscription(id=self.id, task_ids=task_ids, options=encode(options))
        session.subscribe(message)

    def _is_complete(self) -> bool:
        if self._options.follow:
            return all(self._view.service(service_id) is None for service_id in self._service_ids) and all(
                self._view.task(task_id) is None for task_id in self._task_ids
            )
        return all(part.over for part in self._parts.values())

    def _active_tasks(self) -> Iterator[str]:
        for part in self._parts.values():
            for task_id in () if part.over else part.tasks:
                task = self._view.task(task_id) if self._options.follow else None
                if not self._options.follow or (task is not None and task.status.state <= TaskState.RUNNING):
                    yield task_id

    def _awaited_parts(self) -> list[NodePart]:
        """Return the parts that will send more lines or end. Those of a followed log may do neither."""
        return [part for part in self._parts.values() if not part.over and not self._options.follow]

    async def _wait(self) -> None:
        open_parts = self._awaited_parts()
        line_due = self._order.deadline
        deadline = min((part.deadline for part in open_parts), default=_NEVER)
        deadline = deadline if line_due is None else min(deadline, line_due)
        try:
            async with asyncio.timeout_at(deadline if deadline < _NEVER else None):
                await self._buffer.changed.wait()
        except TimeoutError:
            for part in open_parts:
                if part.deadline <= deadline:
                    self._give_up(part, "it does not answer")

    def _end(self, part: NodePart) -> None:
        part.over = True
        self._buffer.changed.set()

    def _give_up(self, part: NodePart, reason: str) -> None:
        if not part.over:
            self._is_cut = True
            self._warn(part, reason)
            self._end(part)

    async def _add_error(self, part: NodePart, error: str) -> None:
        line = self._warning(part, error[:_MAX_ERROR])
        if self._options.follow:
            await self._buffer.put(LogBlock.of([line]), len(line.data))
        elif len(self._warnings) < _MAX_ERRORS:
            self._warnings.append(line)

    def _warn(self, part: NodePart, reason: str) -> None:
        """With `follow`, add the warning at once, because the log may never end."""
        if self._options.follow:
            self._buffer.push(self._warning(part, reason))
        else:
            self._warnings.append(self._warning(part, reason))

    def _warning(self, part: NodePart, reason: str) -> LogLine:
        node = self._view.node(part.node_id)
        name = node.description.hostname if node is not None and node.description is not None else part.node_id
        text = f"warning: incomplete log from node {name}: {reason}\n"
        tasks = filter(None, map(self._view.task, part.tasks))
        newest = max(tasks, key=lambda task: task.meta.created_at, default=None)
        task_id = next(iter(part.tasks)) if newest is None else newest.id
        return LogLine(part.tasks[task_id], part.node_id, task_id, self._clock.now(), True, text.encode())

    def _unscheduled_warning(self, tasks: Sequence[Task]) -> LogLine:
        first, have = tasks[0], "task has" if len(tasks) == 1 else "tasks have"
        text = f"warning: incomplete log: {len(tasks)} {have} not been scheduled; see `pyswarm service explain`\n"
        return LogLine(first.service_id, "", first.id, self._clock.now(), True, text.encode())

    def _now(self) -> float:
        return asyncio.get_running_loop().time()


def reader_gone() -> InvalidArgument:
    return InvalidArgument("no reader requests this log any more")


def _is_unscheduled(task: Task) -> bool:
    return task.status.state < TaskState.ASSIGNED and task.desired_state < TaskState.SHUTDOWN
