"""Runs a one-off job for as long as its client is connected."""

import asyncio
import secrets
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Any, Unpack

from aiohttp import web

from core.docker.log_frames import SYSTEM, framed
from core.errors import FailedPrecondition, InvalidArgument, NotFound, PyswarmError, Unavailable
from core.model import Service, StatusCode, Task, TaskState
from core.settings.one_offs import INPUT_WINDOW, LEASE_SECONDS
from core.transport.hijack import Connection
from core.transport.streams import Stream
from manager.hazards.writers import without_second_writer
from manager.releases.external import with_newest_external
from manager.rules.tasks import ended_by_itself, is_dead, is_wanted
from manager.teams import policy
from manager.workloads.one_offs import one_off_spec
from proto.streams_pb2 import EngineCall, StreamRequest
from pyswarm.common import api
from pyswarm.common.http import as_json, read_body
from pyswarm.daemon.api.author import author
from pyswarm.daemon.api.registry_auth import with_credentials
from pyswarm.daemon.http.audit import log_change
from pyswarm.daemon.http.command_client import input_frames, output_frames
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.hijack import Hijack
from pyswarm.daemon.http.request import (
    control,
    new_request_id,
    node_of,
)
from pyswarm.daemon.remote.forwarding import is_size
from pyswarm.daemon.wire.service import read_service_spec

_POLL_SECONDS = 0.05
_UPGRADE = (("Connection", "Upgrade"), ("Upgrade", "tcp"))
_ATTACH = "stream=1&stdin=1&stdout=1&stderr=1&detachKeys=" + ",".join(["ctrl-@"] * 8)
"""Docker's detach keys cannot be turned off. The default ones would swallow Ctrl-P."""


async def run(request: web.Request) -> web.StreamResponse:
    """Run the container of the service spec `Spec` once, over a raw stream with Docker's frames in both directions.

    With `ConsoleSize`, the container has a terminal. `HasCommand` says that the command is not the service's own.

    The client's frames are standard input, and an empty one ends it. Besides the output, the client gets frames of
    stream 3 with a JSON object: `Waiting` with a reason, `TaskID` just before the start, `Running`, `Sent` for each
    frame of input, and at last `ExitCode`, `Error` or both. The job is removed then, or when the client closes its side
    of the connection. The client should be at most 64 frames ahead of `Sent`.
    """
    cluster, body = control(request), await read_body(request)
    if not isinstance(body, dict) or not is_size(size := body.get("ConsoleSize")):
        raise InvalidArgument("the request body must be an object, and ConsoleSize must be [HEIGHT, WIDTH]")
    spec = read_service_spec(body.get("Spec"))
    with closing(Hijack(request)) as client:
        view, _ = await rpc(cluster.read_state())
        policy.check_service(view, spec)
        spec = without_second_writer(view, spec, has_command=bool(body.get("HasCommand")))
        spec = with_credentials(spec, request, view.service_by_name(spec.name))
        spec = with_newest_external(view, spec)  # the spec may be that of an earlier release
        spec = one_off_spec(view, spec, secrets.token_hex(3), size or ())
        job = await rpc(cluster.create_service(spec, new_request_id(), author(request)))
        try:
            log_change(request, spec.name, "run")
            session = _Session(request, job, client.begin(101, "UPGRADED", _UPGRADE))
            result = await session.serve()
        finally:
            with suppress(PyswarmError):  # the leader removes it when its lease ends
                await cluster.remove_service(job.id, by=author(request))
        session.tell(**result)
    return web.Response()


class _Session:
    def __init__(self, request: web.Request, job: Service, connection: Connection) -> None:
        self._node = node_of(request)
        self._job = job
        self._reader, self._writer = connection
        self._input = asyncio.Queue[bytes](INPUT_WINDOW)
        self._task_id = ""
        self._loss = ""
        """Why the command's input and output were cut off while it ran; empty if they were not."""

    def tell(self, **fields: Unpack[api.RunMessage]) -> None:
        if not self._writer.is_closing():
            self._writer.write(framed(SYSTEM, as_json(fields)))

    async def serve(self) -> api.RunMessage:
        """Return the last message for the client, when the task has ended or the client has gone."""
        work = asyncio.create_task(self._run_task())
        parts = [work, asyncio.create_task(self._read_input()), asyncio.create_task(self._renew_lease())]
        try:
            done, _ = await asyncio.wait(parts, return_when=asyncio.FIRST_COMPLETED)
            return (work if work in done else done.pop()).result() or {}
        except PyswarmError as error:
            return {"Error": error.message}
        except ConnectionError:
            return {}
        finally:
            await _cancel(parts)

    async def _run_task(self) -> api.RunMessage | None:
        task = await self._wait_for(TaskState.READY)
        if not is_dead(task):
            call = EngineCall(task_id=task.id, method="POST", action="attach", query=_ATTACH, is_raw=True)
            async with self._node.streams().open(task.node_id, StreamRequest(engine_call=call)) as stream:
                task = await self._attend(stream)
        code = task.status.container.exit_code if task.status.container is not None else 0
        has_exited = task.status.state is TaskState.COMPLETE or task.status.code == StatusCode.EXITED
        if has_exited and self._loss:  # a dump or an import may be incomplete, so this is never a success
            error = f"the command has ended with exit code {code}, but its input or output is incomplete: {self._loss}"
            return {"Error": error, **({"ExitCode": code} if code else {})}
        if has_exited:
            return {"ExitCode": code}
        return {"Error": task.status.err or task.status.message, **({"ExitCode": code} if code else {})}

    async def _attend(self, stream: Stream) -> Task:
        """Send all output to the client, and return the ended task. The node starts the task after its response."""
        if (await stream.receive()).response.status != 101:
            reason = b"".join([data async for data in stream.data()]).decode(errors="replace")
            raise Unavailable(f"cannot attach to the container: {reason}")
        self.tell(TaskID=self._task_id)
        output, end = asyncio.create_task(self._send_output(stream)), asyncio.create_task(self._wait_for_end())
        parts = (output, end, asyncio.create_task(self._send_input(stream)))
        try:
            for first in asyncio.as_completed([output, end]):
                await first
                if end.done() and not _has_exit_code(end.result()):  # it has never started, so no output ends
                    break
            return end.result()
        finally:
            await _cancel(parts)

    async def _wait_for_end(self) -> Task:
        await self._wait_for(TaskState.RUNNING)
        self.tell(Running=True)
        return await self._wait_for(TaskState.COMPLETE)

    async def _wait_for(self, state: TaskState) -> Task:
        """Return the task when it has at least this state. Raises FailedPrecondition if the managers stop it."""
        shown = ""
        while True:
            if (view := self._node.view()) is None:
                raise Unavailable("this node is no longer a manager")
            task = next((task for task in view.tasks_of_service(self._job.id) if self._task_id in ("", task.id)), None)
            if self._task_id and (task is None or not (is_wanted(task) or ended_by_itself(task))):
                raise FailedPrecondition(
                    f"{self._job.spec.name} was removed or has lost its node: its result is unknown"
                )
            if task is not None:
                self._task_id = task.id
                if task.status.state >= state:
                    return task
                if task.status.err not in ("", shown):
                    self.tell(Waiting=(shown := task.status.err))
            await asyncio.sleep(_POLL_SECONDS)

    async def _send_output(self, stream: Stream) -> None:
        """Forward the output. If the stream breaks, return without an error, so that the command can finish."""
        try:
            async for frame in output_frames(stream.data(), self._job.spec.task.container.tty):
                self._writer.write(framed(*frame))
                await self._writer.drain()
        except Unavailable as error:
            if self._job.spec.task.container.tty:  # a shell would never end
                raise
            self._loss = error.message
            self.tell(Waiting=f"{error.message}. The command may still run; Ctrl-C stops it")

    async def _read_input(self) -> None:
        """Queue the client's input, and return when the client disconnects.

        The client sends at most INPUT_WINDOW unconfirmed frames, which fit into the queue. So a disconnect is noticed
        even if the command reads no input.
        """
        async for data in input_frames(self._reader):
            await self._input.put(data)

    async def _send_input(self, stream: Stream) -> None:
        with suppress(PyswarmError):  # the command has ended, or `_send_output` raises the error too
            while data := await self._input.get():
                await stream.send_data(data)
                self.tell(Sent=True)
            await stream.end()

    async def _renew_lease(self) -> None:
        while True:
            await asyncio.sleep(LEASE_SECONDS / 4)
            try:
                job = await self._node.control().get_service(self._job.id)
                await self._node.control().update_service(job.id, job.meta.version, job.spec)
            except NotFound:
                raise FailedPrecondition(f"{self._job.spec.name} was removed") from None
            except PyswarmError:
                continue  # a new leader begins a new lease


async def _cancel(parts: Sequence[asyncio.Task[Any]]) -> None:
    for part in parts:
        part.cancel()
    await asyncio.gather(*parts, return_exceptions=True)


def _has_exit_code(task: Task) -> bool:
    """Return whether the container has ended by itself."""
    has_code = task.status.container is not None and task.status.container.exit_code != 0
    return task.status.state is TaskState.COMPLETE or (task.status.state is TaskState.FAILED and has_code)
