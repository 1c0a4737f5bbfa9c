"""Measures how fast a manager answers Docker API requests, with 100 services in simulated containers on 5 nodes.

`python -m benchmarks.api [--services 100] [--only NAME]...` prints the results and their targets as JSON.

`/constant` returns a stored copy of the list of services. Its rate shows how fast the server is if it does not have to
build the list.
"""

import argparse
import asyncio
import json
import multiprocessing
import os
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import aiohttp
import psutil
from aiohttp import web

from benchmarks.fleet import _create, agents_in_processes, leader, until_ready, wait_until
from benchmarks.report import publish, report_progress, summary
from core.event_loop import run_on_event_loop
from core.interpreter import tune_interpreter
from core.logs import configure
from core.model import TaskState
from manager.control import ControlApi
from manager.server.manager import Manager
from manager.state.store import View
from manager.streams.node_streams import Streams
from pyswarm.daemon.api.app import make_app
from pyswarm.daemon.http.server import Server
from pyswarm.daemon.node_api import LocalNode

NODES = 5
REPLICAS = 2
SECONDS = 8.0
WAITING = 20
"""The number of commands that wait for a service, like `docker service create`."""
POLLS = 14.0
"""Polls per second of each waiting command. This is three times the rate of Docker's client."""
UPDATES = 400

# The targets of the results:
SERVICES_PER_S = 250.0
WAITING_CPU_PERCENT = 40.0
UPDATE_MS = 4.0
UPDATES_PER_S = 250.0


class _Node:
    def __init__(self, manager: Manager, engine_url: str, streams: Streams) -> None:
        self._manager = manager
        self._streams = streams
        self.engine_url = engine_url

    def control(self) -> ControlApi:
        return self._manager.control

    def view(self) -> View:
        return self._manager.store

    def status(self) -> LocalNode:
        return LocalNode(state="active", is_manager=True)

    def streams(self) -> Streams:
        return self._streams

    def networks(self) -> tuple[()]:
        return ()

    def attachments(self) -> None:
        return None

    async def engine_info(self) -> Mapping[str, Any]:
        return {}


@asynccontextmanager
async def serve_api(
    manager: Manager,
    engine_url: str = "unix:///run/no-engine-here.sock",
    routes: Sequence[web.RouteDef] = (),
    streams: Streams | None = None,
) -> AsyncIterator[Path]:
    """Serve the API and `routes`. Yield the path of the socket."""
    constant = b""

    async def respond(request: web.Request) -> web.Response:
        return web.Response(body=constant, headers={"Content-Type": "application/json"})

    app = make_app(_Node(manager, engine_url, streams or manager.streams))  # type: ignore[arg-type]
    app.router.add_routes([web.get("/constant", respond), *routes])
    with TemporaryDirectory() as folder:
        path = Path(folder) / "api.sock"
        server = Server(app, path)
        await server.start()
        try:
            async with (
                aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path))) as client,
                client.get("http://api/v1.44/services?status=true") as response,
            ):
                constant = await response.read()
            yield path
        finally:
            await server.stop()


async def in_other_process(work: Callable[..., Any], *arguments: Any) -> Any:
    context = multiprocessing.get_context("spawn")
    ours, theirs = context.Pipe()
    process = context.Process(target=_send, args=(theirs, work, arguments), daemon=True)
    process.start()
    try:
        return await asyncio.to_thread(ours.recv)
    finally:
        process.join()


def _send(connection: Any, work: Callable[..., Any], arguments: Sequence[Any]) -> None:
    connection.send(run_on_event_loop(work(*arguments)))


async def get_for(path: Path, target: str, seconds: float, connections: int = 4) -> tuple[float, int]:
    """Return the responses per second, and the size of a response in bytes."""
    count, size = 0, 0

    async def ask(client: aiohttp.ClientSession, end: float) -> None:
        nonlocal count, size
        while time.monotonic() < end:
            async with client.get(f"http://api{target}") as response:
                assert response.status == 200
                size = len(await response.read())
            count += 1

    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path))) as client:
        begin = time.monotonic()
        await asyncio.gather(*(ask(client, begin + seconds) for _ in range(connections)))
        return count / (time.monotonic() - begin), size


async def poll_for(path: Path, service: str, seconds: float) -> float:
    """Poll like the waiting commands. Return the responses per second."""
    filters = json.dumps({"_up-to-date": {"true": True}, "service": {service: True}})
    targets = (f"/services/{service}?insertDefaults=false", f"/tasks?filters={filters}", "/nodes")
    count = 0

    async def wait(client: aiohttp.ClientSession, end: float) -> None:
        nonlocal count
        while time.monotonic() < end:
            begin = time.monotonic()
            for target in targets:
                async with client.get(f"http://api/v1.44{target}") as response:
                    await response.read()
                count += 1
            await asyncio.sleep(max(0.0, begin + 1 / POLLS - time.monotonic()))

    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path))) as client:
        begin = time.monotonic()
        await asyncio.gather(*(wait(client, begin + seconds) for _ in range(WAITING)))
        return count / (time.monotonic() - begin)


async def update_labels(path: Path, service: str, count: int) -> tuple[list[float], list[float]]:
    """Return the milliseconds of each GET and POST together, and of each POST alone."""
    both, posts = [], []
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(path))) as client:
        for number in range(count):
            begin = time.monotonic()
            async with client.get(f"http://api/v1.44/services/{service}") as response:
                found = await response.json()
            middle = time.monotonic()
            found["Spec"]["Labels"] = {"number": str(number)}
            target = f"http://api/v1.44/services/{service}/update?version={found['Version']['Index']}"
            async with client.post(target, json=found["Spec"]) as response:
                assert response.status == 200, await response.text()
            end = time.monotonic()
            both.append(1000 * (end - begin))
            posts.append(1000 * (end - middle))
    return both, posts


def verdict(value: float, target: float, *, at_most: bool = False) -> dict[str, Any]:
    met = value <= target if at_most else value >= target
    return {"value": round(value, 2), "target": f"{'<=' if at_most else '>='} {target:g}", "met": met}


async def services(manager: Manager, path: Path) -> dict[str, Any]:
    rate, size = await in_other_process(get_for, path, "/v1.44/services?status=true", SECONDS)
    constant, _ = await in_other_process(get_for, path, "/constant", SECONDS)
    return {
        "lists_per_s": verdict(rate, SERVICES_PER_S),
        "bytes": size,
        "constant_per_s": round(constant, 1),
        "ratio_to_constant": round(rate / constant, 3),
    }


async def waiting(manager: Manager, path: Path) -> dict[str, Any]:
    """Measure the daemon's CPU use with and without waiting commands, in per cent of a core."""
    own, service = psutil.Process(), next(iter(manager.store.services()))
    idle = await _cpu_percent(own, asyncio.sleep(SECONDS))
    polling = asyncio.create_task(in_other_process(poll_for, path, service.id, SECONDS + 4))
    await asyncio.sleep(2)  # until the process has started
    busy = await _cpu_percent(own, asyncio.sleep(SECONDS))
    rate = await polling
    return {
        "commands": WAITING,
        "requests_per_s": round(rate, 1),
        "cpu_percent": verdict(busy, WAITING_CPU_PERCENT, at_most=True),
        "idle_cpu_percent": round(idle, 1),
    }


async def _cpu_percent(process: psutil.Process, period: Any) -> float:
    begin, used = time.monotonic(), sum(process.cpu_times()[:2])
    await period
    return 100 * (sum(process.cpu_times()[:2]) - used) / (time.monotonic() - begin)


async def label_updates(manager: Manager, path: Path) -> dict[str, Any]:
    """Measure label updates. For comparison, `fdatasync_ms` is the time to write and sync 512 bytes."""
    service, own = next(iter(manager.store.services())), psutil.Process()
    baseline = await asyncio.to_thread(_syncs, path.parent)
    used = sum(own.cpu_times()[:2])
    both, posts = await in_other_process(update_labels, path, service.id, UPDATES)
    used = sum(own.cpu_times()[:2]) - used
    baseline += await asyncio.to_thread(_syncs, path.parent)
    shown = summary(both)
    return {
        "pair_ms": shown,
        "post_ms": summary(posts),
        "daemon_cpu_ms_each": round(1000 * used / UPDATES, 2),
        "fdatasync_ms": summary(baseline),
        "p50_ms": verdict(shown["median"], UPDATE_MS, at_most=True),
        "per_s": verdict(1000 * len(both) / sum(both), UPDATES_PER_S),
    }


def _syncs(folder: Path) -> list[float]:
    taken = []
    with (folder / "baseline").open("ab", buffering=0) as file:
        for _ in range(UPDATES // 2):
            begin = time.monotonic()
            file.write(bytes(512))
            os.fdatasync(file.fileno())
            taken.append(1000 * (time.monotonic() - begin))
    return taken


async def measure(arguments: argparse.Namespace) -> dict[str, Any]:
    results: dict[str, Any] = {"services_count": arguments.services, "replicas": REPLICAS}
    parts = {"services": services, "waiting": waiting, "label_updates": label_updates}
    async with (
        leader(NODES) as (manager, authority, node_ids),
        agents_in_processes(authority, node_ids, 1),
    ):
        await until_ready(manager, NODES)
        for number in range(arguments.services):
            await _create(manager, f"service-{number}", REPLICAS)
        await wait_until(manager, partial(_running, manager, REPLICAS * arguments.services))
        async with serve_api(manager) as path:
            for name, part in parts.items():
                if not arguments.only or name in arguments.only:
                    results[name] = await part(manager, path)
                    report_progress(f"{name}: {results[name]}")
    return results


def _running(manager: Manager, count: int) -> bool:
    return sum(task.status.state is TaskState.RUNNING for task in manager.store.tasks()) >= count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--services", type=int, default=100)
    parser.add_argument("--only", action="append", help="measure only services, waiting or label_updates (repeatable)")
    arguments = parser.parse_args()
    configure(level="error")
    tune_interpreter()
    publish("api", run_on_event_loop(measure(arguments)))


if __name__ == "__main__":
    main()
