"""Cases in which two features meet, under the default policy. A visitor and the engines' events show the results."""

import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from core.settings.releases import ACTIVE
from core.settings.volumes import BACKUP, BACKUP_MODE
from tests.e2e.stalls.engine_log import EngineLog, recording
from tests.e2e.unattended.cluster_actions import add_target
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.host_registry import registry_on
from tests.support.lab.shop import SERVE, Shop, script, web, with_migration
from tests.support.lab.stored_images import runnable
from tests.support.lab.volumes import containers_of, node_of, volumes
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]

SHORT_WATCH = {"update_config": {"monitor": "2s"}}
ON_WORKER = {"placement": {"constraints": ["node.role==worker"]}}
MISTYPED = {"placement": {"constraints": ["node.labels.dsik==ssd"]}}
NO_NODE = re.compile(r"\bno (\w+ )?node\b", re.IGNORECASE)
TIMEOUT = "--timeout=60s"
"""Ends a release that is stuck, which would otherwise take ten minutes."""
OBSERVATION = 10
"""Seconds for which a test looks for a wrong stop. The leader waits up to 5 s for room before it stops a task."""
UNTIL_TOLD = "until [ -e /end ]; do sleep 0.2; done"
"""The script of a job that runs until `finish` ends it."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    shop = Shop(cluster, tmp_path)
    yield shop
    shop.run("rm", "--detach=false", "shop")


@pytest.fixture
def log(cluster: Cluster, tmp_path: Path) -> Iterator[EngineLog]:
    with recording(cluster, tmp_path) as log:
        yield log
        print(*log.containers(), sep="\n")


def database(volume: str, **keys: Any) -> dict[str, Any]:
    """Return a service that writes to a volume. Volumes outlive the stack, so each test needs another name."""
    return script("exec sleep 1d", volumes=[f"{volume}:/data"], init=True, **keys)


def with_room_for(cluster: Cluster, tasks: int) -> dict[str, Any]:
    """Return a section `deploy` with which exactly this many tasks fit in the cluster."""
    cpus = cluster.nodes()["w1"]["Description"]["Resources"]["NanoCPUs"] / 10**9
    reserved = f"{cpus / (tasks + 0.5):.2f}"
    return SHORT_WATCH | ON_WORKER | {"resources": {"reservations": {"cpus": reserved}}}


def running_versions(log: EngineLog, service: str) -> list[int]:
    return [container.version for container in log.of(service) if container.ended is None]


def check_untouched(log: EngineLog, service: str, replicas: int = 1) -> None:
    """Check that the service's first containers run, have got no signal, and have no successors."""
    containers = log.of(service)
    assert [str(container) for container in containers if container.stopped or container.ended] == []
    assert len(containers) == replicas


def check_stays_untouched(log: EngineLog, service: str, replicas: int = 1) -> None:
    for _ in range(OBSERVATION):
        time.sleep(1)
        check_untouched(log, service, replicas)


def finish(shop: Shop, service: str) -> None:
    """Let the only container of a service with the script UNTIL_TOLD end, and wait until its release succeeds."""
    ((host, (container,)),) = containers_of(shop.cluster, service).items()
    shop.cluster.host(host).run("docker", "exec", "--detach", container, "touch", "/end")
    wait_for("the release ends", lambda: shop.releases()[0]["State"] not in ACTIVE, timeout=120)
    assert shop.releases()[0]["State"] == "succeeded"


def check_ran_once(log: EngineLog, service: str) -> None:
    assert [(container.stopped, container.exit_code) for container in log.of(service)] == [(None, 0)]


def test_release_of_two_services_needs_room_for_only_one_more_task(shop: Shop, log: EngineLog) -> None:
    def services(version: str) -> dict[str, Any]:
        keys = {"deploy": with_room_for(shop.cluster, tasks=3), "labels": {"version": version}, "init": True}
        return {"web": web(version, **keys), "api": web(version, ports=["8080:80"], **keys)}

    shop.deploy(services("1"))
    with shop.requests() as requests:
        requests.wait_for("1")
        shop.deploy(services("2"), TIMEOUT)
        requests.wait_for("2")
    assert requests.failures == []
    for service in ("shop_web", "shop_api"):
        wait_for(f"only version 2 of {service} runs", lambda service=service: running_versions(log, service) == [2])


def test_plan_and_deploy_name_a_task_that_no_node_can_run(shop: Shop) -> None:
    shop.deploy({"web": web("1", init=True, deploy=SHORT_WATCH)})
    mistyped = {"web": web("1", init=True, deploy=SHORT_WATCH | MISTYPED)}
    shop.write(mistyped)
    planned = shop.run("plan", "--resolve-image=never", "shop", exit_code=2)
    deployed = shop.deploy(mistyped, "--detach")
    for output in (planned, deployed):
        assert any("shop_web" in line and NO_NODE.search(line) for line in output.splitlines()), output


@pytest.mark.parametrize("change", ["node", "leader"])
def test_old_tasks_serve_despite_a_mistyped_constraint(shop: Shop, log: EngineLog, change: str) -> None:
    cluster = shop.cluster
    deploy = SHORT_WATCH | ON_WORKER | {"replicas": 2}
    shop.deploy({"web": web("1", init=True, deploy=deploy)})
    with shop.requests() as requests:
        shop.deploy({"web": web("1", init=True, deploy=deploy | MISTYPED)}, "--detach")
        wait_for("the release runs", lambda: shop.releases()[0]["State"] == "running")
        requests.wait_for("1")
        if change == "node":
            cluster.pyswarm("m1", "node", "update", "--label-add", "rack=1", "w1")
        else:
            cluster.stop_daemon("m1")  # it is elected again, and then checks all tasks as any new leader does
            cluster.start_daemons("m1")
            cluster.wait_ready(2)
        check_stays_untouched(log, "shop_web", replicas=2)
        assert shop.releases()[0]["State"] == "running"
        shop.run("cancel", "shop")
        requests.wait_for("1")
    assert requests.failures == []
    check_untouched(log, "shop_web", replicas=2)


@pytest.mark.programs("docker-registry")
def test_database_keeps_running_if_its_new_tag_does_not_exist(shop: Shop, log: EngineLog) -> None:
    def services(image: str) -> dict[str, Any]:
        return {"db": database("tagged", image=image, deploy=SHORT_WATCH | ON_WORKER)}

    with registry_on(shop.cluster.host("w1"), shop.folder / "registry") as registry:
        image = registry.push("db", "16", runnable())
        shop.deploy(services(image), volumes={"tagged": {}})
        output = shop.deploy(services(f"{image}-alpnie"), exit_code=1, volumes={"tagged": {}})
    assert "db:16-alpnie" in output
    assert shop.releases()[0]["State"] == "reverted"
    check_untouched(log, "shop_db")


@pytest.mark.programs("docker-registry")
def test_task_with_a_fixed_address_stops_only_after_the_pull(shop: Shop, log: EngineLog) -> None:
    def deploy(image: str, exit_code: int = 0) -> None:
        address = {"default": {"ipv4_address": "10.77.0.53"}}
        resolver = script("exec sleep 1d", image=image, init=True, networks=address, deploy=SHORT_WATCH | ON_WORKER)
        networks = {"default": {"ipam": {"config": [{"subnet": "10.77.0.0/24"}]}}}
        shop.deploy({"dns": resolver}, exit_code=exit_code, networks=networks)

    with registry_on(shop.cluster.host("w1"), shop.folder / "registry") as registry:
        image = registry.push("dns", "1", runnable())
        deploy(image)
        deploy(f"{image}-alpnie", exit_code=1)
        check_untouched(log, "shop_dns")
        deploy(registry.push("dns", "2", runnable()))
    assert "10.77.0.53/24" in shop.cluster.pyswarm("m1", "exec", "shop_dns", "ip", "address")


def test_deployment_during_a_watch_sends_no_visitor_back(shop: Shop) -> None:
    shop.deploy({"web": web("1", init=True, deploy=SHORT_WATCH)})
    with shop.requests() as requests:
        requests.wait_for("1")
        shop.deploy({"web": web("2", init=True, deploy={"update_config": {"monitor": "5m"}})}, "--detach")
        requests.wait_for("2")
        assert shop.releases()[0]["State"] == "running"
        shop.deploy({"web": web("3", f"sleep 3; {SERVE}", init=True, deploy=SHORT_WATCH)})
        requests.wait_for("3")
    assert requests.sequence == ["1", "2", "3"]
    assert requests.failures == []


def test_rebalance_lets_a_migration_finish(shop: Shop, log: EngineLog) -> None:
    def rebalance() -> Any:
        return cluster.api("m1").get("/services/shop_migrate")["Rebalance"]

    cluster = shop.cluster
    services = with_migration(web("1", init=True, deploy=SHORT_WATCH), UNTIL_TOLD)
    services["migrate"]["restart"] = "no"
    services["others"] = script("exec sleep 1d", init=True, deploy=SHORT_WATCH | {"replicas": 3})
    cluster.pyswarm("m1", "node", "update", "--availability", "pause", "w1")
    try:
        shop.deploy(services, "--detach")
        cluster.wait_running("shop_others", 3)
        cluster.wait_running("shop_migrate", 1)
    finally:
        cluster.pyswarm("m1", "node", "update", "--availability", "active", "w1")  # like a new server

    cluster.pyswarm("m1", "service", "rebalance", "--detach", "shop_migrate")
    check_stays_untouched(log, "shop_migrate")
    finish(shop, "shop_migrate")
    wait_for("the rebalance ends", lambda: "CompletedAt" in rebalance())
    assert not rebalance().get("Error")
    check_ran_once(log, "shop_migrate")


def start_import(shop: Shop, volume: str, labels: dict[str, str]) -> None:
    """Deploy a database, and the job `import` on its volume. The job's last step writes the file `imported`."""
    text = f"{UNTIL_TOLD}; echo done >> /data/imported"
    job = script(text, volumes=[f"{volume}:/data"], restart="no", deploy={"mode": "replicated-job"})
    services = {"db": database(volume, deploy=SHORT_WATCH), "import": job}
    shop.deploy(services, "--detach", volumes={volume: {"labels": labels}})
    shop.cluster.wait_running("shop_db", 1)

    def job_runs() -> bool:
        return any(task["Status"]["State"] == "running" for task in shop.cluster.tasks("shop_import"))

    wait_for("the job runs", ignoring_errors(job_runs))


def check_imported(cluster: Cluster, log: EngineLog) -> None:
    cluster.wait_running("shop_db", 1)
    assert cluster.pyswarm("m1", "exec", "shop_db", "cat", "/data/imported") == "done\n"
    check_ran_once(log, "shop_import")


@pytest.mark.programs("rsync")
def test_move_of_a_volume_waits_for_its_job(shop: Shop, log: EngineLog) -> None:
    cluster = shop.cluster
    start_import(shop, "moved", {})
    (target,) = {"m1", "w1"} - {node_of(cluster, "shop_db")}

    cluster.pyswarm("m1", "volume", "move", "--detach", "--to", target, "shop_moved")
    check_stays_untouched(log, "shop_import")
    check_untouched(log, "shop_db")
    finish(shop, "shop_import")
    assert log.wait_for("shop_db", 2).host == target
    assert volumes(cluster)["shop_moved"]["NodeID"] == cluster.nodes()[target]["ID"]
    check_imported(cluster, log)


@pytest.mark.programs("restic")
def test_backup_in_mode_stop_waits_for_a_job(shop: Shop, log: EngineLog) -> None:
    def backups() -> list[str]:
        return cluster.pyswarm("m1", "volume", "backups", "--quiet", "shop_saved").split()

    cluster = shop.cluster
    add_target(cluster, shop.folder / "offsite", "shop_saved")
    start_import(shop, "saved", {BACKUP: "offsite cron=@yearly", BACKUP_MODE: "stop"})

    cluster.pyswarm("m1", "volume", "backup", "--detach", "shop_saved")
    check_stays_untouched(log, "shop_import")
    check_untouched(log, "shop_db")
    assert backups() == []
    finish(shop, "shop_import")
    wait_for("the backup is complete", backups)
    log.wait_for("shop_db", 2)
    check_imported(cluster, log)


def test_promotion_names_a_database_that_needs_a_worker_and_leaves_it_running(shop: Shop, log: EngineLog) -> None:
    cluster = shop.cluster
    shop.deploy({"db": database("promoted", deploy=SHORT_WATCH | ON_WORKER)}, volumes={"promoted": {}})
    promotion = cluster.host("m1").run("pyswarm", "node", "promote", "w1", check=False)
    print(promotion.stdout, promotion.stderr)
    try:
        check_stays_untouched(log, "shop_db")
        assert b"shop_db" in promotion.stderr
    finally:
        if promotion.returncode == 0:
            cluster.pyswarm("m1", "node", "demote", "w1")
