"""Connects clients to ports of tasks on any node. The ports need not be published."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from aiohttp import web

from core.errors import FailedPrecondition, InvalidArgument, NotFound, PyswarmError, Unavailable
from core.logs import logger
from core.model import Task
from core.transport.duplex import run_together
from core.transport.streams import Stream
from proto.streams_pb2 import PortConnection, StreamRequest
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.daemon.http.audit import log_connection
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, node_of
from pyswarm.daemon.node_api import NodeStreams
from pyswarm.daemon.task_lookup import running_tasks

MAX_ATTEMPTS = 5
"""The maximum number of tasks that are tried for one connection."""

log = logger("pyswarm.engineapi")


async def show_tasks(request: web.Request) -> web.Response:
    """Return the `ID` and `Name` of each running task of a service, in the order in which connections try them."""
    tasks = await _tasks(request)
    return json_response([api.TaskName(ID=task.id, Name=f"{task.service_name}.{task.place}") for task in tasks])


async def connect(request: web.Request) -> web.StreamResponse:
    """Connect the client to a running task, at the TCP port in the parameter `port`.

    The request's body is sent to the task while the response returns what the task sends. Both are chunked. A missing
    last chunk means that the connection was reset.
    """
    tasks = await _tasks(request)
    port = _port(request)
    async with _connected(node_of(request).streams(), tasks, port) as (task, stream):
        log_connection(request, task, port)
        response = web.StreamResponse()
        response.enable_chunked_encoding()
        await response.prepare(request)
        try:
            await run_together(_to_task(request, stream), _from_task(stream, response))
        except (PyswarmError, OSError, asyncio.IncompleteReadError, web.HTTPException) as error:
            log.debug("a forwarded connection was reset", port=port, reason=str(error) or repr(error))
            if request.transport is not None:
                request.transport.abort()
    return response


async def _tasks(request: web.Request) -> list[Task]:
    await rpc(control(request).get_cluster())  # waits until this manager has the latest changes
    view = node_of(request).view()
    assert view is not None, "only managers have a control API"
    return running_tasks(view, request.match_info["ref"])


@asynccontextmanager
async def _connected(streams: NodeStreams, tasks: Sequence[Task], port: int) -> AsyncIterator[tuple[Task, Stream]]:
    """Connect to `port` of the first task that accepts the connection. If all attempts fail, raise the first error."""
    errors: list[PyswarmError] = []
    for task in tasks[:MAX_ATTEMPTS]:
        async with AsyncExitStack() as stack:
            wanted = StreamRequest(port_connection=PortConnection(task_id=task.id, port=port))
            try:
                stream = await stack.enter_async_context(streams.open(task.node_id, wanted))
                await stream.receive()
            except (FailedPrecondition, NotFound, Unavailable) as error:
                errors.append(error)
                continue
            yield task, stream
            return
    raise errors[0]


async def _to_task(request: web.Request, stream: Stream) -> None:
    async for data in request.content.iter_any():
        await stream.send_data(data)
    await stream.end()


async def _from_task(stream: Stream, response: web.StreamResponse) -> None:
    async for frame in stream:
        if frame.data:
            await response.write(frame.data)
        else:
            await response.write_eof()


def _port(request: web.Request) -> int:
    text = request.query.get("port", "")
    if not (text.isascii() and text.isdigit() and len(text) <= 5 and 0 < int(text) < 65536):
        raise InvalidArgument(f"invalid port {text!r}: set ?port= to a number from 1 to 65535")
    return int(text)
