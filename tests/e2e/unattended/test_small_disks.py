"""Deployments, logs and a cron job fill no disk, and a manager with a full disk still lets its user act."""

import os
import shutil
from pathlib import Path

import pytest

from core.linux.filesystems import space_of
from tests.support.lab.cluster import PYSWARM, Cluster, fetch, ignoring_errors, new_hosts
from tests.support.lab.cluster_actions import create, status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(7200)]

DEPLOYMENTS = int(os.environ.get("DEPLOYMENTS", "200" if os.environ.get("PYSWARM_TEST_LONG") else "80"))
DISK = 768 << 20
LAYER = (800 << 20) // DEPLOYMENTS
"""Each deployment has a new layer, which the cache of builds, the cluster's store and the engines keep."""
COMPOSE = """
services:
  web:
    build: .
    init: true
    ports: ["8080:80"]
    deploy: {replicas: 2, update_config: {parallelism: 0, monitor: 100ms}}
"""
DOCKERFILE = 'FROM busybox\nCOPY www /www\nCMD ["httpd", "-f", "-p", "80", "-h", "/www"]\n'


def share(cluster: Cluster, name: str) -> float:
    return space_of(cluster.host(name).path("/var/lib/pyswarm")).share


def test_disks_stay_below_the_limit_and_five_releases_can_be_restored(tmp_path: Path) -> None:
    (tmp_path / "www").mkdir()
    (tmp_path / "compose.yml").write_text(COMPOSE)
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    with new_hosts(managers=1, workers=2, native=["w2"], disk_size=DISK) as cluster:
        cluster.form("--release-history", "5")
        m1, fullest = cluster.host("m1"), dict.fromkeys(("m1", "w1", "w2"), 0.0)
        own = b"FROM busybox\nRUN echo own >/own\n"
        m1.run("env", "DOCKER_BUILDKIT=1", "/usr/bin/docker", "build", "-t", "own", "-", input=own)
        create(
            cluster,
            "talker",
            "while :; do head -c 750000 /dev/urandom | base64 -w 1000; sleep 1; done",
            "--mode",
            "global",
        )
        create(cluster, "report", "head -c 2000000 /dev/urandom | base64", "--cron", "* * * * *")
        for number in range(1, DEPLOYMENTS + 1):
            (tmp_path / "www/index.html").write_text(str(number))
            (tmp_path / "www/data").write_bytes(os.urandom(LAYER))
            flags = ("--detach=false", "--builder", "node" if number % 2 else "client", "-c", f"{tmp_path}/compose.yml")
            m1.run(PYSWARM, "stack", "deploy", *flags, "shop", timeout=300)
            fullest = {name: max(most, share(cluster, name)) for name, most in fullest.items()}
        print(f"the highest shares: {fullest}")
        assert max(fullest.values()) < 0.85
        assert fullest["m1"] > 0.7, "the deployments are too small for this test"
        assert not [item for item in status(cluster)[1]["Findings"] if item["Code"] == "disk"]
        rebuilt = m1.run("env", "DOCKER_BUILDKIT=1", "/usr/bin/docker", "build", "--progress=plain", "-", input=own)
        assert (b"CACHED" in rebuilt.stderr, bool(m1.run("docker", "images", "-q", "own").stdout)) == (True, True)

        # A rollback is a release too, and the oldest one then leaves the history.
        for number in range(DEPLOYMENTS - 4, DEPLOYMENTS + 1):
            cluster.pyswarm("m1", "stack", "rollback", "--detach=false", "shop", str(number))
            wait_for(f"release {number} answers", lambda number=number: fetch(m1.address, 8080) == str(number))


def test_full_disk_of_the_only_manager_names_its_cause_which_can_be_removed() -> None:
    with new_hosts(managers=1, workers=0, disk_size=512 << 20) as cluster:
        cluster.form("--log-limit", "0")
        create(cluster, "talker", "base64 -w 10000 /dev/urandom")
        folder = cluster.host("m1").path("/var/lib/pyswarm")
        wait_for("the disk is full", lambda: shutil.disk_usage(folder).free < 64 << 10, 300)

        def findings() -> list[str]:
            return [item["Message"] for item in cluster.api("m1").get("/pyswarm/findings") if item["Code"] == "disk"]

        (message,) = wait_for("the disk has a finding", ignoring_errors(findings))
        assert "The most is in the logs of talker" in message
        cluster.pyswarm("m1", "service", "rm", "talker")
        wait_for("the space is free again", lambda: share(cluster, "m1") < 0.5, 120)
        wait_for("the finding ends", ignoring_errors(lambda: not findings()))
        cluster.check_runs_tasks("m1")
