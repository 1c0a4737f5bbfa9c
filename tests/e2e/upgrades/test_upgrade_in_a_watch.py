"""A cluster of a released version is upgraded while a release is in its watch, and a service has a quorum."""

import json
from pathlib import Path

import pytest

from core.levels import LEVEL
from core.settings import quorum
from core.settings.releases import ACTIVE
from tests.support.lab.cluster import LONG_HEARTBEAT, new_hosts
from tests.support.lab.engine_log import EngineLog, recording
from tests.support.lab.installations import Command, upgrade
from tests.support.lab.shop import Shop, script, web
from tests.support.servers.versions import RELEASE_0_5, RELEASE_0_6, Release, unpack
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
DEPLOY = ("stack", "deploy", "--resolve-image=never", "-c", "-", "shop")
SHORT_WATCH = "2s"
LONG_WATCH = "60s"
"""Outlasts the upgrade of the manager, even on a busy machine."""


def compose_file(version: str, watch: str) -> str:
    """Return a stack with the given version of `web`, and with `store`, which has three members and a quorum."""
    rollout = {"replicas": 2, "update_config": {"monitor": watch}}
    members = {"replicas": 3, "labels": {quorum.LABEL: "2"}, "update_config": {"monitor": SHORT_WATCH}}
    healthcheck = {"test": ["CMD", "true"], "interval": "3s"}
    services = {
        "web": web(version, init=True, labels={"version": version}, deploy=rollout),
        "store": script("exec sleep 1d", volumes=["data:/data"], healthcheck=healthcheck, deploy=members),
    }
    return json.dumps({"services": services, "volumes": {"data": {"name": "shop_data-{{.Task.Slot}}"}}})


def is_in_watch(shop: Shop) -> bool:
    release = shop.cluster.api("m1").get("/pyswarm/stacks/shop/releases/2")
    return any(service.get("Progress") == "watching" for service in release["Services"])


def started_tasks(log: EngineLog) -> list[str]:
    return [container.task_id for container in log.containers() if container.service.startswith("shop_")]


def stopped_versions(log: EngineLog) -> list[tuple[str, int]]:
    """Return the service and the version of each container of the stack that has got a signal or has ended."""
    containers = log.of("shop_web") + log.of("shop_store")
    return [(container.service, container.version) for container in containers if container.stopped or container.ended]


@pytest.mark.parametrize("version", [RELEASE_0_5, RELEASE_0_6], ids=str)
def test_release_succeeds_after_the_upgrade_and_no_task_restarts(tmp_path: Path, version: Release) -> None:
    source = unpack(version, tmp_path / "released")
    with new_hosts(managers=1, workers=2) as cluster, recording(cluster, tmp_path) as log:
        for host in cluster.hosts:
            cluster.start_daemon_from(source, host.name)
        cluster.form()
        shop = Shop(cluster, tmp_path)
        old_admin = Command(cluster.host("m1"), source)
        new_admin = Command(cluster.host("m1"))
        old_admin.run("update", *LONG_HEARTBEAT)
        old_admin.run(*DEPLOY, stdin=compose_file("1", SHORT_WATCH))
        second_file = compose_file("2", LONG_WATCH)

        with shop.requests() as requests:
            requests.wait_for("1")
            old_admin.run(*DEPLOY, "--detach", stdin=second_file)
            requests.wait_for("2")
            wait_for("the watch has begun", lambda: is_in_watch(shop))
            tasks = started_tasks(log)
            assert len(tasks) == 7

            upgrade(cluster, "m1")
            wait_for("the feature level is new", lambda: cluster.api("m1").get("/swarm")["FeatureLevel"] == LEVEL)
            wait_for("the watch continues", lambda: is_in_watch(shop))
            assert stopped_versions(log) == []
            upgrade(cluster, "w1")
            upgrade(cluster, "w2")
            wait_for("the release ends", lambda: shop.releases()[0]["State"] not in ACTIVE, timeout=240)
            assert [release["State"] for release in shop.releases()] == ["succeeded", "succeeded"]
            assert started_tasks(log) == tasks

            new_admin.run(*DEPLOY, stdin=second_file)
            requests.wait_for("2")
        assert started_tasks(log) == tasks
        assert stopped_versions(log) == [("shop_web", 1)] * 2
        assert requests.sequence == ["1", "2"]
        assert requests.failures == []

        # The quorum still guards its members.
        new_admin.run("node", "update", "--availability=drain", "w1")
        assert "quorum" in new_admin.refusal("node", "update", "--availability=drain", "w2")
