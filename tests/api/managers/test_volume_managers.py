"""Volumes and backup targets on real managers: forwarding, and the cluster's backup."""

import base64
from pathlib import Path

import pytest

from core.settings.volumes import PLACEMENT
from tests.support.servers.versions import PROJECT, Daemon, daemons
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.release, pytest.mark.timeout(300)]
VOLUMES, TARGETS = "/pyswarm/volumes", "/pyswarm/backup-targets"
TARGET = {"Name": "offsite", "Labels": {}, "URL": "/mnt/backups", "Secret": "keys"}
PASSPHRASE = "correct horse battery staple"


def add_secret(manager: Daemon) -> None:
    manager.client.post("/secrets/create", {"Name": "keys", "Data": base64.b64encode(b"RESTIC_PASSWORD=x").decode()})


def test_follower_forwards_and_a_restored_cluster_keeps_volumes_and_targets(tmp_path: Path) -> None:
    with daemons(tmp_path, leader=PROJECT, follower=PROJECT, later=PROJECT) as (leader, follower, later):
        leader.init()
        follower.join(leader)
        add_secret(follower)
        wanted = {**TARGET, "URL": str(tmp_path / "backups")}
        follower.client.post(f"{TARGETS}/create", wanted)
        # These nodes have no engines, so no task gets a volume. A restore stores one, too.
        wait_for(
            "the nodes are ready",
            lambda: {node["Status"]["State"] for node in leader.client.get("/nodes")} == {"ready"},
        )
        follower.client.post(f"{VOLUMES}/data/restore", {"Target": "offsite"})
        volume = follower.client.post(f"{VOLUMES}/data/update", {"Labels": {PLACEMENT: "move"}})
        assert volume["Placement"] == "move"
        assert leader.leads()
        targets = leader.client.get(TARGETS)
        assert [target["Spec"] for target in targets] == [wanted]

        file = str(tmp_path / "cluster.backup")
        follower.pyswarm("backup", "--passphrase-file", "-", file, stdin=PASSPHRASE)
        leader.stop()
        follower.stop()
        own = ("--advertise-addr", later.addr, "--listen-addr", later.addr)
        later.pyswarm("restore", "--passphrase-file", "-", *own, file, stdin=PASSPHRASE)
        assert later.client.get(TARGETS) == targets
        (restored,) = later.client.get(VOLUMES)
        kept = ("ID", "Name", "Generation", "Labels")
        assert [restored[key] for key in kept] == [volume[key] for key in kept]
