"""Measures the CPU time of a manager with 10,000 tasks while a tab of `pyswarm dashboard` is open.

The manager is a real daemon with simulated containers. `python -m benchmarks.dashboard` prints JSON.
"""

import asyncio
import json
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import aiohttp
import psutil

from benchmarks.report import publish, report_progress
from pyswarm.client.connection import Client
from pyswarm.dashboard.daemon import Daemon
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[1]
MANAGER, PORT = "127.0.0.1:23770", 19378
SERVICES, REPLICAS = 100, 100
MORE = 10
"""While the benchmark changes the cluster, it adds this number of tasks to one service and removes them again, in
turns."""
SECONDS = 30.0


@contextmanager
def running(*command: str, **options: Any) -> Iterator[subprocess.Popen[str]]:
    process = subprocess.Popen([sys.executable, *command], cwd=ROOT, stdin=subprocess.DEVNULL, text=True, **options)
    try:
        yield process
    finally:
        process.terminate()
        process.wait()


async def fill(daemon: Daemon) -> None:
    """Create a cluster with all services, and wait until their tasks run."""
    Client(daemon.host).post("/swarm/init", {"ListenAddr": MANAGER, "AdvertiseAddr": MANAGER})
    task = {"ContainerSpec": {"Image": "registry.example.com/shop/backend:1.4.2"}}
    for number in range(SERVICES):
        mode = {"Replicated": {"Replicas": REPLICAS}}
        Client(daemon.host).post("/services/create", {"Name": f"service-{number}", "TaskTemplate": task, "Mode": mode})
    while True:
        services = await daemon.get("/services", {"status": True})
        if sum(service["ServiceStatus"]["RunningTasks"] for service in services) == SERVICES * REPLICAS:
            return
        await asyncio.sleep(1)


@asynccontextmanager
async def changing(daemon: Daemon) -> AsyncIterator[None]:
    """Scale a service each second during the block."""

    async def change() -> None:
        for number in range(10**6):
            service = await daemon.get("/services/service-0")
            service["Spec"]["Mode"] = {"Replicated": {"Replicas": REPLICAS + number % 2 * MORE}}
            version = {"version": service["Version"]["Index"]}
            Client(daemon.host).post(f"/services/{service['ID']}/update", service["Spec"], version)
            await asyncio.sleep(1)

    work = asyncio.create_task(change())
    try:
        yield
    finally:
        work.cancel()
        with suppress(asyncio.CancelledError):
            await work


@asynccontextmanager
async def tab(token: str, port: int = PORT) -> AsyncIterator[None]:
    """Keep the dashboard's start page open during the block."""
    base = f"http://127.0.0.1:{port}"
    async with aiohttp.ClientSession() as session:
        async with session.post(f"{base}/session", json={"token": token}) as response:
            key = (await response.json())["key"]
        async with session.ws_connect(f"{base}/live", headers={"Origin": base}) as socket:
            await socket.send_str(json.dumps({"key": key, "page": "/"}))

            async def read() -> None:
                async for _ in socket:
                    pass

            reading = asyncio.create_task(read())
            try:
                yield
            finally:
                reading.cancel()


async def percent(*processes: subprocess.Popen[str]) -> list[float]:
    """Return how much of a core each process uses."""
    await asyncio.sleep(5)
    watched = [psutil.Process(process.pid) for process in processes]
    before, begin = [sum(process.cpu_times()[:2]) for process in watched], time.monotonic()
    await asyncio.sleep(SECONDS)
    seconds = time.monotonic() - begin
    after = [sum(process.cpu_times()[:2]) for process in watched]
    return [round(100 * (last - first) / seconds, 1) for first, last in zip(before, after, strict=True)]


async def measure(folder: Path) -> dict[str, list[float]]:
    """Return the CPU use of the daemon and, if it runs, of the dashboard."""
    path, found = folder / "pyswarm.sock", {}
    flags = ("--state-dir", str(folder / "state"), "--socket", str(path), "--metrics-addr", "")
    daemon_command = ("-m", "tests.support.processes.engineless_daemon", "m1", "daemon", *flags)
    with running(*daemon_command, stderr=subprocess.DEVNULL) as manager:
        await eventually("the daemon runs", path.exists)
        daemon = Daemon(str(path))
        await fill(daemon)
        found["no dashboard"] = await percent(manager)
        async with changing(daemon):
            found["no dashboard, a service is scaled each second"] = await percent(manager)
        command = ("-m", "pyswarm", "--host", daemon.host, "dashboard", "--port", str(PORT))
        with running(*command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as dashboard:
            assert dashboard.stdout is not None
            async with tab(dashboard.stdout.readline().strip().partition("#")[2]):
                found["one tab"] = await percent(manager, dashboard)
                async with changing(daemon):
                    found["one tab, a service is scaled each second"] = await percent(manager, dashboard)
        await daemon.close()
    return found


def main() -> None:
    with TemporaryDirectory() as folder:
        results = asyncio.run(measure(Path(folder)))
    report_progress(json.dumps(results))
    publish("dashboard", results)


if __name__ == "__main__":
    main()
