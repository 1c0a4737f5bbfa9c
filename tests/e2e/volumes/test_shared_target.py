"""Production and staging back up to one target, and production's operator makes the usual mistakes."""

import json
from pathlib import Path
from subprocess import PIPE

import pytest

from tests.support.lab.cluster import HOST_NETWORK, Cluster, new_hosts
from tests.support.lab.volumes import volumes
from tests.support.servers.repositories import CREDENTIALS, new_repository, start_restic
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

ROW = "/var/lib/docker/volumes/data/_data/row"
REPOSITORIES = ("data", "_cluster")
PRODUCTION, STAGING = "m1", "m2"


def test_own_backups_outlast_mistakes_and_are_the_ones_that_come_back(tmp_path: Path) -> None:
    target = tmp_path / "nas"
    for name in REPOSITORIES:
        new_repository(target / name)
    with new_hosts(managers=2, workers=0) as cluster:
        for host in (PRODUCTION, STAGING):
            start_database(cluster, host, target)
        check_retention(cluster, target)
        check_backups_of_cluster(cluster, target)

        own = back_up(cluster, PRODUCTION, "production")
        back_up(cluster, STAGING, "staging")
        cluster.host(PRODUCTION).path(ROW).write_text("damaged")
        assert f"(snapshot {own}, " in cluster.pyswarm(PRODUCTION, "volume", "restore", "data")
        assert cluster.host(PRODUCTION).path(ROW).read_text() == "production"
        assert "another cluster also backs up" in " ".join(volumes(cluster, STAGING)["data"]["Problems"])

        credentials = change_password(cluster, target)
        cluster.host(PRODUCTION).destroy()
        cluster.pyswarm(STAGING, "leave", "--force")
        flags = ("--yes", "--credentials", str(credentials), "--advertise-addr", "eth0")
        cluster.pyswarm(STAGING, "recover", *flags, str(target))
        assert cluster.host(STAGING).path(ROW).read_text() == "production"

        earlier = {item["id"] for name in REPOSITORIES for item in stored_in(target / name)}
        back_up(cluster, STAGING, "after the recovery")
        cluster.pyswarm(STAGING, "backup")
        assert earlier < {item["id"] for name in REPOSITORIES for item in stored_in(target / name)}
        cluster.pyswarm(STAGING, "leave", "--force")
        cluster.host(STAGING).path(ROW).write_text("damaged")
        cluster.pyswarm(STAGING, "recover", *flags, str(target))
        assert cluster.host(STAGING).path(ROW).read_text() == "after the recovery"


def start_database(cluster: Cluster, host: str, target: Path) -> None:
    cluster.pyswarm(host, "init", "--advertise-addr", "eth0")
    cluster.pyswarm(host, "secret", "create", "keys", "-", input=CREDENTIALS)
    cluster.pyswarm(host, "volume", "target", "create", "--secret=keys", "--min-keep=7d", "nas", str(target))
    mount = "src=data,dst=/data,volume-label=pyswarm.volume.backup=nas keep=30"
    flags = ("--detach", "--no-resolve-image", "--name=db", "--stop-grace-period=0s", "--mount", mount, *HOST_NETWORK)
    cluster.pyswarm(host, "service", "create", *flags, "busybox", "sleep", "1000")
    wait_for("the first backup", lambda: snapshots(cluster, host), 120)


def snapshots(cluster: Cluster, host: str) -> list[str]:
    return [item["ID"] for item in volumes(cluster, host).get("data", {}).get("Snapshots", ())]


def stored_in(repository: Path) -> list[dict]:
    output, _ = start_restic(repository, "snapshots", "--json", "--no-lock", stdout=PIPE).communicate()
    return json.loads(output)


def back_up(cluster: Cluster, host: str, text: str) -> str:
    cluster.host(host).path(ROW).write_text(text)
    assert "has a new snapshot" in cluster.pyswarm(host, "volume", "backup", "data", check=False)  # no other node
    return snapshots(cluster, host)[-1]


def check_retention(cluster: Cluster, target: Path) -> None:
    """With `keep=1`, the day's first backup, the manual one and that of staging stay."""
    back_up(cluster, PRODUCTION, "before risky work")
    protected = set(snapshots(cluster, PRODUCTION))
    assert len(protected) == 3
    cluster.pyswarm(PRODUCTION, "volume", "update", "--backup", "nas every=10s keep=1", "data")
    seen = set()

    def has_expired_one() -> bool:
        present = set(snapshots(cluster, PRODUCTION))
        seen.update(present)
        return present != seen

    wait_for("a snapshot expires", has_expired_one, 180)
    cluster.pyswarm(PRODUCTION, "volume", "update", "--backup", "nas keep=1", "data")
    wait_for("the last backup ends", lambda: not volumes(cluster, PRODUCTION)["data"]["Backup"]["Running"], 120)
    assert protected < {item["id"][:8] for item in stored_in(target / "data")}


def check_backups_of_cluster(cluster: Cluster, target: Path) -> None:
    cluster.pyswarm(PRODUCTION, "update", "--backup", "nas keep=1")
    for _ in range(3):
        cluster.pyswarm(PRODUCTION, "backup")
    assert sum("manual" in item["tags"] for item in stored_in(target / "_cluster")) == 3


def change_password(cluster: Cluster, target: Path) -> Path:
    """Follow the advice of the refusal. Return a file with the new credentials."""
    credentials = b"RESTIC_PASSWORD=second"
    refusal = cluster.pyswarm(PRODUCTION, "secret", "update", "keys", "-", input=credentials, check=False)
    assert "restic key add" in refusal
    file = target.with_name("password")
    file.write_text("second")
    for repository in target.iterdir():
        assert start_restic(repository, "key", "add", "--new-password-file", file).wait() == 0
    cluster.pyswarm(PRODUCTION, "secret", "create", "new", "-", input=credentials)
    cluster.pyswarm(PRODUCTION, "volume", "target", "update", "--secret=new", "--key-added", "nas")
    cluster.pyswarm(PRODUCTION, "volume", "target", "check", "nas")
    file.write_bytes(credentials)
    return file
