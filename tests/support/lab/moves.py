"""Observes and slows down the copies of volumes between the lab's hosts."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import psutil

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import TIMEOUT, wait_for
from worker.volumes.disk import COPIES


def inspect(cluster: Cluster, name: str, manager: str = "m1") -> Any:
    return wait_for(
        f"{manager} shows {name}", ignoring_errors(lambda: cluster.api(manager).get(f"/pyswarm/volumes/{name}"))
    )


def wait_for_end(cluster: Cluster, name: str, manager: str = "m1", timeout: float = 3 * TIMEOUT) -> Any:
    """Wait until the volume's move is done or has failed, and return the volume."""

    def ended() -> Any:
        volume = inspect(cluster, name, manager)
        return volume.get("Transfer", {}).get("Step") in ("done", "failed") and volume

    return wait_for(f"the move of {name} ends", ended, timeout)


def data_folder(host: Host, name: str) -> Path:
    return _store(host) / "volumes" / name / "_data"


def copy_folder(host: Host, name: str, copy_id: str) -> Path:
    return _store(host) / COPIES / name / copy_id


def _store(host: Host) -> Path:
    return host.disk / ("pyswarm/native" if host.native else "docker")


def receives(host: Host) -> bool:
    """Return whether rsync receives files on the host. `Host.processes` lacks it, because of its PID namespace."""
    with suppress(psutil.NoSuchProcess):
        return any("--daemon" in process.cmdline() for process in psutil.Process(host.pid).children(recursive=True))
    return False


def catch(what: str, condition: Callable[[], object]) -> None:
    """Do the same as `wait_for` for a condition that holds only briefly."""
    end = time.monotonic() + 3 * TIMEOUT
    while not condition():
        assert time.monotonic() < end, f"{what}: did not happen"
        time.sleep(0.005)


@contextmanager
def limited(host: Host, megabits: int) -> Iterator[None]:
    """Limit what the host sends per second."""
    limit = ("tbf", "rate", f"{megabits}mbit", "burst", f"{max(32, megabits)}kb", "latency", "20ms")
    host.run("tc", "qdisc", "replace", "dev", "eth0", "root", *limit)
    try:
        yield
    finally:
        if host.pid is not None:
            host.run("tc", "qdisc", "del", "dev", "eth0", "root", check=False)
