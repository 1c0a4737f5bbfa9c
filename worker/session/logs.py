"""Sends container logs to the leader. Each request of the leader (subscription) gets its own stream of lines."""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing
from time import monotonic

import grpc

from core.codec import decode
from core.logs import logger
from core.model import LogBlock, LogOptions
from core.model.logs import in_batches, matching, sort_keys
from core.transport.log_messages import write_block
from proto import dispatcher_pb2 as pb
from worker.executor import Controller
from worker.link import Dispatcher
from worker.task_errors import TaskError, TemporaryError

QUEUE_MESSAGES = 2
"""The maximum number of messages of a subscription that wait to be sent."""
FEW_BYTES = 32 << 10
PAUSE = 0.01
"""Seconds to wait after a read of less than FEW_BYTES. Each block takes as much CPU time as hundreds of lines, so the
next one should have more."""
MESSAGE_BYTES = 128 << 10
"""The size of the lines that a log without `follow` gathers for a message."""
KEEP_ALIVE = 0.5
"""Seconds after which a log sends what it has gathered, even no lines, so that the leader keeps waiting."""

log = logger("worker.logs")

Find = Callable[[str], Awaitable[Controller | None]]
"""Returns the controller for a task's id, or None if the task is not on this node."""
_Batches = asyncio.Queue[LogBlock | None]
"""The lines of one task, and None at their end."""


class LogPublisher:
    """Sends the logs of all subscriptions of one session."""

    def __init__(self, dispatcher: Dispatcher, session_id: str, find: Find) -> None:
        self._dispatcher = dispatcher
        self._session_id = session_id
        self._find = find
        self._open: dict[str, tuple[_Subscription, asyncio.Task[None]]] = {}

    def handle(self, message: pb.LogSubscription) -> None:
        if message.close:
            if message.id in self._open:
                self._open[message.id][1].cancel()
            return
        if message.id not in self._open:
            subscription = _Subscription(self._session_id, message, self._find)
            job = asyncio.create_task(subscription.run(self._dispatcher))
            job.add_done_callback(lambda _: self._open.pop(message.id))
            self._open[message.id] = (subscription, job)
        self._open[message.id][0].add(message.task_ids)

    async def close(self) -> None:
        """Cancel all subscriptions, at the end of the session."""
        jobs = [job for _, job in self._open.values()]
        for job in jobs:
            job.cancel()
        if jobs:
            await asyncio.wait(jobs)


class _Subscription:
    def __init__(self, session_id: str, message: pb.LogSubscription, find: Find) -> None:
        self._session_id = session_id
        self._subscription_id = message.id
        self._options = decode(LogOptions, message.options)
        self._find = find
        self._queue: asyncio.Queue[pb.PublishLogsRequest | None] = asyncio.Queue(QUEUE_MESSAGES)
        """Contains messages with lines or errors, and one None for each reader that has ended."""
        self._task_ids: set[str] = set()
        self._readers: list[asyncio.Task[None]] = []
        self._open_readers = 0
        self._over = False

    def add(self, task_ids: Iterable[str]) -> None:
        """Read these tasks' logs. They are merged by time, unless they are followed: then a task may stay silent."""
        new = [] if self._over else sorted(set(task_ids) - self._task_ids)
        self._task_ids.update(new)
        for group in [[task_id] for task_id in new] if self._options.follow else [new]:
            self._open_readers += 1
            self._readers.append(asyncio.create_task(self._send(group)))

    async def run(self, dispatcher: Dispatcher) -> None:
        try:
            await dispatcher.PublishLogs(self._requests())
        except grpc.aio.AioRpcError as error:
            log.info("the manager ended a log subscription", reason=error.details())
        finally:
            await self._end()

    async def _end(self) -> None:
        """Stop the readers and `_requests`. gRPC does not stop `_requests` when the call ends."""
        self._over = True
        if self._queue.empty():
            self._queue.put_nowait(None)
        for reader in self._readers:
            reader.cancel()
        if self._readers:
            await asyncio.wait(self._readers)

    async def _send(self, task_ids: Iterable[str]) -> None:
        logs: dict[str, _Batches] = {task_id: asyncio.Queue(1) for task_id in task_ids}
        async with asyncio.TaskGroup() as group:
            for task_id, batches in logs.items():
                group.create_task(self._read(task_id, batches))
            async for lines in _gathered(_merged(logs.values()), self._options):
                for batch in in_batches(lines) if lines else [lines]:
                    await self._queue.put(self._request_with(batch))
        await self._queue.put(None)

    async def _read(self, task_id: str, found: _Batches) -> None:
        try:
            controller = await self._find(task_id)
            if controller is None:
                raise TaskError("the task is no longer on this node")
            async with aclosing(controller.logs(self._options)) as batches:
                async for lines in batches:
                    await found.put(lines)
                    if lines.size < FEW_BYTES:
                        await asyncio.sleep(PAUSE)
        except (TaskError, TemporaryError) as error:
            await self._queue.put(self._request(error=f"the log of task {task_id} cannot be read: {error}"))
        except Exception as error:
            log.exception("unexpected failure", task=task_id)
            reason = f"the log of task {task_id} cannot be read: internal error: {error!r}"
            await self._queue.put(self._request(error=reason))
        await found.put(None)

    async def _requests(self) -> AsyncIterator[pb.PublishLogsRequest]:
        """Yield the queued messages, until all logs have ended or, with `follow`, until the call ends."""
        while not self._over and (self._open_readers or self._options.follow):
            if (request := await self._queue.get()) is None:
                self._open_readers -= 1
            else:
                yield request
        if not self._over:
            yield self._request(done=True)

    def _request(self, error: str = "", done: bool = False) -> pb.PublishLogsRequest:
        return pb.PublishLogsRequest(
            session_id=self._session_id, subscription_id=self._subscription_id, error=error, done=done
        )

    def _request_with(self, lines: LogBlock) -> pb.PublishLogsRequest:
        request = self._request()
        write_block(lines, request.block)
        return request


async def _gathered(blocks: AsyncIterator[LogBlock], options: LogOptions) -> AsyncIterator[LogBlock]:
    """Yield the lines that match `options.grep`, in fewer blocks. Lines of a followed log do not wait."""
    enough = 1 if options.follow else MESSAGE_BYTES
    found: list[LogBlock] = []
    size, sent_at = 0, monotonic()
    async for block in blocks:
        found.append(matching(block, options.grep))
        size += found[-1].size
        if size >= enough or monotonic() > sent_at + KEEP_ALIVE:
            yield LogBlock.joined(found)
            found, size, sent_at = [], 0, monotonic()
    if rest := LogBlock.joined(found):
        yield rest


async def _merged(logs: Iterable[_Batches]) -> AsyncIterator[LogBlock]:
    """Yield the lines of all logs, sorted by time. The lines of one log keep their order."""
    unsent: dict[_Batches, LogBlock | None] = dict.fromkeys(logs, LogBlock())
    while True:
        for batches in unsent:
            while (lines := unsent[batches]) is not None and not lines:
                unsent[batches] = await batches.get()
        heads = {batches: lines for batches, lines in unsent.items() if lines}
        if not heads:
            return
        reached = min(lines.timestamps[-1] for lines in heads.values())
        ready = []
        for batches, lines in heads.items():
            end = len(lines) if lines.timestamps[-1] == reached else bisect_right(lines.timestamps, reached)
            if end:
                ready.append(lines.part(0, end))
                unsent[batches] = lines.part(end)
        block = LogBlock.joined(ready)
        yield block if len(ready) == 1 else block.sorted_by(sort_keys(block, {}))
