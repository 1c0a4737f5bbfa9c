"""Migrations in a cluster that `recover` has brought back."""

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.cluster_actions import add_target
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
STACK = """
x-common: &common {image: busybox, init: true, network_mode: none, volumes: ["/srv/host:/out"]}
services:
  db:
    <<: *common
    volumes: ["/srv/host:/out", "data:/data"]
    command: sh -c 'sleep 5; echo db >> /out/NAME; touch /up; sleep 1000'
    healthcheck: {test: test -e /up, interval: 1s, retries: 100}
  migrate:
    <<: *common
    command: sh -c 'echo migration-VERSION >> /out/NAME'
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *common
    command: sh -c 'test VERSION = 1 && sleep 1000'
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {labels: {pyswarm.volume.backup: offsite cron=0 0 1 1 *}}}
"""


def test_only_the_migration_of_the_serving_release_runs_and_after_its_database(tmp_path):
    with new_hosts(1, 0) as cluster:
        cluster.form()
        out = cluster.host("m1").path("/srv/host")
        file, target = tmp_path / "compose.yml", tmp_path / "offsite"
        credentials = add_target(cluster, target, "_cluster", "good_data", "reverted_data")
        for name, version in (("good", "1"), ("reverted", "1"), ("reverted", "2")):
            file.write_text(STACK.replace("NAME", name).replace("VERSION", version))
            deploy = ("stack", "deploy", "--detach=false", "--resolve-image", "never", "-c", str(file), name)
            cluster.pyswarm("m1", *deploy, check=version == "1")
        assert (out / "reverted").read_text().split() == ["db", "migration-1", "migration-2"]
        for name in ("good_data", "reverted_data"):
            cluster.pyswarm("m1", "volume", "backup", name, check=False)  # no other node can confirm it
        cluster.pyswarm("m1", "update", "--backup", "offsite every=1d")
        cluster.pyswarm("m1", "backup")
        cluster.pyswarm("m1", "leave", "--force")
        for name in ("good", "reverted"):
            (out / name).write_text("")

        flags = ("--yes", "--credentials", str(credentials), "--advertise-addr", "eth0")
        assert "tokens and invitations are gone" in cluster.pyswarm("m1", "recover", *flags, str(target))
        for service in ("reverted_db", "reverted_web"):
            cluster.wait_running(service, 1)
        wait_for("the migration has run", lambda: "migration" in (out / "good").read_text())
        assert (out / "good").read_text().split() == ["db", "migration-1"]
        assert cluster.tasks("reverted_migrate") == []
