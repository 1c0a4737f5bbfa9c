"""Measures the CPU time of an idle leader without and with 1,000 cron jobs. Then all jobs are due in the same second.

No node satisfies the jobs' constraint, so the runs and their tasks are stored, but no container starts.
`python -m benchmarks.cron` prints JSON. It needs root.
"""

import time
from collections import Counter
from datetime import UTC, datetime
from typing import Any

import psutil

from benchmarks.fleet import cpu_seconds
from benchmarks.report import publish, report_progress
from benchmarks.sides import CONFIG
from benchmarks.target import Pyswarm, Target
from benchmarks.writes import cluster
from core.settings.cron import CRON, OVERLAP, Overlap
from pyswarm.client.connection import Client

JOBS = 1000
IDLE_SECONDS = 30.0
"""The cron scheduler wakes once in this time."""
_SETTLE = 5.0
"""Seconds before each measurement."""
_WATCHED = 10.0
"""The runs are counted this many seconds after their scheduled time."""


def job_spec(name: str, due: int) -> dict[str, Any]:
    """Return a job that runs daily at the time of day of `due` (seconds since the epoch)."""
    return {
        "Name": name,
        # The default policy would skip a second run of the same time, and so hide it.
        "Labels": {CRON: f"{datetime.fromtimestamp(due, UTC):%S %M %H} * * *", OVERLAP: Overlap.REPLACE},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "busybox:latest"},
            "Placement": {"Constraints": ["node.hostname==none"]},
        },
        "Mode": {"ReplicatedJob": {}},
    }


def idle_percent(target: Target) -> float:
    """Return the CPU use of the leader's daemon in percent of a core."""
    daemon = [psutil.Process(target.pids(target.leader())[0])]
    time.sleep(_SETTLE)
    before, begin = cpu_seconds(daemon), time.monotonic()
    time.sleep(IDLE_SECONDS)
    return round(100 * (cpu_seconds(daemon) - before) / (time.monotonic() - begin), 2)


def all_due(api: Client, due: int) -> dict[str, Any]:
    """Schedule all jobs for the second `due`. Count their runs, and measure how late the last task is created."""
    for job in api.get("/services"):
        spec = job_spec(job["Spec"]["Name"], due)
        api.post(f"/services/{job['ID']}/update", spec, {"version": job["Version"]["Index"]})
    if time.time() > due - 1:
        raise TimeoutError("the jobs' updates took until their scheduled time: stop other programs, and try again")
    time.sleep(due + _WATCHED - time.time())
    tasks = api.get("/tasks")
    runs = Counter(task["ServiceID"] for task in tasks)
    repeated = {job["ID"] for job in api.get("/services") if job["Cron"].get("PreviousRun") or runs[job["ID"]] > 1}
    delays = [datetime.fromisoformat(task["CreatedAt"]).timestamp() - due for task in tasks]
    return {
        "started": len(runs),
        "missed": JOBS - len(runs),
        "twice": len(repeated),
        "first_s": round(min(delays), 3),
        "last_s": round(max(delays), 3),
    }


def measure(target: Target) -> dict[str, Any]:
    idle = {"floor": idle_percent(target)}
    api, begin = target.api(target.leader()), time.time()
    for number in range(JOBS):
        api.post("/services/create", job_spec(f"job-{number}", int(begin) + 3600 + number))
    writing = time.time() - begin
    idle["jobs"] = idle_percent(target)
    report_progress(f"idle: {idle}; the jobs were created in {writing:.1f} s")
    return {"idle_cpu_percent": idle, "all_due": all_due(api, int(time.time() + 2 * writing + _SETTLE))}


def main() -> None:
    with cluster(Pyswarm, CONFIG) as target:
        publish("cron", measure(target))


if __name__ == "__main__":
    main()
