"""Logs of services and tasks."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace

from aiohttp import web

from core.docker.log_frames import SYSTEM, error_text, framed
from core.errors import InvalidArgument, NotFound, PyswarmError
from core.logs import logger
from core.model import LogBlock, LogOptions, Task
from core.model.logs import matching
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, filters, flag, moment
from pyswarm.daemon.wire.logs import log_data, unframed

log = logger("pyswarm.engineapi")

_FRAMES = "application/vnd.docker.multiplexed-stream"
_RAW = "application/vnd.docker.raw-stream"
_MAX_TAIL = 2**31 - 1
_MOST_TEXTS = 20


async def service_logs(request: web.Request) -> web.StreamResponse:
    cluster, options = control(request), read_log_options(request)
    service = await rpc(cluster.get_service(request.match_info["ref"]))
    return await stream_log(request, cluster.logs([service.id], [], options), service.spec.task.container.tty)


async def logs_of_several_services(request: web.Request) -> web.StreamResponse:
    """Send the logs of all services that match `filters`, sorted by time.

    The other parameters and the format are those of Docker's service logs. Each line has a frame. Like these,
    the route also takes `grep`, with one text in each line, and then sends only the lines that contain one of them.
    With `tail_by_replica`, a `tail` up to 10,000 counts the lines of each replica, and not of each of its tasks.
    """
    cluster = control(request)
    options = replace(read_log_options(request), tail_by_replica=flag(request, "tail_by_replica"))
    service_ids = [service.id for service, _ in await rpc(cluster.list_services(filters(request)))]
    if not service_ids:
        raise NotFound("no service matches the filters")
    return await stream_log(request, cluster.logs(service_ids, [], options))


async def task_logs(request: web.Request) -> web.StreamResponse:
    cluster, options = control(request), read_log_options(request)
    task = await rpc(cluster.get_object(Task, request.match_info["ref"]))
    return await stream_log(request, cluster.logs([], [task.id], options), task.spec.container.tty)


async def stream_log(
    request: web.Request, batches: AsyncGenerator[LogBlock], is_raw: bool = False
) -> web.StreamResponse:
    """Send the lines, each with a frame. `is_raw` omits the frames, as Docker does for containers with a terminal.

    The headers are sent at once, so that clients do not wait for the first line.
    """
    timestamps, details = flag(request, "timestamps"), flag(request, "details")
    grep = _read_grep(request)
    kind, pack = (_RAW, unframed) if is_raw else (_FRAMES, framed)
    response = web.StreamResponse(headers={"Content-Type": kind})
    await response.prepare(request)
    try:
        try:
            async with aclosing(batches):
                async for lines in batches:
                    found = matching(lines, grep)  # the nodes filter only their tasks' lines, not warnings
                    await response.write(log_data(found, pack, timestamps=timestamps, details=details))
        except PyswarmError as error:
            await response.write(pack(SYSTEM, error_text(error.message)))
            if is_raw and request.transport is not None:
                request.transport.close()  # without frames, the client would take the error for a line of the log
                return response
        await response.write_eof()
    except ConnectionResetError:
        log.debug("the client closed its connection to a log", path=request.path)
    return response


def read_log_options(request: web.Request) -> LogOptions:
    stdout, stderr = flag(request, "stdout"), flag(request, "stderr")
    if not (stdout or stderr):
        raise InvalidArgument("Bad parameters: you must choose at least one stream")
    if request.query.get("until", "0") not in ("", "0"):
        raise InvalidArgument("until is not supported for the logs of services and tasks")
    return LogOptions(
        stdout=stdout,
        stderr=stderr,
        follow=flag(request, "follow"),
        since=moment(request, "since") or 0,
        tail=_read_tail(request.query.get("tail", "")),
        details=flag(request, "details"),
        grep=_read_grep(request),
    )


def _read_grep(request: web.Request) -> tuple[str, ...]:
    texts = tuple(filter(None, request.query.get("grep", "").split("\n")))
    if len(texts) > _MOST_TEXTS:
        raise InvalidArgument(f"too many texts to search for: give at most {_MOST_TEXTS}")
    return texts


def _read_tail(text: str) -> int:
    """Return the number of lines, or -1 for all."""
    if text in ("", "all"):
        return -1
    if text.startswith("-"):
        raise InvalidArgument("negative tail values not supported: give a number of lines, or all")
    if not (text.isascii() and text.isdigit() and len(text) <= 10 and int(text) <= _MAX_TAIL):
        raise InvalidArgument(f"invalid tail {text!r}: give a number of lines, or all")
    return int(text)
