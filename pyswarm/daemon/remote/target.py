"""A call about the container of a task on another node."""

from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from core.model import Task
from core.transport.streams import Stream
from proto.streams_pb2 import EngineCall, Header, StreamRequest
from pyswarm.common.http import JSON
from pyswarm.daemon.http.forwarding import forwarded_headers
from pyswarm.daemon.http.request import node_of
from pyswarm.daemon.remote.commands import Command
from worker.engine_calls.allowed import Call


@dataclass(frozen=True, slots=True)
class Remote:
    request: web.Request
    """The client's request."""
    call: Call
    task: Task
    node: str
    """The node's hostname."""
    command: Command | None = None
    """The command that the call is about."""
    checked_body: bytes | None = None
    """If set, the engine gets it instead of the client's body, and none of the client's headers."""

    async def body(self) -> bytes:
        return await self.request.read() if self.checked_body is None else self.checked_body

    def open(self, **fields: Any) -> AbstractAsyncContextManager[Stream]:
        """Open a stream to the node, and send the call. `fields` are further fields of EngineCall."""
        headers = forwarded_headers((self.request.headers if self.checked_body is None else JSON).items())
        message = EngineCall(
            task_id=self.task.id,
            exec_id=self.command.id if self.command is not None else "",
            method=self.call.method,
            action=self.call.action,
            query=self.call.query,
            version=self.request.match_info.get("version") or "",
            headers=[Header(name=name, value=value) for name, value in headers if name.lower() != "content-length"],
            **fields,
        )
        return node_of(self.request).streams().open(self.task.node_id, StreamRequest(engine_call=message))
