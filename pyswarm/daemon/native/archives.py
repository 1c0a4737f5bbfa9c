"""The call of `cp`, which reads or writes a container's files as a tar archive."""

import asyncio
import errno
import json
import os
import sys
from asyncio.subprocess import PIPE, Process
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from aiohttp import web

from core.errors import InvalidArgument, Unavailable
from core.logs import logger
from pyswarm.daemon.http.errors import ApiError
from pyswarm.daemon.http.forwarding import forward_response
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.native.lookup import running_container
from worker.executor.native.container import NativeContainer
from worker.executor.native.process import ProcessId

_ARCHIVER = (sys.executable, "-P", "-m", "worker.executor.native.archiver")
_CHUNK = 1 << 16
_STATUS = {errno.ENOENT: 404, errno.EROFS: 403}

log = logger("worker.native")


async def archive(request: web.Request) -> web.StreamResponse:
    container, path = await running_container(request), request.query.get("path", "")
    if not path or "\0" in path:
        raise InvalidArgument("give a path in the container")
    user = container.config()["process"]["user"]
    owner = [str(user["uid"]), str(user["gid"])] if flag(request, "copyUIDGID") else []
    async with _archiver(container, request.method, path, *owner) as child:
        assert child.stdout is not None
        if request.method == "PUT":
            await _send_archive(request, child)
        if not (line := await child.stdout.readline()):
            raise Unavailable(f"the copy was interrupted: {await _failure(child)}")
        if "error" in (result := json.loads(line)):
            raise ApiError(_STATUS.get(result["errno"], 400), f"in container {container.name}: {result['error']}")
        headers = {"X-Docker-Container-Path-Stat": b64encode(line).decode(), "Content-Type": "application/x-tar"}
        if request.method != "GET":
            return web.Response(headers=headers)
        return await forward_response(request, 200, None, headers.items(), _output(child))


@asynccontextmanager
async def _archiver(container: NativeContainer, *arguments: str) -> AsyncIterator[Process]:
    """Run the child process until the end of the block, or of the container, whose volumes may then move."""
    process, root = container.state.process, None
    try:
        with suppress(OSError):
            root = os.open(f"/proc/{container.state.pid}/root", os.O_PATH | os.O_DIRECTORY)
        if root is None or process != ProcessId.of(container.state.pid):
            raise ApiError(409, f"Container {container.id} is not running")
        child = await asyncio.create_subprocess_exec(
            *_ARCHIVER, str(root), *arguments, stdin=PIPE, stdout=PIPE, stderr=PIPE, pass_fds=[root]
        )
    finally:
        if root is not None:
            os.close(root)

    def kill(_: object = None) -> None:
        with suppress(ProcessLookupError):
            child.kill()

    container.ended.add_done_callback(kill)
    try:
        yield child
    finally:
        container.ended.remove_done_callback(kill)
        kill()
        await child.communicate()


async def _send_archive(request: web.Request, child: Process) -> None:
    assert child.stdin is not None
    try:
        async for data in request.content.iter_any():
            with suppress(ConnectionError):  # the child has failed, or has read the end of the archive
                if not child.stdin.is_closing():
                    child.stdin.write(data)
                    await child.stdin.drain()
    finally:
        child.stdin.close()
        await child.wait()  # after an interrupted upload, it removes its incomplete file


async def _output(child: Process) -> AsyncIterator[bytes]:
    assert child.stdout is not None
    while data := await child.stdout.read(_CHUNK):
        yield data
    if await child.wait():
        log.warning("cannot copy files from a container", reason=await _failure(child))
        raise Unavailable("the archive is incomplete")


async def _failure(child: Process) -> str:
    _, errors = await child.communicate()
    return errors.decode(errors="replace").strip().rpartition("\n")[2] or f"exit code {child.returncode}"
