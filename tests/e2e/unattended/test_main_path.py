"""Logs, a message, `status`, and the recovery from a backup target, on two hosts."""

import json
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.cluster_actions import GATEWAY, add_target, create, fingerprint, status
from tests.support.lab.stored_images import push, runnable
from tests.support.lab.volumes import volumes
from tests.support.servers.receivers import TOKEN, web_hook
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(900)]

ROW = "/var/lib/docker/volumes/data/_data/row"
"""`exec` would fail while a backup pauses the container."""
CRASHES = 'test -e /seen/once && echo later || echo "the cause"; touch /seen/once; exit 3'


def test_problem_is_reported_and_a_lost_cluster_comes_back(tmp_path: Path) -> None:
    with new_hosts(managers=2, workers=0) as cluster, web_hook(GATEWAY) as hook:
        cluster.form("--log-limit", "1m", hosts=cluster.hosts[:1])
        cluster.pyswarm("m1", "notify", "add", "team", "-", input=hook.url.encode())
        cluster.pyswarm("m1", "notify", "add", "--heartbeat", "watch", hook.heartbeat_url)
        create(cluster, "loop", CRASHES, "--mount", "src=seen,dst=/seen,volume-label=pyswarm.volume.placement=any")
        check_logs(cluster)
        (message,) = wait_for("the crash loop is reported", lambda: hook.messages, 120)
        assert (message.title, "pyswarm service logs loop" in message.body) == ("Problem: service loop", True)
        # This comes after the message, because a backup that no other node can read is reported too.
        credentials = back_up(cluster, tmp_path / "offsite")
        wait_for("more tasks fail than are kept", lambda: failures(cluster) >= 7, 120)
        assert "the cause" in cluster.pyswarm("m1", "service", "logs", "loop")
        code, shown = status(cluster)
        assert (code, hook.heartbeats > 0) == (3, True)
        assert any(risk["Code"] == "outage" and "db" in risk.get("Services", ()) for risk in shown["Risks"])
        cluster.pyswarm("m1", "service", "rm", "loop")
        assert TOKEN not in cluster.host("m1").path("/var/log/pyswarm.log").read_text()

        check_recovery(cluster, tmp_path / "offsite", credentials)


def failures(cluster: Cluster) -> int:
    found = [item for item in status(cluster)[1]["Findings"] if item["Code"] == "failures"]
    return int(found[0]["Message"].split()[0]) if found else 0


def check_logs(cluster: Cluster) -> None:
    create(cluster, "talker", "seq 100000; echo Needle; sleep 1000")
    (task,) = cluster.wait_running("talker", 1)
    found = wait_for(
        "the last line", lambda: cluster.pyswarm("m1", "service", "logs", "--raw", "--grep", "needle", "talker")
    )
    assert found == "Needle\n"
    folder = cluster.host("m1").path(f"/var/lib/docker/containers/{task['Status']['ContainerStatus']['ContainerID']}")
    assert 500_000 < sum(file.stat().st_size for file in folder.glob("*.log*")) < 1.05 * 2**20
    cluster.pyswarm("m1", "service", "rm", "talker")


def back_up(cluster: Cluster, target: Path) -> Path:
    """Back up the service `db`, which has an image of the cluster, a volume, and a constraint on a node's label."""
    credentials, image = add_target(cluster, target, "_cluster", "data"), push(cluster, "db", runnable())
    cluster.pyswarm("m1", "node", "update", "--label-add", "disk=ssd", "m1")
    flags = ("--network", "host", "--constraint", "node.labels.disk==ssd", "--mount", "src=data,dst=/data")
    cluster.pyswarm("m1", "service", "create", "--detach", "--name", "db", *flags, image, "sleep", "1000")
    cluster.wait_running("db", 1)
    create(cluster, "dump", "true", "--replicas", "0", "--mount", "src=dumps,dst=/dumps")
    cluster.pyswarm("m1", "update", "--backup", "offsite every=1d keep=2")
    cluster.pyswarm("m1", "volume", "update", "--backup", "offsite every=1d", "data")
    cluster.pyswarm("m1", "backup")
    cluster.host("m1").path(ROW).write_text("old")
    cluster.pyswarm("m1", "volume", "backup", "data", check=False)  # no other node can confirm it
    return credentials


def check_recovery(cluster: Cluster, target: Path, credentials: Path) -> None:
    recover = ("recover", "--yes", "--credentials", str(credentials), "--advertise-addr", "eth0", str(target))
    refused = cluster.pyswarm("m2", *recover, check=False)
    assert f"the old cluster still answers at {cluster.host('m1').address}:2377" in refused

    before = fingerprint(target)
    plan = " ".join(cluster.pyswarm("m2", *recover, "--trial").split())
    assert ("data m1 the backup of " in plan, "dumps - NOTHING: it has no home" in plan) == (True, True)
    assert (cluster.api("m2").get("/services"), cluster.containers("m2", all=True)) == ([], [])
    assert cluster.host("m2").path(ROW).exists()
    cluster.pyswarm("m2", "leave", "--force")
    assert fingerprint(target) == before

    cluster.host("m1").path(ROW).write_text("newer than the trial")
    cluster.pyswarm("m1", "volume", "backup", "data", check=False)
    cluster.host("m1").destroy()
    waiting = cluster.pyswarm("m2", *recover, check=False)
    assert "the restore of volume data waits" in waiting, "m2 lacks the label"
    cluster.pyswarm("m2", "node", "update", "--label-add", "disk=ssd", "m2")
    cluster.wait_running("db", 1, "m2")
    assert cluster.host("m2").path(ROW).read_text() == "newer than the trial"
    assert volumes(cluster, "m2")["data"]["Hostname"] == "m2"
    assert json.loads(cluster.pyswarm("m2", "volume", "target", "inspect", "offsite"))[0]["ClusterBackup"]["DataAt"]
