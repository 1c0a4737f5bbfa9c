"""Forwards Docker's calls from a manager to the node that has the task's container."""

import asyncio
import json
from contextlib import suppress

import aiohttp
from aiohttp import web

from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from core.model import Task
from core.transport.streams import Stream
from manager.state.store import View
from proto.streams_pb2 import TerminalSize
from pyswarm.common.http import parse_json
from pyswarm.daemon.http.audit import log_access
from pyswarm.daemon.http.caller import CALLER
from pyswarm.daemon.http.request import engine_of, node_of
from pyswarm.daemon.remote.commands import COMMANDS, Command
from pyswarm.daemon.remote.target import Remote
from pyswarm.daemon.remote.terminal import attach, respond_with, run_command
from pyswarm.daemon.task_lookup import container_of, find_task, hostname, is_exact
from worker.engine_calls.allowed import Call, parse_any_container_call, parse_call
from worker.engine_calls.late_size import with_size
from worker.engine_calls.local_engine import EngineGone
from worker.engine_calls.terminal_size import wants_size_at_start

CHANGED_BODY: web.RequestKey[bytes] = web.RequestKey("changed_body", bytes)
"""If this is set, this node's engine gets it instead of the client's body."""
_MAX_SIZE = 1 << 16


async def locate(request: web.Request, path: str) -> Remote | str:
    """Return a Remote if the container is on another node, else the local request path. May set CHANGED_BODY.

    Raises FailedPrecondition if the container is on another node and the call cannot be forwarded.
    """
    call, view = parse_call(request.method, path), node_of(request).view()
    if view is None:  # only managers know where tasks run
        return path
    if call is not None and call.is_exec:
        command = request.app[COMMANDS].get(call.ref)
        if command is None:  # this daemon has not forwarded it, so it is the engine's
            return path
        return Remote(request, call, command.task, hostname(view, command.task.node_id), command)
    any_call = call or parse_any_container_call(request.method, path)
    task = await _find_task(request, view, any_call.ref) if any_call is not None else None
    if any_call is None or task is None:  # it concerns no task
        return path
    node = hostname(view, task.node_id)
    if task.node_id == node_of(request).status().node_id:
        await _log(request, any_call, task, node)
        if any_call.action == "exec" and task.status.container and wants_size_at_start(body := await request.read()):
            request[CHANGED_BODY] = await with_size(engine_of(request), task.status.container, body)
        return path.replace(f"/containers/{any_call.ref}", f"/containers/{container_of(task.status)}", 1)
    if call is None:
        raise FailedPrecondition(
            f"this command works only on the container's node: run it on {node}, with the container name {task.name}. "
            f"To replace the tasks of the service, run `pyswarm service update --force {task.service_name}`"
        )
    return Remote(request, call, task, node)


async def _find_task(request: web.Request, view: View, ref: str) -> Task | None:
    """Return the task that `ref` means, if any; None if `ref` means another container of this node's engine."""
    task = find_task(view, ref)
    if task is None or is_exact(task, ref):
        return task
    return task if await _local_container(request, ref) in ("", container_of(task.status)) else None


async def _log(request: web.Request, call: Call, task: Task, node: str) -> None:
    log_access(request, call, task, node, _program(await request.read()) if call.action == "exec" else "")


async def _local_container(request: web.Request, ref: str) -> str:
    """Return the id of the container `ref` of this node's engine; empty if there is none."""
    with suppress(EngineGone, aiohttp.ClientError):
        async with engine_of(request).request("GET", f"/containers/{ref}/json", None) as response:
            if response.status == 200:
                return str((await response.json())["Id"])
    return ""


async def forward(remote: Remote) -> web.StreamResponse:
    """Make the call on the other node, and return the response of its engine."""
    request, call, command = remote.request, remote.call, remote.command
    if call.action == "exec":
        return await _create_command(remote)
    if command is not None:
        if call.action == "json" and command.description:
            return web.Response(body=command.description, content_type="application/json")
        if call.action == "resize":
            await command.resize(requested_size(request))
            return web.Response()
        if call.action == "start":
            options = parse_json(await remote.body() or b"{}", "the request body")
            if not isinstance(options, dict) or not is_size(options.get("ConsoleSize")):
                raise InvalidArgument("the request body must be an object, and ConsoleSize must be [HEIGHT, WIDTH]")
            if not options.get("Detach"):
                return await run_command(remote, command, options)
    await _log(request, call, remote.task, remote.node)
    if call.action == "attach":
        return await attach(remote)
    return await _exchange(remote)


async def _create_command(remote: Remote) -> web.Response:
    request = remote.request
    body = await remote.body()
    await _log(request, remote.call, remote.task, remote.node)
    async with remote.open(body=body) as stream:
        response = (await stream.receive()).response
        data = b"".join([data async for data in stream.data()])
    if response.status == 201:
        user_id = request[CALLER].user_id if CALLER in request else ""
        request.app[COMMANDS].add(Command(json.loads(data)["Id"], remote.task, user_id))
    return web.Response(status=response.status, body=data, content_type="application/json")


async def _exchange(remote: Remote) -> web.StreamResponse:
    """Send the request to the other node, and return the response of its engine.

    A file is sent while the client uploads it. All other bodies are small, so they are read first.
    """
    request, is_upload = remote.request, remote.call.method == "PUT"
    async with remote.open(more_body=is_upload, body=b"" if is_upload else await remote.body()) as stream:
        uploading = asyncio.create_task(_upload(request, stream)) if is_upload else None
        try:
            response = (await stream.receive()).response
            return await respond_with(request, response, stream)
        finally:
            if uploading is not None:
                uploading.cancel()
                await asyncio.wait([uploading])


async def _upload(request: web.Request, stream: Stream) -> None:
    """Send the client's file. Ignore errors, because `_exchange` raises them when it reads the response."""
    with suppress(PyswarmError):
        async for data in request.content.iter_any():
            await stream.send_data(data)
        await stream.end()


def requested_size(request: web.Request) -> TerminalSize:
    return TerminalSize(height=_length(request, "h"), width=_length(request, "w"))


def _length(request: web.Request, name: str) -> int:
    text = request.query.get(name, "")
    if not (text.isascii() and text.isdigit() and int(text) < _MAX_SIZE):
        raise InvalidArgument(f"invalid {name} {text!r}: give the terminal's size in characters")
    return int(text)


def is_size(value: object) -> bool:
    """Return whether `value` is a terminal's size, [HEIGHT, WIDTH], or None."""
    match value:
        case None:
            return True
        case [int(height), int(width)]:
            return 0 <= height < _MAX_SIZE and 0 <= width < _MAX_SIZE
    return False


def _program(body: bytes) -> str:
    """Return the program's name from the body of an exec request. The arguments can be secret."""
    with suppress(ValueError, RecursionError, LookupError, TypeError, AttributeError):
        return str(json.loads(body)["Cmd"][0])
    return ""
