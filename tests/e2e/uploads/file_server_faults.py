"""A Docker node and a native one use an NFS server that comes late or hangs. The tests continue one another.

They need NFS in the kernel, and start its server, so test_nfs.py runs this file in QEMU.
"""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.support.lab.cluster import CONFIG, HOST_NETWORK, Cluster, daemon_logs, ignoring_errors, new_hosts
from tests.support.manual import DOCS, read_steps
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.alone]

TIMEOUT = 400.0
NODES = ("m1", "w1")
SERVER = str(CONFIG.subnet[1])
EXPORT = Path("/run/export")
SHARE = EXPORT / "uploads"
SLOTS = 4
"""How many containers a node with one CPU creates or starts at a time."""
WRITE = 'file=$(mktemp /uploads/XXXXXX); while date >"$file" && sync "$file"; do sleep 5; done'
_START_SERVER = f"""
mount -t tmpfs tmpfs /var/lib/nfs
mkdir /var/lib/nfs/v4recovery && touch /var/lib/nfs/etab
mount -t nfsd nfsd /proc/fs/nfsd
exportfs -i -o rw,fsid=0,no_subtree_check,root_squash {CONFIG.subnet}:{EXPORT}
rpc.mountd --no-nfs-version 3
rpc.nfsd --no-nfs-version 3 --host {SERVER} --grace-time 10
"""


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


@contextmanager
def hung_server() -> Iterator[None]:
    """Drop the packets to the server during the block."""
    shell("nft 'table ip hang { chain input { type filter hook input priority 0; tcp dport 2049 drop; }; }'")
    try:
        yield
    finally:
        shell("nft delete table ip hang")


def mount_of_guide() -> str:
    """Return the guide's volume as a value of --mount."""
    steps = read_steps((DOCS / "guides/uploads.md").read_text().replace("192.0.2.50", SERVER))
    (file,) = (step.text for step in steps if step.section == "2. NFS" and step.language == "yaml")
    options = yaml.safe_load(file)["volumes"]["shared"]["driver_opts"]
    return "src=shared,dst=/uploads,volume-nocopy," + ",".join(f'"volume-opt={k}={v}"' for k, v in options.items())


def create(cluster: Cluster, name: str, script: str, *flags: str) -> None:
    usual = ("--detach", "--no-resolve-image", "--stop-grace-period=1s", *HOST_NETWORK)
    cluster.pyswarm("m1", "service", "create", f"--name={name}", *usual, *flags, "busybox", "sh", "-c", script)


def wait_running(cluster: Cluster, service: str, count: int) -> None:
    condition = ignoring_errors(lambda: len(cluster.running(service)) == count)
    wait_for(f"{count} tasks of {service} run", condition, TIMEOUT)


def wait_for_explanation(cluster: Cluster, text: str) -> None:
    def explains() -> bool:
        explanation = cluster.pyswarm("m1", "service", "explain", "web", check=False)
        if text in explanation:
            print(explanation)
        return text in explanation

    wait_for(f"the explanation has {text!r}", explains, TIMEOUT)


def wait_for_writes(count: int) -> None:
    """Wait until this many replicas write to the server again."""
    before = {file: file.stat().st_mtime for file in SHARE.iterdir()}

    def writers() -> int:
        return sum(file.stat().st_mtime != before.get(file) for file in SHARE.iterdir())

    wait_for(f"{count} replicas write", lambda: writers() >= count, TIMEOUT)


def start_databases(cluster: Cluster, name: str) -> None:
    """Start a service with a new bound volume on each node."""
    for node in NODES:
        flags = (f"--constraint=node.hostname=={node}", f"--mount=src={name}-{node},dst=/data")
        create(cluster, f"{name}-{node}", "exec sleep 1d", *flags)
    for node in NODES:
        wait_running(cluster, f"{name}-{node}", 1)


def wait_for_errors(cluster: Cluster, service: str) -> list[str]:
    """Return the error of a failed task on each node."""

    def errors() -> list[str]:
        failed = (task for task in cluster.tasks(service) if task["Status"]["State"] in ("failed", "rejected"))
        by_node = {task["NodeID"]: task["Status"]["Err"] for task in failed}
        return list(by_node.values()) if len(by_node) == len(NODES) else []

    return wait_for(f"a task of {service} has failed on each node", errors, TIMEOUT)


def kill_hosts(cluster: Cluster) -> None:
    """End all processes. `poweroff` would cut the links, and the shared kernel would wait to unmount the share."""
    for host in cluster.hosts:
        host.cgroup.kill()
        wait_for(f"{host.name} is off", lambda host=host: host.pid is None)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    assert Path("/run/busybox").exists(), "run this only in the guest of tests/support/system/qemu.py"
    shell(f"mkdir {EXPORT} && mount -t tmpfs tmpfs {EXPORT} && install -d -o 65534 {SHARE}")
    with new_hosts(1, 1, native=["w1"]) as cluster:
        cluster.form("--dispatcher-heartbeat", "30s")
        yield cluster
        kill_hosts(cluster)


def test_tasks_fail_until_the_server_has_started(cluster: Cluster) -> None:
    create(cluster, "web", WRITE, "--mode=global", "--user=65534", f"--mount={mount_of_guide()}")
    for error in wait_for_errors(cluster, "web"):
        assert "connection refused" in error.lower()
    wait_for_explanation(cluster, "check that its file server runs")
    assert not cluster.running("web")

    shell(_START_SERVER)
    wait_running(cluster, "web", 2)
    wait_for_writes(2)


def test_error_of_a_mount_has_no_password(cluster: Cluster) -> None:
    options = f'volume-opt=type=cifs,volume-opt=device=//{SERVER}/a,"volume-opt=o=username=a,password=hunter2"'
    flags = ("--mode=global", "--restart-condition=none", f"--mount=src=smb,dst=/a,volume-nocopy,{options}")
    create(cluster, "smb", "true", *flags)
    errors = wait_for_errors(cluster, "smb")
    cluster.pyswarm("m1", "service", "rm", "smb")
    assert all("mount (option device)" in error for error in errors), errors
    assert "hunter2" not in str(errors) + daemon_logs()


def test_hung_server_is_reported_and_stops_only_its_own_tasks(cluster: Cluster) -> None:
    writers = {task["ID"] for task in cluster.running("web")}
    with hung_server():
        wait_for_explanation(cluster, "volume shared does not respond on m1, w1")
        create(cluster, "more", WRITE, f"--replicas={2 * SLOTS}", "--user=65534", f"--mount={mount_of_guide()}")
        start_databases(cluster, "db")

        for node in NODES:
            cluster.stop_daemon(node)
            cluster.start_daemons(node)
        cluster.wait_ready(2)
        start_databases(cluster, "queue")

    wait_running(cluster, "more", 2 * SLOTS)
    wait_for_writes(2 + 2 * SLOTS)
    assert {task["ID"] for task in cluster.running("web")} == writers
    wait_for("the report ends", lambda: "does not respond" not in cluster.pyswarm("m1", "service", "explain", "web"))
    cluster.pyswarm("m1", "service", "rm", "more")


def test_nodes_boot_before_the_server(cluster: Cluster) -> None:
    kill_hosts(cluster)
    with hung_server():
        for host in cluster.hosts:
            host.boot()
        for node in NODES:
            wait_for(f"the daemon of {node} answers", cluster.api(node).is_up, TIMEOUT)
        wait_for_explanation(cluster, "may wait for volume shared")
        for node in NODES:
            wait_running(cluster, f"db-{node}", 1)
        assert not cluster.running("web")
    wait_running(cluster, "web", 2)
    wait_for_writes(2)
