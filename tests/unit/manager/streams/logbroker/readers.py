"""Reads logs through the leader's broker, and responds for the agents."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field

from core.errors import Unavailable
from core.model import LogBlock, LogLine, LogOptions
from core.transport.log_messages import write_block
from proto import dispatcher_pb2 as pb
from tests.support.memory.leading import FakeAgent, Leader


@dataclass
class Reader:
    """Reads a log in the background."""

    lines: list[LogLine] = field(default_factory=list)
    error: Exception | None = None
    job: asyncio.Task[None] | None = None

    @property
    def texts(self) -> list[str]:
        return [line.data.decode().strip() for line in self.lines]

    async def end(self) -> list[str]:
        assert self.job is not None
        async with asyncio.timeout(30):
            await self.job
        return self.texts

    async def run(self, lines: AsyncIterator[LogBlock]) -> None:
        try:
            async with aclosing(lines) as log:  # type: ignore[type-var]
                async for batch in log:
                    self.lines += batch
        except Unavailable as error:
            self.error = error


@asynccontextmanager
async def reading(leader: Leader, options: LogOptions | None = None, *tasks: str) -> AsyncIterator[Reader]:
    """Read the log of the service `web`, or of `tasks`."""
    reader = Reader()
    service_ids = [] if tasks else ["web"]
    reader.job = asyncio.create_task(reader.run(leader.logs.logs(service_ids, tasks, options or LogOptions())))
    try:
        yield reader
    finally:
        reader.job.cancel()
        await asyncio.wait([reader.job])


def line(task_id: str, text: str, timestamp: int = 1) -> LogLine:
    return LogLine("x", "x", task_id, timestamp, False, f"{text}\n".encode())


def respond(agent: FakeAgent, request: pb.LogSubscription, *lines: LogLine, **more: object) -> pb.PublishLogsRequest:
    response = pb.PublishLogsRequest(session_id=agent.session_id, subscription_id=request.id, **more)  # type: ignore[arg-type]
    write_block(LogBlock.of(lines), response.block)
    return response
