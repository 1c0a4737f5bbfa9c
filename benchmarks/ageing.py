"""Plays a year of use on one server, with this version and with version 0.7.0. It prints JSON.

The daemon and the commands are real, and containers and networks are simulated. There are no routes.

Ten stacks of five services get 2,000 deployments, each with a changed config. Meanwhile, cron jobs run 50,000 times,
200 previews come and go, 200 commands time out, and a dashboard is open. The daemon is measured on the first day,
after each half, and after a restart.

Run it with `python -m benchmarks.ageing`. Times are the daemon's CPU times. `growth` is the difference between the end
and the first day.
"""

import argparse
import asyncio
import shlex
import statistics
import subprocess
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil
import yaml
from aiohttp import web

from benchmarks.dashboard import running, tab
from benchmarks.report import publish, report_progress
from core.settings.cron import CRON, PAUSED
from pyswarm.common import api
from tests.support.commands.pyswarm_here import pyswarm
from tests.support.ports import free_port
from tests.support.processes.engineless_daemon import JOB_IMAGE, OVERLAY_HOST
from tests.support.servers.versions import PROJECT, Daemon, unpack_last_release
from tests.support.waiting import wait_for

DAYS = 200
"""Working days of a year. The next two numbers are for one day."""
DEPLOYMENTS, CRON_RUNS = 10, 250
STACKS = 10
JOBS = 25
_REST = 35.0
"""Seconds before memory and descriptors are counted. Unused connections end in this time."""

Figures = dict[str, float]


class Engine:
    """A Docker Engine that reports each container as running, and is down for all other calls."""

    def __init__(self) -> None:
        self.is_stalled = False

    @asynccontextmanager
    async def serving(self, path: Path) -> AsyncIterator[None]:
        app = web.Application()
        app.router.add_get("/_ping", self._ping)
        app.router.add_get("/{version}/containers/{name}/json", self._inspect)
        app.router.add_route("*", "/{path:.*}", self._disconnect)
        runner = web.AppRunner(app)
        await runner.setup()
        try:
            await web.UnixSite(runner, str(path)).start()
            yield
        finally:
            await runner.cleanup()

    async def _disconnect(self, request: web.Request) -> web.Response:
        request.protocol.force_close()
        return web.Response()

    async def _ping(self, _: web.Request) -> web.Response:
        return web.Response(text="OK", headers={"Api-Version": "1.41"})

    async def _inspect(self, _: web.Request) -> web.Response:
        if self.is_stalled:
            await asyncio.sleep(5)
        return web.json_response({"State": {"Running": True}, "Config": {}})


class Server:
    """One daemon with the code in the folder `source`, and its user."""

    def __init__(self, folder: Path, source: Path) -> None:
        self.engine = Engine()
        addr = f"127.0.0.1:{free_port(3)}"
        self.daemon = Daemon(OVERLAY_HOST, addr, folder / "m1", source, f"unix://{folder}/engine")
        self._folder = folder
        self._deployments = 0

    def run(self, command: str) -> None:
        done = pyswarm(f"--host {self.daemon.client.host} {command}")
        assert done.exit == 0 or not done.stderr, done  # `status` also exits with 1 for findings

    def fill(self) -> None:
        self.daemon.init()
        for number in range(STACKS):
            self.deploy(f"s{number}")
        job = {
            "Labels": {CRON: "* * * * * *", PAUSED: "true"},
            "Mode": {"ReplicatedJob": {}},
            "TaskTemplate": {"ContainerSpec": {"Image": JOB_IMAGE}},
        }
        for number in range(JOBS):
            self.daemon.client.post("/services/create", {"Name": f"job{number}", **job})

    def deploy(self, stack: str = "") -> None:
        """Deploy a new config for two of five services. By default, the stacks take turns."""
        self._deployments += 1
        plain = {"image": "example/app", "deploy": {"update_config": {"monitor": "10ms"}}}
        variables = {f"VARIABLE_{number}": f"the value of variable {number}" for number in range(25)}
        changing = plain | {"environment": variables, "configs": ["settings"]}
        services = {"front": changing, "back": changing, "search": plain, "queue": plain, "store": plain}
        (self._folder / "settings").write_text(f"release = {self._deployments}\n" * 200)
        file = self._folder / "compose.yml"
        file.write_text(yaml.safe_dump({"services": services, "configs": {"settings": {"file": "./settings"}}}))
        name = stack or f"s{self._deployments % STACKS}"
        self.run(f"stack deploy --resolve-image never -c {shlex.quote(str(file))} {name}")

    def play_day(self) -> None:
        for _ in range(DEPLOYMENTS):
            self.deploy()
        preview = f"preview{self._deployments}"
        self.deploy(preview)
        self.run(f"stack rm {preview}")
        self.engine.is_stalled = True
        self.run("status")
        self.engine.is_stalled = False

    def run_jobs(self) -> None:
        """Let the cron jobs run each second, until they have had the runs of a day."""
        wanted = self._runs() + CRON_RUNS
        self._set_paused("false")
        while self._runs() < wanted:
            time.sleep(1)
        self._set_paused("true")

    def _jobs(self) -> list[api.Service]:
        return [service for service in self.daemon.client.get("/services") if "Cron" in service]

    def _runs(self) -> int:
        return sum(job["Cron"]["Run"]["Iteration"] for job in self._jobs() if "Run" in job["Cron"])

    def _set_paused(self, value: str) -> None:
        for job in self._jobs():
            spec = {**job["Spec"], "Labels": {**job["Spec"]["Labels"], PAUSED: value}}
            self.daemon.client.post(f"/services/{job['ID']}/update", spec, {"version": job["Version"]["Index"]})

    def measure(self) -> Figures:
        deployment = self._cpu_ms(self.deploy)
        status = self._cpu_ms(partial(self.run, "status"))
        time.sleep(_REST)
        process = psutil.Process(self.daemon.pid)
        memory = process.memory_info()
        files = (self._folder / "m1/state").rglob("*")
        figures = {
            "anonymous_mb": round((memory.rss - memory.shared) / 2**20, 1),
            "threads": process.num_threads(),
            "descriptors": process.num_fds(),
            "state_mb": round(sum(file.stat().st_size for file in files) / 2**20, 1),
            "configs": len(self.daemon.client.get("/configs")),
            "tasks": len(self.daemon.client.get("/tasks")),
            "deployment_ms": deployment,
            "status_ms": status,
        }
        report_progress(f"after {self._deployments} deployments: {figures}")
        return figures

    def restart(self) -> Figures:
        """Restart the daemon. Its simulated containers end with it, so wait until their successors have settled."""
        old = self._running_tasks()
        self.daemon.stop()
        self.daemon.start()
        wait_for("the daemon leads", self.daemon.leads)
        seconds = self._cpu_seconds()
        wait_for("the tasks are replaced", lambda: len(self._running_tasks() - old) == len(old))
        time.sleep(_REST)
        return {"restart_s": round(seconds, 2)}

    def _running_tasks(self) -> set[str]:
        return {task["ID"] for task in self.daemon.client.get("/tasks") if task["Status"]["State"] == "running"}

    def _cpu_ms(self, action: Callable[[], None]) -> int:
        times = []
        for _ in range(STACKS):
            before = self._cpu_seconds()
            action()
            times.append(self._cpu_seconds() - before)
        return round(1000 * statistics.median(times))

    def _cpu_seconds(self) -> float:
        return sum(psutil.Process(self.daemon.pid).cpu_times()[:2])


@asynccontextmanager
async def open_dashboard(host: str) -> AsyncIterator[None]:
    port = free_port()
    command = ("-m", "pyswarm", "--host", host, "dashboard", "--port", str(port))
    with running(*command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as dashboard:
        assert dashboard.stdout is not None
        async with tab(dashboard.stdout.readline().strip().partition("#")[2], port):
            yield


async def play(source: Path, scale: float) -> dict[str, Figures]:
    """Play the share `scale` of a year, but at least two days. Return the figures of each measurement."""
    with TemporaryDirectory() as folder:
        server = Server(Path(folder), source)
        async with server.engine.serving(Path(folder) / "engine"):
            try:
                return await _play(server, days_of_half=max(1, round(scale * DAYS / 2)))
            except Exception:
                report_progress(server.daemon.log[-5000:])
                raise
            finally:
                server.daemon.stop()


async def _play(server: Server, days_of_half: int) -> dict[str, Figures]:
    def restarted() -> Figures:
        return server.restart() | server.measure()

    await asyncio.to_thread(server.daemon.start)
    await asyncio.to_thread(server.fill)
    found = {"first_day": await asyncio.to_thread(restarted)}
    for moment in ("middle", "end"):
        async with open_dashboard(server.daemon.client.host):
            for _ in range(days_of_half):
                await asyncio.gather(asyncio.to_thread(server.play_day), asyncio.to_thread(server.run_jobs))
        found[moment] = await asyncio.to_thread(server.measure)
    found["restarted"] = await asyncio.to_thread(restarted)
    found["growth"] = {name: round(value - found["first_day"][name], 1) for name, value in found["end"].items()}
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--scale", type=float, default=1.0, help="the share of a year, such as 0.1")
    parser.add_argument("--only", action="append", choices=("released", "current"))
    options = parser.parse_args()
    with TemporaryDirectory() as folder:
        sources = {"released": unpack_last_release(Path(folder)), "current": PROJECT}
        results = {name: asyncio.run(play(sources[name], options.scale)) for name in options.only or sources}
    publish("ageing", results)


if __name__ == "__main__":
    main()
