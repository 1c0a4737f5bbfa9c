"""Deploys new versions of the shop in the background, one at a time."""

import subprocess
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.support.lab.cluster import PYSWARM, Cluster
from tests.support.lab.engine_log import clock

_PROJECT = Path(__file__).parent / "shop"
_COMMAND_SECONDS = 900


class Deployment(NamedTuple):
    version: int
    host: str
    began: float
    ended: float
    exit_code: int
    output: str

    def __str__(self) -> str:
        times = f"from {clock(self.began)} to {clock(self.ended)}"
        return f"deployment of v{self.version} on {self.host} {times}: exit code {self.exit_code}"


class Deployments:
    """The output of each command is also in a file in `folder`."""

    def __init__(self, cluster: Cluster, folder: Path, pool: ThreadPoolExecutor) -> None:
        self._cluster = cluster
        self._folder = folder
        self._pool = pool
        self._started: list[Future[Deployment]] = []

    @property
    def ended(self) -> list[Deployment]:
        return [future.result() for future in self._started if future.done()]

    @property
    def is_running(self) -> bool:
        return not all(future.done() for future in self._started)

    def start(self, host: str, delay: float = 0) -> None:
        """Run `stack deploy` for the next version on `host`, after `delay` seconds."""
        version = len(self._started) + 1
        self._started.append(self._pool.submit(self._deploy, version, host, delay))

    def wait(self) -> Deployment:
        """Wait for the last deployment, and return it."""
        return self._started[-1].result()

    def _deploy(self, version: int, host: str, delay: float) -> Deployment:
        time.sleep(delay)
        place = ("env", "-C", str(_PROJECT), f"VERSION={version}")
        limit = ("timeout", "--foreground", str(_COMMAND_SECONDS))
        deploy = (PYSWARM, "stack", "deploy", "--resolve-image=never", "shop")
        command = self._cluster.host(host).command(*place, *limit, *deploy)
        file = self._folder / f"deployment-{version}.log"
        began = time.time()
        with file.open("w") as output:
            exit_code = subprocess.call(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        return Deployment(version, host, began, time.time(), exit_code, file.read_text())
