"""Measures pyswarm on five hosts, and then Docker's own swarm mode on the same hosts.

`python -m benchmarks.cluster [--peer docker|none] [--only NAME]...` prints JSON. It needs root.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.report import summary
from benchmarks.sides import Measure, compare, run_together
from benchmarks.target import Target, engine_of
from core.clock import SECOND
from core.errors import PyswarmError
from pyswarm.client.connection import Client
from pyswarm.tools.dev import Host

_NEVER = 60.0
_HANDOVER_BACKOFF = 30.0
"""Seconds after which a manager may hand over for the second time."""
_STALL_AFTERMATH = 15.0
"""Seconds in which a node that is back from a stall connects again, and stops the tasks that it has lost."""


def one_replica(target: Target) -> dict[str, Any]:
    api = target.api(target.leader())
    assigned, running = [], []
    for number in range(10):
        begin = time.monotonic()
        service = target.create(api, f"one-{number}", 1)
        target.wait(lambda service=service: any(t.get("NodeID") for t in target.tasks(api, service)), pause=0.001)
        assigned.append(time.monotonic() - begin)
        target.wait(lambda service=service: target.running(api, service) == 1, pause=0.005)
        running.append(time.monotonic() - begin)
        target.remove(api, service)
    return {"assigned_s": summary(assigned), "running_s": summary(running)}


def fifty_replicas(target: Target) -> dict[str, Any]:
    """Measure the seconds until 50 replicas run, and the seconds that the engines alone need for 50 containers."""
    api = target.api(target.leader())
    service_seconds, bare_seconds = [], []
    for number in range(3):
        begin = time.monotonic()
        service = target.create(api, f"fifty-{number}", 50)
        target.wait(lambda service=service: target.running(api, service) == 50, pause=0.1)
        service_seconds.append(time.monotonic() - begin)
        target.remove(api, service)
        bare_seconds.append(_bare_engines(target.hosts, 50))
    return {"service_s": summary(service_seconds), "bare_engines_s": summary(bare_seconds)}


def _bare_engines(hosts: Sequence[Host], count: int) -> float:
    body = {"Image": "busybox:latest", "Cmd": ["sleep", "100000"]}
    started: list[tuple[Client, str]] = []

    def work(api: Client, share: int) -> None:
        for _ in range(share):
            container = api.post("/containers/create", body)["Id"]
            api.post(f"/containers/{container}/start")
            started.append((api, container))

    per_thread = max(1, count // len(hosts) // 2)
    seconds = run_together([partial(work, engine_of(host), per_thread) for host in hosts for _ in range(2)])
    for api, container in started:
        api.delete(f"/containers/{container}", {"force": True})
    return seconds


def worker_lost(target: Target) -> dict[str, Any]:
    """Measure the seconds from a worker's power cut until all replicas run on other nodes."""
    return {"s": summary([_replace_after_power_cut(target, f"moving-{number}", 10) for number in range(3)])}


def single_task_lost(target: Target) -> dict[str, Any]:
    """Measure `worker_lost` for a service with one replica, which is stop-first by default."""
    on_worker = {"Constraints": ["node.role==worker"]}
    seconds = [_replace_after_power_cut(target, f"single-{number}", 1, Placement=on_worker) for number in range(3)]
    return {"s": summary(seconds)}


def _replace_after_power_cut(target: Target, name: str, replicas: int, **template: Any) -> float:
    """Create a service, and cut the power of a worker that has its tasks. Return the seconds until all run again."""
    api = target.api(target.leader())
    service = _run_service(target, api, name, replicas, **template)
    used = {task["NodeID"] for task in target.tasks(api, service)}
    lost = next(node for node in api.get("/nodes") if node["ID"] in used and node["Spec"]["Role"] == "worker")
    victim = target.lab.host(lost["Description"]["Hostname"])
    begin = time.monotonic()
    victim.poweroff()

    def moved() -> bool:
        tasks = target.tasks(api, service)
        alive = [t for t in tasks if t["Status"]["State"] == "running" and t["DesiredState"] == "running"]
        return sum(task["NodeID"] != lost["ID"] for task in alive) == replicas

    target.wait(moved, pause=0.02)
    seconds = time.monotonic() - begin
    victim.boot()
    victim.wait_for_engine()
    target.wait(lambda: target.count_ready() == len(target.hosts), pause=0.1)
    target.remove(api, service)
    return seconds


def stall(seconds: float, target: Target) -> dict[str, Any]:
    """Count the containers of a worker that are stopped after its daemon was suspended for `seconds`.

    In each of three rounds, each node has one of a service's replicas and one service with a single task.
    """
    api = target.api(target.leader())
    victim = target.lab.host("w2")
    containers = 0
    killed = 0
    for number in range(3):
        services = []
        for index, replicas in enumerate([len(target.hosts)] + [1] * len(target.hosts)):
            services.append(_run_service(target, api, f"stalled-{number}-{index}", replicas))
        before = _running_containers(victim)
        target.stall_daemon(victim, seconds)
        time.sleep(_STALL_AFTERMATH)
        target.wait(lambda: target.count_ready() == len(target.hosts), pause=0.1)
        containers += len(before)
        killed += len(before - _running_containers(victim))
        for service in services:
            target.remove(api, service)
        target.wait(lambda: not _running_containers(victim), pause=0.1)
    return {"containers": containers, "killed": killed}


def _run_service(target: Target, api: Client, name: str, replicas: int, **template: Any) -> str:
    """Create a service, wait until its tasks run, and return its id."""
    service = target.create(api, name, replicas, **template)
    target.wait(lambda: target.running(api, service) == replicas, pause=0.05)
    return service


def _running_containers(host: Host) -> set[str]:
    return {container["Id"] for container in engine_of(host).get("/containers/json")}


def worker_lost_same_heartbeat(target: Target) -> dict[str, Any]:
    """Measure `worker_lost` with a heartbeat period of 1 s, which is pyswarm's default. Docker's default is 5 s."""
    default = _set_heartbeat_period(target, SECOND)
    try:
        time.sleep(2 * default / SECOND)  # a node learns the new period with its next heartbeat
        return worker_lost(target)
    finally:
        _set_heartbeat_period(target, default)


def _set_heartbeat_period(target: Target, nanoseconds: int) -> int:
    """Set the cluster's heartbeat period, and return the previous one."""
    api = target.api(target.leader())
    cluster = api.get("/swarm")
    previous: int = cluster["Spec"]["Dispatcher"]["HeartbeatPeriod"]
    cluster["Spec"]["Dispatcher"]["HeartbeatPeriod"] = nanoseconds
    api.post("/swarm/update", cluster["Spec"], {"version": cluster["Version"]["Index"]})
    return previous


def leader_killed(target: Target) -> dict[str, Any]:
    """Measure the seconds from kill -9 of the leader until another manager accepts a write."""
    seconds = []
    for number in range(5):
        leader = target.leader()
        other = next(host for host in target.hosts if host.name.startswith("m") and host.name != leader.name)
        api = target.api(other)
        begin = time.monotonic()
        target.kill_daemon(leader)

        def write(api: Client = api, number: int = number) -> str:
            return target.create(api, f"after-{number}-{time.monotonic_ns()}", 0)

        target.wait(write, pause=0.02)
        seconds.append(time.monotonic() - begin)
        target.start_daemon(leader)
        target.wait(lambda: target.count_ready() == len(target.hosts), pause=0.1)
    return {"s": summary(seconds)}


def leader_deaf(target: Target) -> dict[str, Any]:
    """Measure the seconds from closing the leader's port 2377 until another manager accepts a write. 60 means never."""
    rule, seconds = ("INPUT", "-i", "eth0", "-p", "tcp", "--dport", "2377", "-j", "DROP"), []
    for _ in range(3):
        leader = target.leader()
        other = next(host for host in target.hosts if host.name.startswith("m") and host.name != leader.name)
        api = target.api(other)
        leader.run("iptables", "-I", *rule)
        begin = time.monotonic()
        while time.monotonic() < begin + _NEVER:
            with suppress(PyswarmError, OSError):
                target.create(api, f"after-{time.monotonic_ns()}", 0)
                break
            time.sleep(0.02)
        seconds.append(min(time.monotonic() - begin, _NEVER))
        leader.run("iptables", "-D", *rule)
        time.sleep(_HANDOVER_BACKOFF)
        target.wait(lambda: target.count_ready() == len(target.hosts), pause=0.1)
    return {"s": summary(seconds)}


def footprint(target: Target) -> dict[str, Any]:
    leader = target.leader()
    time.sleep(5)
    before = {pid: _cpu_seconds(pid) for pid in target.pids(leader)}
    time.sleep(20)
    idle = {pid: (_cpu_seconds(pid) - used) / 20 * 100 for pid, used in before.items()}
    return {
        "leader": leader.name,
        "leader_idle_cpu_percent": round(sum(idle.values()), 2),
        "processes": target.processes,
    }


def _cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / 100


MEASURES: dict[str, Measure] = {
    "footprint": footprint,
    "one_replica": one_replica,
    "fifty_replicas": fifty_replicas,
    "worker_lost": worker_lost,
    "worker_lost_same_heartbeat": worker_lost_same_heartbeat,
    "single_task_lost": single_task_lost,
    "stall_4s": partial(stall, 4),
    "stall_10s": partial(stall, 10),
    "leader_killed": leader_killed,
    "leader_deaf": leader_deaf,
}

if __name__ == "__main__":
    compare("cluster", __doc__, MEASURES)
