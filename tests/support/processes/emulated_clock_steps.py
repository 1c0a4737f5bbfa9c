"""Steps the system's clock under the only manager, and checks its schedules, its shown times and its data.

This is the program of a guest in QEMU, because it sets the clock. Its argument is the package `apparmor`.
"""

import json
import sys
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

from tests.support.processes.emulated_node import api, expect, failures, result, shell, start_node, status
from tests.support.waiting import wait_for

MINUTE = 60
DAY = 24 * 60 * MINUTE
_PERIOD = 30
_FIRST_MINUTE = 75
"""A leader removes no stack in its first minute, so a wrong clock must last longer to show that it deletes nothing."""
_PREVIEW = """
services:
  db:
    image: busybox
    command: sh -c 'date > /data/file && exec sleep 1000d'
    volumes: [data:/data]
volumes:
  data:
"""


def is_guest() -> bool:
    return Path("/run/busybox").exists() and "panic=-1 mitigations=off apparmor=" in Path("/proc/cmdline").read_text()


def step_clock(seconds: int) -> None:
    assert is_guest()
    time.clock_settime(time.CLOCK_REALTIME, time.time() + seconds)
    print(f"the clock has stepped by {seconds} s to {time.ctime()}", flush=True)


def until(what: str, condition: Callable[[], Any]) -> Any:
    return wait_for(what, lambda: time.sleep(2) or condition(), 900)


def seconds_of(shown: str) -> float:
    return datetime.fromisoformat(shown).timestamp()


def create_job(name: str, schedule: str) -> None:
    task = {"ContainerSpec": {"Image": "busybox", "Args": ["true"]}}
    spec = {"Name": name, "Labels": {"pyswarm.cron": schedule}, "Mode": {"ReplicatedJob": {}}, "TaskTemplate": task}
    api.post("/services/create", spec)


def runs_of(job: str) -> list[Any]:
    return list(api.get("/tasks", {"filters": json.dumps({"service": [job]})}))


def preview() -> tuple[list[int], list[str]]:
    """Return the process ids of the preview's tasks, and the contents of its volume."""
    tasks = [task for task in api.get("/tasks") if task["Spec"]["ContainerSpec"].get("Mounts")]
    pids = [task["Status"]["ContainerStatus"]["PID"] for task in tasks if task["DesiredState"] == "running"]
    return pids, [path.read_text() for path in Path("/var/lib/pyswarm").glob("native/volumes/preview_data/*/file")]


def set_up() -> None:
    Path("/run/preview.yml").write_text(_PREVIEW)
    flags = "--detach --resolve-image never --ttl 72h --compose-file /run/preview.yml"
    shell(f"{sys.executable} -m pyswarm stack deploy {flags} preview")
    until("the preview runs", lambda: runs_of("preview_db") and status("preview_db", "running") and preview()[1])
    create_job("often", f"*/{_PERIOD} * * * * *")
    create_job("daily", time.strftime("%M %H * * *", time.gmtime(time.time() + DAY / 2)))


def check_clock(name: str, kept: object, lasts: int = 0) -> None:
    """Check that the cluster follows the present clock, for at least `lasts` seconds."""
    since, began = time.time(), time.monotonic()
    earlier = {task["ID"] for task in runs_of("often")}

    def new_times() -> list[float]:
        return [seconds_of(task["ScheduledAt"]) for task in runs_of("often") if task["ID"] not in earlier]

    until("the frequent job runs on the new clock", lambda: any(since <= at <= time.time() for at in new_times()))
    until("the time has passed", lambda: time.monotonic() - began > lasts)
    expect(f"{name}: no burst of runs", len(new_times()) <= (time.monotonic() - began) / _PERIOD + 2, True)
    expect(f"{name}: a new task succeeds", result(name, "true"), "")
    (task,) = runs_of(name)
    shown = (seconds_of(task["CreatedAt"]), seconds_of(task["Status"]["Timestamp"]))
    expect(f"{name}: it shows the present time", all(since <= at <= time.time() + 1 for at in shown), True)
    expect(f"{name}: runs of the daily job", len(runs_of("daily")), 0)
    expect(f"{name}: the preview's task and data", preview(), kept)


def control_daemon(action: str) -> None:
    shell(f"systemctl {action} pyswarm")
    until("the daemon answers", api.is_up)
    until("the manager leads", lambda: api.get("/info")["Swarm"].get("Nodes"))


def main() -> None:
    start_node()
    shell(f"dpkg-deb --fsys-tarfile {sys.argv[1]} | tar -x --keep-directory-symlink -C /")
    set_up()
    kept = preview()

    step_clock(80 * DAY)
    check_clock("ahead", kept, lasts=_FIRST_MINUTE)
    step_clock(-80 * DAY)
    check_clock("back", kept)
    control_daemon("restart")
    check_clock("restarted", kept)

    for name, error in (("slow", -40 * MINUTE), ("fast", 80 * DAY)):
        shell("systemctl stop pyswarm")
        step_clock(error)
        control_daemon("start")
        check_clock(f"{name}-start", kept, lasts=_FIRST_MINUTE if error > 0 else 0)
        step_clock(-error)
        check_clock(f"{name}-corrected", kept)


if __name__ == "__main__":
    assert is_guest(), "run this only in the guest of tests/support/system/qemu.py"
    main()
    assert not failures, "\n".join(failures)
