"""The call of `cp`, which reads or writes a container's files as a tar archive."""

import asyncio
import errno
import json
import os
import signal
import socket
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from aiohttp import web

from core.errors import InvalidArgument, Unavailable
from core.logs import logger
from core.programs import module_command
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.forwarding import forward_response
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.native.lookup import running_container
from worker.executor.native.container import NativeContainer
from worker.executor.native.process import ProcessId
from worker.programs import Program, started

_ARCHIVER = module_command("worker.executor.native.archiver")
_GRACE_SECONDS = 2.0
"""The time for an interrupted child to remove its incomplete file."""
_CHUNK = 1 << 16
_STATUS = {errno.ENOENT: 404, errno.EROFS: 403}

log = logger("worker.native")


async def archive(request: web.Request) -> web.StreamResponse:
    container, path = await running_container(request), request.query.get("path", "")
    if not path or "\0" in path:
        raise InvalidArgument("give a path in the container")
    user = container.config()["process"]["user"]
    owner = [str(user["uid"]), str(user["gid"])] if flag(request, "copyUIDGID") else []
    async with _archiver(container, request.method, path, *owner) as (child, child_input):
        if request.method == "PUT":
            await _send_archive(request, child_input)
        if not (line := await child.stdout.readline()):
            raise Unavailable(f"the copy was interrupted: {await _failure(child)}")
        if "error" in (result := json.loads(line)):
            raise ApiError(_STATUS.get(result["errno"], 400), f"in container {container.name}: {result['error']}")
        headers = {"X-Docker-Container-Path-Stat": b64encode(line).decode(), "Content-Type": "application/x-tar"}
        if request.method != "GET":
            return web.Response(headers=headers)
        return await forward_response(request, 200, None, headers.items(), _output(child))


@asynccontextmanager
async def _archiver(container: NativeContainer, *arguments: str) -> AsyncIterator[tuple[Program, socket.socket]]:
    """Yield the child process and its input. It is killed at the end of the container, whose volumes may then move."""
    process, root = container.state.process, None
    async with AsyncExitStack() as stack:
        with suppress(OSError):
            root = os.open(f"/proc/{container.state.pid}/root", os.O_PATH | os.O_DIRECTORY)
            stack.callback(os.close, root)
        if root is None or process != ProcessId.of(container.state.pid):
            raise ApiError(409, f"Container {container.id} is not running")
        ours, theirs = map(stack.enter_context, socket.socketpair())
        command = (*_ARCHIVER, f"/proc/{os.getpid()}/fd/{root}", *arguments)
        child = await stack.enter_async_context(started(command, _GRACE_SECONDS, stdin=theirs.fileno()))
        theirs.close()
        ours.setblocking(False)

        def kill(_: object) -> None:
            child.signal(signal.SIGKILL)

        container.ended.add_done_callback(kill)
        stack.callback(container.ended.remove_done_callback, kill)
        yield child, ours


async def _send_archive(request: web.Request, child_input: socket.socket) -> None:
    async for data in request.content.iter_any():
        with suppress(ConnectionError):  # the child has failed, or has read the end of the archive
            await asyncio.get_running_loop().sock_sendall(child_input, data)
    child_input.shutdown(socket.SHUT_WR)


async def _output(child: Program) -> AsyncIterator[bytes]:
    while data := await child.stdout.read(_CHUNK):
        yield data
    if await child.wait():
        log.warning("cannot copy files from a container", reason=await _failure(child))
        raise Unavailable("the archive is incomplete")


async def _failure(child: Program) -> str:
    errors = await child.stderr.read()
    return errors.decode(errors="replace").strip().rpartition("\n")[2] or "the container has ended"
