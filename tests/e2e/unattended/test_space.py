"""A team deploys at its quota, a removed stack leaves nothing behind, and a lack of inodes is reported."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from tests.support.lab.cluster import PYSWARM, Cluster, new_hosts
from tests.support.lab.cluster_actions import create, status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

COMPOSE = """
services:
  db: {build: ., init: true, command: sleep 1d, volumes: [data:/data], deploy: {update_config: {monitor: 100ms}}}
volumes:
  data:
"""


@pytest.fixture(scope="module")
def server() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=0, disk_size=512 << 20) as cluster:
        cluster.form("--release-history", "5")
        yield cluster


def test_team_deploys_at_its_quota_and_its_removed_stack_leaves_nothing(server: Cluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(COMPOSE)
    (tmp_path / "Dockerfile").write_text("FROM busybox\nCOPY layer /\n")
    server.pyswarm("m1", "team", "create", "shop", "--max-images", "16M")
    flags = ("--resolve-image=never", f"-c={tmp_path}/compose.yml")
    for _ in range(4):
        (tmp_path / "layer").write_bytes(os.urandom(4 << 20))
        server.pyswarm("m1", "stack", "deploy", "--detach=false", *flags, "shop")
    assert len(server.api("m1").get("/pyswarm/images")) == 3
    server.pyswarm("m1", "stack", "rollback", "--detach=false", "shop")

    # This command ignores SIGTERM, so its task ends long after those of the stack.
    script = "trap '' TERM; echo started; sleep 1d"
    run = (PYSWARM, "--host", f"unix://{server.host('m1').path(DEFAULT_SOCKET)}", "stack", "run", "--stack=shop")
    with subprocess.Popen(
        [*run, "db", "sh", "-c", script], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE
    ) as one_off:
        try:
            assert one_off.stdout.readline() == b"started\n"
            server.pyswarm("m1", "stack", "rm", "--volumes", "shop")
        finally:
            one_off.kill()
    assert not server.api("m1").get("/volumes")["Volumes"]
    server.pyswarm("m1", "image", "prune", "--force", "--min-age", "0s")
    assert server.api("m1").get("/pyswarm/images") == []


def test_volume_is_removed_while_the_containers_of_its_tasks_are_being_removed(server: Cluster) -> None:
    compose = COMPOSE.replace("build: .", "image: busybox").encode()
    for number in range(8):
        stack = f"race{number}"
        server.pyswarm("m1", "stack", "deploy", "--detach=false", "--resolve-image=never", "-c=-", stack, input=compose)
        server.pyswarm("m1", "exec", f"{stack}_db", "sh", "-c", "seq 5000 | xargs touch")  # slows the removal down
        server.pyswarm("m1", "stack", "rm", "--volumes", stack)
    assert not server.api("m1").get("/volumes")["Volumes"]


def test_disk_without_inodes_is_reported_with_its_cause(server: Cluster) -> None:
    script = "i=0; while true >/cache/$i; do i=$((i+1)); done; exec sleep 1d"
    create(server, "cache", script, "--mount", "src=cache,dst=/cache")
    folder = server.host("m1").path("/var/lib/pyswarm")
    wait_for("no inode is free", lambda: os.statvfs(folder).f_favail == 0, 120)

    def reports() -> list[str]:
        return [item["Message"] for item in status(server)[1]["Findings"] if item["Code"] == "disk"]

    (report,) = wait_for("the disk is reported", reports, 120)
    assert "inodes free. The most is in volume cache" in report
    server.pyswarm("m1", "service", "rm", "cache")
    wait_for("the task has ended", lambda: not server.api("m1").get("/tasks"), 60)
    server.pyswarm("m1", "volume", "rm", "cache")
    wait_for("the report has ended", lambda: not reports(), 60)
