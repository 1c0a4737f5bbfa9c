"""Measures how long changes wait while `pyswarm node upgrade` brings five nodes from the last release to this version.

Run it with `python -m benchmarks.upgrade`, as root. It prints JSON. The nodes are Debian machines with systemd.

  command_s   the whole command, with the installations
  writes_s    the longest time in which no manager has accepted a write
  updates_s   from the first restart until no node holds up the update of an existing service
  floor_s     three restarts of a daemon, one after the other, until it responds; the command has three rounds
"""

import argparse
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count, pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from benchmarks.report import publish, report_progress
from core.errors import PyswarmError
from tests.support.lab.upgraded_shop import DEPLOY, compose_file
from tests.support.system.new_machines import Machines, new_machines
from tests.support.system.released_machines import MANAGERS, api_of, form_five_nodes, released_client, using
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

_PAUSE = 0.25
"""Seconds between two writes."""


def write_until(machines: Machines, done: Event) -> list[float]:
    """Write through the managers in turn. Return the times of the accepted writes."""
    accepted = []
    for number in count():
        if done.wait(_PAUSE):
            break
        with suppress(PyswarmError, OSError):
            client = api_of(machines, MANAGERS[number % len(MANAGERS)])
            client.post("/configs/create", {"Name": f"write{number}", "Data": "eA=="})
            accepted.append(time.monotonic())
    return accepted


def has_updated(machines: Machines) -> bool:
    """Ask for an update of `shop_web`, unless that is done. Return whether the leader has begun it."""
    with suppress(PyswarmError, OSError):
        client = api_of(machines, "m1")
        service = client.get("/services/shop_web")
        if service["Spec"]["TaskTemplate"].get("ForceUpdate"):
            return len(client.get("/tasks", {"filters": {"service": ["shop_web"]}})) > 4
        service["Spec"]["TaskTemplate"]["ForceUpdate"] = 1
        client.post("/services/shop_web/update", service["Spec"], {"version": service["Version"]["Index"]})
    return False


def time_until_updated(machines: Machines) -> float:
    wait_for("the update begins", lambda: has_updated(machines), timeout=600)
    return time.monotonic()


def restart_seconds(machines: Machines) -> float:
    begin = time.monotonic()
    machines.all["w1"].run("systemctl", "restart", "pyswarm")
    wait_for("the daemon responds", api_of(machines, "w1").is_up)
    return time.monotonic() - begin


def measure(machines: Machines, laptop: Laptop) -> dict[str, float]:
    done, restarts, begin = Event(), [], time.monotonic()
    with ThreadPoolExecutor() as pool, laptop.start("node", "upgrade") as command:
        writes = pool.submit(write_until, machines, done)
        for line in command.stderr:
            report_progress(f"{time.monotonic() - begin:5.1f} s  {line.rstrip()}")
            if line.endswith("restarting the daemon\n"):
                restarts.append(time.monotonic())
                if len(restarts) == 2:  # m1 has this version now
                    updated = pool.submit(time_until_updated, machines)
        end = time.monotonic()
        done.set()
    assert command.returncode == 0
    return {
        "command_s": end - begin,
        "writes_s": max(later - earlier for earlier, later in pairwise(writes.result())),
        "updates_s": updated.result() - restarts[0],
        "floor_s": 3 * restart_seconds(machines),
    }


def main() -> None:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter).parse_args()
    with TemporaryDirectory() as name:
        folder = Path(name)
        laptop = Laptop(folder)
        with new_machines(folder, laptop) as machines:
            with using(laptop, released_client(folder)):
                form_five_nodes(machines, laptop)
                laptop.pyswarm(*DEPLOY, stdin=compose_file("1", store_on="w1", image="app"))
            publish("upgrade", measure(machines, laptop))


if __name__ == "__main__":
    main()
