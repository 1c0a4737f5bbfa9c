"""Stacks with a ttl, and `stack rm --volumes`, delete real data on the nodes."""

import json
from pathlib import Path

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]


def test_expired_and_removed_stacks_leave_only_their_external_volumes(tmp_path: Path) -> None:
    task = {"image": "busybox", "command": "sleep 999", "stop_grace_period": "1s"}
    services = {
        "db": task | {"volumes": ["data:/data", "shared:/shared"]},
        "cache": task | {"volumes": ["cache:/cache"], "deploy": {"mode": "global"}},
    }
    file = tmp_path / "compose.yaml"
    file.write_text(
        json.dumps({"services": services, "volumes": {"data": {}, "cache": {}, "shared": {"external": True}}})
    )
    with new_hosts(1, 1) as cluster:
        cluster.form()

        def volumes() -> set[str]:
            return {
                item["Name"] for host in cluster.hosts for item in cluster.api(host.name).get("/volumes")["Volumes"]
            }

        deploy = ("stack", "deploy", "--detach=false", "--resolve-image=never", f"-c={file}")
        cluster.pyswarm("m1", *deploy, "old")
        cluster.pyswarm("m1", *deploy, "--ttl=1m", "preview")
        assert volumes() == {"old_data", "old_cache", "preview_data", "preview_cache", "shared"}
        cluster.pyswarm("m1", "stack", "rm", "--volumes", "old")
        assert not volumes() & {"old_data", "old_cache"}
        wait_for("the preview's volumes are deleted", lambda: volumes() == {"shared"}, timeout=180)
        for kind in ("service", "network"):
            assert "preview" not in cluster.pyswarm("m1", kind, "ls")
