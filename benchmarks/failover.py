"""Measures how long examples/failover accepts no writes, and what its replication costs. It prints JSON.

Run it with `python -m benchmarks.failover`, as root. Each way gets three new hosts, whose data are on the disk:

  pyswarm  the example, with a published port for `db`
  plain    the same image and configuration with `docker run`: fixed addresses, and an HAProxy on each host
  single   one PostgreSQL of that image, on a host of `plain`

A client inserts two rows a second, each on a new connection to a host that stays on. An outage is the longest time
between two acknowledgements. `primary`, `sync` and `async` are power cuts of the member with this role, and `switch` is
SIGTERM to the primary, as in a drain or an update. `promotion_s` is the time until its successor is promoted.
pgbench inserts one row in each transaction. Memory is the PSS of the idle containers on the host that needs most.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections import defaultdict
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from benchmarks.report import publish, report_progress, summary
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import PYSWARM, Cluster
from tests.support.lab.databases import PSQL, TIMEOUT
from tests.support.lab.failover import three_hosts
from tests.support.lab.images import EXAMPLES
from tests.support.lab.patroni import ETCD, SERVICE_LABEL, Members, run_psql
from tests.support.lab.writes import steady_writes
from tests.support.waiting import wait_for

EXAMPLE = EXAMPLES / "failover"
PORT = 8432
SINGLE_PORT = 8433
PORTS = {
    "db-etcd": ["2379:2379", "2380:2380"],
    "db-postgres": ["5432:5432", "8008:8008"],
    "db": [f"0.0.0.0:{PORT}:5432"],
}
USER_ID = 5432
CREATE = "CREATE TABLE rows (id uuid PRIMARY KEY DEFAULT gen_random_uuid())"
INSERT = "INSERT INTO rows DEFAULT VALUES RETURNING id"


def members_of(hosts: Cluster) -> Members:
    return Members({host.name: host for host in hosts.hosts})


def start_with_pyswarm(hosts: Cluster, folder: Path) -> None:
    """Deploy the example, and copy its secrets to `folder`."""
    hosts.form()
    (folder / "port.yml").write_text(json.dumps({"services": {"db": {"ports": PORTS["db"]}}}))
    files = ("-c", str(EXAMPLE / "compose.yml"), "-c", str(folder / "port.yml"))
    variables = ("env", f"PATH={Path(PYSWARM).parent}:{os.defpath}", "DB_BASE_IMAGE=patroni-base")
    m1 = hosts.host("m1")
    m1.run(*variables, str(EXAMPLE / "create-secrets"), "shop")
    m1.run(*variables, "pyswarm", "stack", "deploy", "--resolve-image=never", *files, "shop", timeout=700)
    shutil.copytree(members_of(hosts).root("m1") / "run/secrets", folder / "secrets")
    shutil.chown(folder / "secrets/db-certificate", USER_ID)


def start_plain(hosts: Cluster, folder: Path) -> None:
    # Without a resolver, HAProxy reads the members' addresses from /etc/hosts.
    proxy = re.sub(r".*default-server resolvers.*\n", "", (EXAMPLE / "haproxy.cfg").read_text())
    (folder / "haproxy.cfg").write_text(proxy)
    flags = [
        f"--volume={folder}/secrets:/run/secrets:ro",
        f"--volume={folder}/haproxy.cfg:/etc/haproxy.cfg:ro",
        f"--volume={EXAMPLE}/patroni.yml:/etc/patroni.yml:ro",
    ]
    for slot, host in enumerate(hosts.hosts, 1):
        host.run("docker", "build", "--build-arg=BASE=patroni-base", "--tag=db", str(EXAMPLE), timeout=300)
        flags += [f"--add-host={name}-{slot}:{host.address}" for name in ("db-etcd", "db-postgres")]
    for name in PORTS:
        for slot, host in enumerate(hosts.hosts, 1):
            host.run("docker", "run", "--detach", "--init", "--restart=always", *flags, *run_arguments(name, slot))
            host.run("sync", "--file-system", "/var/lib/docker")


def run_arguments(name: str, slot: int) -> list[str]:
    """Translate a service of the example into arguments of `docker run`."""
    compose = (EXAMPLE / "compose.yml").read_text().replace("{{.Task.Slot}}", str(slot)).replace("$$", "$")
    service = yaml.safe_load(compose)["services"][name]
    check = service["healthcheck"]
    return [
        f"--hostname={name}-{slot}",
        f"--label={SERVICE_LABEL}=shop_{name}",
        f"--volume={name}:/data",
        f"--health-cmd={' '.join(check['test'][1:])}",
        f"--health-interval={check['interval']}",
        *(f"--publish={ports}" for ports in PORTS[name]),
        *(f"--env={key}={value}" for key, value in service["environment"].items()),
        "db",
        *service.get("entrypoint", ()),
        *service["command"],
    ]


def start_single(host: Host, folder: Path) -> str:
    """Return the new server's connection string."""
    script = """
        initdb --data-checksums --username=postgres --pwfile=/run/secrets/db-password /data/single
        echo host all all all scram-sha-256 >>/data/single/pg_hba.conf
        exec postgres -D /data/single -h 0.0.0.0
    """
    flags = (f"--publish={SINGLE_PORT}:5432", "--volume=single:/data", f"--volume={folder}/secrets:/run/secrets:ro")
    host.run("docker", "run", "--detach", *flags, "db", "sh", "-ec", script)
    return connection(host, folder, SINGLE_PORT)


def connection(host: Host, folder: Path, port: int = PORT) -> str:
    password = (folder / "secrets/db-password").read_text()
    return f"host={host.address} port={port} user=postgres password={password} sslmode=disable connect_timeout=3"


def memory_mb(host: Host) -> float:
    kilobytes = 0
    for process in host.path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # the process has ended
            if process.stat().st_uid == USER_ID:
                kilobytes += sum(map(int, re.findall(r"\nPss: +(\d+)", (process / "smaps_rollup").read_text())))
    return kilobytes / 1024


def commits(server: str, rounds: int) -> dict[str, Any]:
    """Create the table, and measure one client and eight."""

    def rate(clients: int) -> float:
        command = ["pgbench", "--no-vacuum", "--file=-", "--time=5", f"--client={clients}", server]
        output = subprocess.run(command, input=INSERT, stdout=subprocess.PIPE, text=True, check=True).stdout
        return float(re.findall(r"tps = (\S+)", output)[0])

    wait_for("the database responds", lambda: subprocess.run(["pg_isready", "-qd", server]).returncode == 0)
    run_psql([*PSQL, "--command", CREATE, server])
    return {
        "commit_ms": summary([1000 / rate(1) for _ in range(rounds)]),
        "commits_per_s": summary([rate(8) for _ in range(rounds)]),
    }


def outage(hosts: Cluster, folder: Path, event: str) -> dict[str, float]:
    members = members_of(hosts)
    wait_for("etcd is whole", lambda: len(members.healthy(ETCD)) == len(hosts.hosts), TIMEOUT)
    roles = members.roles()
    timeline = members.timeline()
    host = hosts.host(roles["primary" if event == "switch" else event])
    entry = next(other for other in hosts.hosts if other.name != host.name)
    with steady_writes(partial(run_psql, [*PSQL, "--command", INSERT, connection(entry, folder)])) as writes:
        writes.wait_until_steady()
        began = time.time()
        if event == "switch":
            host.run("docker", "exec", *members.containers(host.name), "sh", "-c", "kill 1")
        else:
            host.cut_power()
        time.sleep(30)  # a later gap counts too, as when the primary fails to renew its lease
        writes.wait_until_steady()
    figures = {f"{event}_s": writes.longest_outage()}
    if event in ("primary", "switch"):
        figures[f"{event}_promotion_s"] = members.promotion_after(timeline) - began
    report_progress(f"{time.strftime('%X')} {figures}; {writes.summary()}")
    host.boot()
    return figures


def measure(hosts: Cluster, folder: Path, rounds: int) -> dict[str, Any]:
    members_of(hosts).roles()
    results = {"memory_mb": max(map(memory_mb, hosts.hosts)), **commits(connection(hosts.host("m1"), folder), rounds)}
    report_progress(str(results))
    figures = defaultdict(list)
    for event in ("switch", "primary", "sync", "async") * rounds:
        for name, figure in outage(hosts, folder, event).items():
            figures[name].append(figure)
    members_of(hosts).roles()  # the last host is still starting
    return results | {name: summary(values) for name, values in figures.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    results = {}
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        folder = Path(name)
        with three_hosts(on_disk=True) as hosts:
            start_with_pyswarm(hosts, folder)
            results["pyswarm"] = measure(hosts, folder, rounds)
        with three_hosts(on_disk=True) as hosts:
            start_plain(hosts, folder)
            results["plain"] = measure(hosts, folder, rounds)
            results["single"] = commits(start_single(hosts.host("m1"), folder), rounds)
    publish("failover", results)


if __name__ == "__main__":
    main()
