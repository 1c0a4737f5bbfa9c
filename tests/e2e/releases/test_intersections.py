"""Cases in which two features meet, under the default policy. A visitor and the engines' events show the results."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from core.settings.releases import ACTIVE
from core.settings.volumes import BACKUP, BACKUP_MODE
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.cluster_actions import add_target
from tests.support.lab.engine_log import EngineLog, recording
from tests.support.lab.host_registry import registry_on
from tests.support.lab.shop import SERVE, Shop, script, switching, web
from tests.support.lab.stored_images import runnable
from tests.support.lab.volumes import containers_of, node_of, volumes
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]

SHORT_WATCH = {"update_config": {"monitor": "2s"}}
ON_WORKER = {"placement": {"constraints": ["node.role==worker"]}}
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
    shop.run("rm", "--volumes", "--detach=false", "shop")


@pytest.fixture
def log(cluster: Cluster, tmp_path: Path) -> Iterator[EngineLog]:
    with recording(cluster, tmp_path) as log:
        yield log
        print(*log.containers(), sep="\n")


def database(volume: str, **keys: Any) -> dict[str, Any]:
    """Return a service that writes to a volume."""
    return script("exec sleep 1d", volumes=[f"{volume}:/data"], init=True, **keys)


def check_untouched(log: EngineLog, service: str) -> None:
    """Check that the service's first container runs, has got no signal, and has no successor."""
    containers = log.of(service)
    assert [str(container) for container in containers if container.stopped or container.ended] == []
    assert len(containers) == 1


def check_stays_untouched(log: EngineLog, service: str) -> None:
    for _ in range(OBSERVATION):
        time.sleep(1)
        check_untouched(log, service)


def finish(shop: Shop, service: str) -> None:
    """Let the only container of a service with the script UNTIL_TOLD end, and wait until its release succeeds."""
    ((host, (container,)),) = containers_of(shop.cluster, service).items()
    shop.cluster.host(host).run("docker", "exec", "--detach", container, "touch", "/end")
    wait_for("the release ends", lambda: shop.releases()[0]["State"] not in ACTIVE, timeout=120)
    assert shop.releases()[0]["State"] == "succeeded"


def check_ran_once(log: EngineLog, service: str) -> None:
    assert [(container.stopped, container.exit_code) for container in log.of(service)] == [(None, 0)]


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
        watched = web("2", init=True, deploy={"update_config": {"monitor": "5m"}})
        shop.deploy({"web": switching(watched)}, "--detach")
        requests.wait_for("2")
        assert shop.releases()[0]["State"] == "running"
        shop.deploy({"web": switching(web("3", f"sleep 3; {SERVE}", init=True, deploy=SHORT_WATCH))})
        requests.wait_for("3")
    assert requests.sequence == ["1", "2", "3"]
    assert requests.failures == []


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
