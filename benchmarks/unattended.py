"""Measures what messages and the cluster's own backups cost an idle leader, and how soon a lost node is reported.

`python -m benchmarks.unattended FOLDER` needs root, and prints JSON. FOLDER has the source of an earlier commit. Its
cluster runs at the same time and has the same services. The CPU time includes the daemon's finished child processes.
"""

import argparse
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import psutil

from benchmarks.report import publish, report_progress
from tests.support.lab.cluster import HOST_NETWORK, Cluster, new_hosts
from tests.support.lab.cluster_actions import GATEWAY, add_target
from tests.support.lab.volumes import power_on
from tests.support.servers.receivers import Receiver, web_hook
from tests.support.waiting import wait_for

SERVICES = 20
LEADERS = {"now": ("m1", "w1"), "before": ("m2", "w2")}


def idle_cpu(cluster: Cluster, seconds: float) -> dict[str, float]:
    daemons = {name: psutil.Process(cluster.daemon(leader)) for name, (leader, _) in LEADERS.items()}
    before = {name: sum(daemon.cpu_times()[:4]) for name, daemon in daemons.items()}
    time.sleep(seconds)
    return {
        name: round((sum(item.cpu_times()[:4]) - before[name]) / seconds * 100, 2) for name, item in daemons.items()
    }


def time_to_report(cluster: Cluster, hook: Receiver) -> float:
    hook.messages.clear()
    cluster.host("w1").poweroff()
    begin = time.monotonic()
    wait_for("the message", lambda: "Problem: node w1" in hook.titles, 300)
    seconds = time.monotonic() - begin
    power_on(cluster, "w1")
    return round(seconds, 1)


def measure(earlier: Path, seconds: float) -> dict[str, Any]:
    with new_hosts(managers=2, workers=2) as cluster, web_hook(GATEWAY) as hook, TemporaryDirectory() as folder:
        for name in LEADERS["before"]:
            cluster.start_daemon_from(earlier, name)
        for leader, worker in LEADERS.values():
            cluster.init(leader)
            cluster.join(worker, "worker", leader)
            for number in range(SERVICES):
                flags = ("--detach", "--name", f"s{number}", *HOST_NETWORK)
                cluster.pyswarm(leader, "service", "create", *flags, "busybox", "sleep", "100000")
        add_target(cluster, Path(folder, "offsite"), "_cluster")
        cluster.pyswarm("m1", "update", "--backup", "offsite every=1h")
        cluster.pyswarm("m1", "notify", "add", "team", hook.url)
        cluster.pyswarm("m1", "notify", "add", "--heartbeat", "watch", hook.heartbeat_url)
        time.sleep(70)  # the daemons load their remaining modules after a minute
        report_progress("the clusters are idle")
        return {"leader_cpu_percent": idle_cpu(cluster, seconds), "lost_node_reported_s": time_to_report(cluster, hook)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--seconds", type=float, default=120)
    arguments = parser.parse_args()
    publish("unattended", measure(arguments.folder.resolve(), arguments.seconds))


if __name__ == "__main__":
    main()
