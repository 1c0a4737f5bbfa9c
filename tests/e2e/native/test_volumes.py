"""Volumes on nodes without an engine: the first copy, moves to and from an engine, backups, and their removal."""

import json
import os
import signal
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.tools.dev import Host
from tests.e2e.native.registry_files import layer, member
from tests.support.data.file_trees import describe, fill
from tests.support.data.pushes import build_of
from tests.support.lab.cluster import HOST_NETWORK, Cluster, new_hosts
from tests.support.lab.moves import catch, data_folder, inspect
from tests.support.lab.native_hosts import create, ended, outcome
from tests.support.lab.stored_images import BUSYBOX, push
from tests.support.lab.volumes import node_of, replacing_task, volumes, wait_for_state
from tests.support.servers.repositories import CREDENTIALS
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

QUICK = ("--stop-grace-period=0s", "--restart-delay=0s", *HOST_NETWORK)
ON_W1 = "--constraint=node.hostname==w1"
COUNT = "while :; do n=$((n + 1)); echo $n > /data/first; echo $n > /data/second; sleep 0.01; done"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 2, native=("m1", "w1")) as found:
        found.form()
        yield found


def is_paused(host: Host) -> bool:
    groups = Path(f"/sys/fs/cgroup/freezer{host.cgroup.engine_parent}")
    return any(path.read_text() == "FROZEN\n" for path in groups.glob("*/freezer.state"))


def test_ten_tasks_on_one_empty_volume_each_see_the_complete_copy(cluster: Cluster) -> None:
    files = (member(f"data/{number}", tarfile.REGTYPE, uid=7, gid=8, mode=0o4640) for number in range(500))
    image = push(cluster, "filled", build_of(BUSYBOX, layer(member("data", uid=7, gid=9, mode=0o750), *files)))
    script = "stat -c %u:%g:%a /data /data/* | sort | uniq -c | xargs"
    flags = ("--name=shared", "--mode=replicated-job", "--replicas=10", "--mount=source=shared,target=/data", ON_W1)
    cluster.pyswarm("m1", "service", "create", *flags, *HOST_NETWORK, image, "sh", "-c", script)
    assert cluster.pyswarm("m1", "service", "logs", "--raw", "shared").splitlines() == ["500 7:8:4640 1 7:9:750"] * 10
    cluster.pyswarm("m1", "service", "rm", "shared")


def test_unnamed_volumes_end_with_their_task(cluster: Cluster) -> None:
    host, image = cluster.host("w1"), "docker.io/library/declared:latest"
    host.run(*host.image_program(), "import", "--change=VOLUME /etc", "-", image, input=BUSYBOX)
    flags = ("--name=unnamed", "--no-resolve-image", "--read-only", "--mount=target=/scratch", ON_W1, *QUICK)
    cluster.pyswarm("m1", "service", "create", *flags, image, "sh", "-c", "touch /etc/new /scratch/new; sleep 999")
    wait_for("both are writable", lambda: len(list(host.disk.glob("pyswarm/native/containers/*/volumes/*/new"))) == 2)
    cluster.pyswarm("m1", "service", "rm", "unnamed")
    wait_for("both are deleted", lambda: not list(host.disk.glob("pyswarm/native/containers/*/volumes")))


def test_options_and_subpaths_leave_no_mount(cluster: Cluster) -> None:
    host = cluster.host("w1")
    host.path("/srv/host/bound/part").mkdir(parents=True)
    options = "volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/srv/host/bound"
    mounts = [f"--mount=source=bound,{options},target={rest}" for rest in ("/all", "/part,volume-subpath=part")]
    create(cluster, "bound", "touch /part/file && test -e /all/part/file", *mounts, ON_W1, "--restart-condition=none")
    assert outcome(ended(cluster, "bound")[0]) == ("complete", 0, "")
    assert "volume-mounts" not in Path(f"/proc/{host.pid}/mountinfo").read_text()
    cluster.pyswarm("m1", "service", "rm", "bound")
    assert host.path("/srv/host/bound/part/file").exists()


def test_files_of_a_project_are_copied_and_fill_a_volume(cluster: Cluster, tmp_path: Path) -> None:
    for name in ("html", "data"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").write_text(f"{name}\n")
    service = {
        "image": "busybox",
        "command": "sh -c '(touch /data/new && cat /html/file /data/file) 2>&1 | xargs; sleep 999'",
        "volumes": ["./html:/html:ro", "./data:/data"],
        "stop_grace_period": "0s",
        "deploy": {"placement": {"constraints": ["node.hostname==w1"]}},
    }
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": service}}))
    cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", "-c", str(tmp_path / "compose.yml"), "site")
    cluster.wait_running("site_web", 1)
    logs = wait_for("the output", lambda: cluster.pyswarm("m1", "service", "logs", "--raw", "site_web"))
    assert logs.split() == ["html", "data"]
    cluster.pyswarm("m1", "stack", "rm", "site")


def test_volume_moves_between_both_kinds_of_node(cluster: Cluster) -> None:
    create(cluster, "moving", "sleep 999", "--mount=source=moving,target=/data", *QUICK)
    first = node_of(cluster, "moving")
    fill(data_folder(cluster.host(first), "moving"))
    files = describe(data_folder(cluster.host(first), "moving"))
    for target in [name for name in ("w1", "w2", "m1") if name != first] + [first]:
        with replacing_task(cluster, "moving"):
            cluster.pyswarm("m1", "volume", "move", "moving", "--to", target)
        assert node_of(cluster, "moving") == target
        assert describe(data_folder(cluster.host(target), "moving")) == files
    wait_for("the size is known", lambda: inspect(cluster, "moving").get("Size"), timeout=120)
    assert "moving" in cluster.pyswarm("m1", "volume", "ls")
    cluster.pyswarm("m1", "service", "rm", "moving")
    wait_for(
        "the task has ended", lambda: "stopping" not in cluster.pyswarm("m1", "volume", "rm", "moving", check=False)
    )
    wait_for("the data is deleted", lambda: not any(data_folder(host, "moving").exists() for host in cluster.hosts))


def test_backup_pauses_the_task_which_also_resumes_if_the_daemon_is_killed(cluster: Cluster, tmp_path: Path) -> None:
    host = cluster.host("w1")
    cluster.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
    cluster.pyswarm("m1", "volume", "target", "create", "offsite", str(tmp_path), "--secret", "keys")
    create(cluster, "saved", COUNT, "--mount=source=saved,target=/data", ON_W1, *QUICK)
    (task,) = cluster.wait_running("saved", 1)
    settings = ("--backup", "offsite", "--backup-before", "echo dump > /data/dump")
    cluster.pyswarm("m1", "volume", "update", "saved", *settings)
    wait_for("the first backup", lambda: inspect(cluster, "saved").get("Backup", {}).get("DataAt"), timeout=180)
    cluster.pyswarm("m1", "volume", "restore", "saved", "--as", "trial", "--to", "w2")
    assert (data_folder(cluster.host("w2"), "trial") / "dump").read_text() == "dump\n"

    daemon = cluster.daemon("w1")
    cluster.pyswarm("m1", "volume", "backup", "--detach", "saved")
    catch("the container is paused", lambda: is_paused(host))
    os.kill(daemon, signal.SIGKILL)
    wait_for("the container is resumed", lambda: not is_paused(host))
    cluster.start_daemons("w1")
    wait_for_state(cluster, "w1", "ready")
    assert [running["ID"] for running in cluster.wait_running("saved", 1)] == [task["ID"]]

    (data_folder(host, "saved") / "later").touch()
    with replacing_task(cluster, "saved"):
        cluster.pyswarm("m1", "volume", "restore", "saved")
    assert not (data_folder(host, "saved") / "later").exists()
    assert volumes(cluster)["saved"]["Hostname"] == "w1"
