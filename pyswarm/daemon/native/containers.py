"""The calls that list, inspect, measure and signal containers."""

import asyncio
import os
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress

import psutil
from aiohttp import web

from core.clock import SECOND
from core.errors import FailedPrecondition, InvalidArgument
from core.model import LogBlock
from core.programs import run_program
from pyswarm.common.http import JSON, as_json, json_response
from pyswarm.daemon.api.handlers.logs import read_log_options, stream_log
from pyswarm.daemon.http.container_list import CONTAINER_FILTERS, ListedContainer, select_containers
from pyswarm.daemon.http.request import flag
from pyswarm.daemon.native import descriptions
from pyswarm.daemon.native.lookup import NODE, backend_of, container_of, known_filters, running_container
from pyswarm.daemon.wire.json_types import ZERO_TIME, Json, show_time
from worker.executor.native import logs as native_logs
from worker.executor.native.container import NativeContainer
from worker.executor.signals import parse_signal
from worker.task_errors import TaskError
from worker.usage.counters import Counters
from worker.usage.reader import CounterReader, RunningContainer

_STATS_SECONDS = 1.0
_PS_SECONDS = 30.0


async def list_containers(request: web.Request) -> web.Response:
    """Return the containers that match the filters, the newest first."""
    backend = await backend_of(request)
    wanted = known_filters(request, (*CONTAINER_FILTERS, "label"))
    networks = request.app[NODE].networks()
    found = []
    for container in sorted(backend.containers.all(), key=lambda each: -each.record.created_at):
        shown = descriptions.show_listed(container, backend.settings.cluster_id, networks)
        found.append(ListedContainer(shown, container.is_running, descriptions.health_of(container)))
    return json_response(select_containers(request, found, wanted))


async def inspect(request: web.Request) -> web.Response:
    backend, container = await backend_of(request), await container_of(request)
    networks = request.app[NODE].networks()
    return json_response(descriptions.show_inspected(container, backend.settings.cluster_id, networks))


async def logs(request: web.Request) -> web.StreamResponse:
    container, options = await container_of(request), read_log_options(request)

    async def lines() -> AsyncGenerator[LogBlock]:
        task = container.task
        try:
            async with aclosing(native_logs.read(container, options)) as batches:
                async for batch in batches:
                    yield batch.with_ids(task.service_id, task.node_id, task.id)
        except TaskError as error:
            raise FailedPrecondition(str(error)) from None

    return await stream_log(request, lines(), container.task.spec.container.tty)


async def stats(request: web.Request) -> web.StreamResponse:
    """Send the counters each second, or once. As in Docker, that is the second sample unless `one-shot`."""
    container, reader = await container_of(request), CounterReader()
    is_stream = "stream" not in request.query or flag(request, "stream")
    response = web.StreamResponse(headers=JSON)
    await response.prepare(request)
    before: Json = {"read": ZERO_TIME, "cpu_stats": descriptions.show_cpu(Counters(), 0, 0)}
    is_wanted = is_stream or flag(request, "one-shot") or not container.is_running
    with suppress(ConnectionResetError):
        while True:
            now = await asyncio.to_thread(_sample, reader, container)
            if is_wanted:
                earlier = {"preread": before["read"], "precpu_stats": before["cpu_stats"]}
                await response.write(as_json(now | earlier) + b"\n")
                if not is_stream or container.ended.done():
                    break
            before, is_wanted = now, True
            await asyncio.sleep(_STATS_SECONDS)
    return response


def _sample(reader: CounterReader, container: NativeContainer) -> Json:
    has_own_network = "host" not in container.task.spec.node_networks
    found = reader.read([RunningContainer(container.id, container.state.pid, has_own_network)])
    counters, cpus = found.get(container.id, Counters()), os.cpu_count() or 1
    return {
        "id": container.id,
        "name": f"/{container.name}",
        "read": show_time(time.time_ns()),
        "cpu_stats": descriptions.show_cpu(counters, int(time.monotonic() * SECOND) * cpus, cpus),
        **descriptions.show_counters(counters, psutil.virtual_memory().total),
    }


async def top(request: web.Request) -> web.Response:
    """Return the rows of the host's `ps` for the container's processes."""
    container = await running_container(request)
    command = ["ps", *(request.query.get("ps_args", "").split() or ["-ef"])]
    try:
        done = await asyncio.to_thread(run_program, command, timeout=_PS_SECONDS)
    except FileNotFoundError:
        raise FailedPrecondition("the container's node lacks the program ps: run `apt install procps`") from None
    except ValueError as error:
        raise InvalidArgument(f"ps: {error}") from None
    head, *rows = done.stdout.splitlines() or [""]
    if "PID" not in (titles := head.split()):
        reason = done.stderr.partition("\n")[0] or "its output must have the column PID"
        raise InvalidArgument(f"ps: {reason}")
    pids, column = set(map(str, container.cgroup.pids())), titles.index("PID")
    cells = (row.split(maxsplit=len(titles) - 1) for row in rows)
    return json_response(
        {"Titles": titles, "Processes": [row for row in cells if pids & set(row[column : column + 1])]}
    )


async def wait(request: web.Request) -> web.StreamResponse:
    """Send the head at once, and the exit code at the container's end. Clients wait for the head."""
    container = await container_of(request)
    if request.query.get("condition", "") not in ("", "not-running", "next-exit"):
        raise InvalidArgument("the native executor waits only for the conditions not-running and next-exit")
    response = web.StreamResponse(headers=JSON)
    await response.prepare(request)
    await asyncio.wait([container.ended])
    with suppress(ConnectionResetError):
        await response.write(as_json({"StatusCode": container.state.exit_code}) + b"\n")
    return response


async def kill(request: web.Request) -> web.Response:
    container = await running_container(request)
    try:
        container.signal(number := parse_signal(request.query.get("signal") or "KILL"))
    except TaskError as error:
        raise InvalidArgument(str(error)) from None
    container.emit("kill")
    if number == parse_signal("KILL"):
        container.unpause()
        await asyncio.wait([container.ended])
    return web.Response(status=204)


async def stop(request: web.Request) -> web.Response:
    backend, container = await backend_of(request), await container_of(request)
    if request.query.get("t") or request.query.get("signal"):
        raise InvalidArgument("the native executor stops with the service's signal and grace period: use `docker kill`")
    if not container.is_running:
        return web.Response(status=304)
    await asyncio.shield(backend.containers.stop(container))
    return web.Response(status=204)


async def pause(request: web.Request) -> web.Response:
    await (await running_container(request)).pause()
    return web.Response(status=204)


async def unpause(request: web.Request) -> web.Response:
    (await running_container(request)).unpause()
    return web.Response(status=204)
