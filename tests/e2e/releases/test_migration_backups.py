"""The command that a failed release prints undoes its migration."""

import json
import re
from pathlib import Path

import pytest

from core.settings.volumes import BACKUP, BACKUP_ON_MIGRATION
from tests.support.lab.cluster import new_hosts
from tests.support.lab.cluster_actions import add_target
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]


def stack_with(migration: str) -> bytes:
    task = {"image": "busybox", "init": True, "volumes": ["data:/data", "log:/log"]}
    after = {"migrate": {"condition": "service_completed_successfully"}}
    services = {
        "migrate": task | {"command": ["sh", "-c", migration], "restart": "no"},
        "web": task | {"command": "sleep 1d", "depends_on": after},
    }
    plan = {BACKUP: "offsite keep=1"}
    volumes = {"data": {"labels": plan | {BACKUP_ON_MIGRATION: "true"}}, "log": {"labels": plan}}
    return json.dumps({"services": services, "volumes": volumes}).encode()


def test_failed_migration_is_undone_and_none_runs_without_a_backup(tmp_path: Path) -> None:
    with new_hosts(1, 0) as cluster:
        cluster.form()
        add_target(cluster, tmp_path / "offsite", "shop_data", "shop_log")

        def deploy(migration: str) -> str:
            command = ("stack", "deploy", "--resolve-image=never", "-c", "-", "shop")
            return cluster.pyswarm("m1", *command, input=stack_with(migration), check=False)

        def rows() -> list[str]:
            return cluster.pyswarm("m1", "exec", "shop_web", "cat", "/data/rows", "/log/rows", check=False).split()

        assert "Release 1 succeeded" in deploy("true")
        cluster.pyswarm("m1", "exec", "shop_web", "sh", "-c", "echo good | tee /data/rows /log/rows")
        output = deploy("echo bad | tee /data/rows /log/rows; exit 1")
        assert rows() == ["bad", "bad"], output
        (restore,) = re.findall(r"^    pyswarm (volume restore .*)", output, re.MULTILINE)
        cluster.pyswarm("m1", "volume", "backup", "shop_data", check=False)  # applies keep=1
        cluster.pyswarm("m1", *restore.split())
        wait_for("both volumes are restored", lambda: rows() == ["good", "good"], 120)

        cluster.pyswarm("m1", "volume", "update", "--backup-before", "exit 3", "shop_data")
        assert "cannot back up volume shop_data before the release" in deploy("rm /data/rows")
        assert rows() == ["good", "good"]
