"""Deployments and rollbacks between this version and released ones. Version 0.3.0 has no releases."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import LONG_HEARTBEAT, fetch, ignoring_errors, new_hosts
from tests.support.lab.shop import SERVE, Shop, script, web, with_migration
from tests.support.servers.versions import RELEASE_0_3, RELEASE_0_5, RELEASE_0_6, Release, unpack
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

DEPLOY = ("deploy", "--resolve-image=never", "--detach=false", "shop")


def test_each_client_deploys_to_each_cluster_and_an_upgrade_keeps_swarms_defaults(tmp_path: Path) -> None:
    source = unpack(RELEASE_0_3, tmp_path / "released")
    with new_hosts(managers=1, workers=0) as cluster:
        shop, api = Shop(cluster, tmp_path), cluster.api("m1")

        def old_client(*arguments: str) -> None:
            cluster.host("m1").run("env", "-C", str(tmp_path), f"PYTHONPATH={source}", "pyswarm", "stack", *arguments)

        def write(version: int) -> None:
            quick = {"update_config": {"monitor": "1s"}, "rollback_config": {"monitor": "1s"}}
            shop.write({"web": script("exec sleep 1d", environment={"VERSION": version}, deploy=quick)})

        def version() -> int:
            (task,) = cluster.running("shop_web")
            return int(task["Spec"]["ContainerSpec"]["Env"][0].removeprefix("VERSION="))

        cluster.start_daemon_from(source, "m1")
        cluster.form(*LONG_HEARTBEAT)
        for number in (1, 2):
            write(number)
            shop.run(*DEPLOY)
        shop.run("rollback", "shop")
        assert version() == 1
        assert "update pyswarm on all managers" in shop.run("releases", "shop", exit_code=1)
        assert "update pyswarm on all managers" in shop.run(*DEPLOY, "--release-policy=safe", exit_code=1)

        tasks = shop.running()
        cluster.stop_daemon("m1")
        cluster.start_daemons("m1")
        wait_for("the cluster has releases", ignoring_errors(lambda: api.get("/swarm")["FeatureLevel"] >= 6))
        assert "ReleasePolicy" not in api.get("/swarm")["Spec"]
        write(1)
        shop.run(*DEPLOY)
        assert shop.running() == tasks
        shop.run("rollback", "shop")  # the state that was stored before the upgrade
        assert version() == 2

        write(3)
        shop.run(*DEPLOY)
        assert [release["State"] for release in shop.releases()] == ["succeeded"]
        for roll_back in (old_client, shop.run):
            write(4)
            old_client(*DEPLOY)
            assert version() == 4
            assert "without a release: shop_web" in shop.run("releases", "shop")
            roll_back("rollback", "shop")
            assert version() == 3


def test_release_waits_for_its_migration_and_is_reverted_on_a_worker_of_the_earlier_version(tmp_path: Path) -> None:
    def services(version: str, text: str = SERVE) -> dict:
        on_worker = {"deploy": {"placement": {"constraints": ["node.role==worker"]}}}
        found = with_migration(web(version, text, ports=["8080:80"]), f"sleep {version}")
        return {name: service | on_worker for name, service in found.items()}

    with new_hosts(managers=1, workers=1) as cluster:
        cluster.start_daemon_from(unpack(RELEASE_0_3, tmp_path / "released"), "w1")
        cluster.form()
        shop = Shop(cluster, tmp_path)
        for version in "12":
            shop.deploy(services(version), "--rollback-on-failure")
        (task,) = cluster.running("shop_web")
        assert max(run["Status"]["Timestamp"] for run in cluster.tasks("shop_migrate")) < task["CreatedAt"]
        assert "| broken" in shop.deploy(services("3", "echo broken; exit 1"), "--rollback-on-failure", exit_code=1)
        assert [release["State"] for release in shop.releases()] == ["reverted", "succeeded", "succeeded"]
        wait_for("the last good version serves", lambda: fetch(cluster.host("m1").address, 8080) == "2")


@pytest.mark.parametrize("old_host", ["m1", "w1"])
@pytest.mark.parametrize("released", [RELEASE_0_5, RELEASE_0_6], ids=str)
def test_server_and_database_are_updated_and_reverted_with_a_released_daemon(
    tmp_path: Path, released: Release, old_host: str
) -> None:
    def deploy(version: str, text: str = SERVE, exit_code: int = 0) -> None:
        on_worker = {"placement": {"constraints": ["node.role==worker"]}, "update_config": {"monitor": "2s"}}
        services = {
            "web": web(version, text, ports=["8080:80"], init=True, deploy=on_worker),
            "db": web(version, ports=["8081:80"], volumes=["data:/data"], init=True, deploy=on_worker),
        }
        shop.write(services, volumes={"data": {}})
        shop.run("plan", "--resolve-image=never", "shop", exit_code=2)
        shop.run(*DEPLOY, exit_code=exit_code)

    with new_hosts(managers=1, workers=1) as cluster:
        cluster.start_daemon_from(unpack(released, tmp_path / "released"), old_host)
        cluster.form()
        shop = Shop(cluster, tmp_path)
        address = cluster.host("m1").address
        deploy("1")
        deploy("2")
        deploy("3", "exit 1", exit_code=1)
        assert [release["State"] for release in shop.releases()] == ["reverted", "succeeded", "succeeded"]
        wait_for("the last good version serves", lambda: fetch(address, 8080) == fetch(address, 8081) == "2")
