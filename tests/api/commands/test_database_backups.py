"""A database gets no new image without a backup, and no backups of only some of its volumes, on any way."""

import asyncio
import json
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import Volume
from core.settings.volumes import BACKUP, BACKUP_MODE
from pyswarm.cli.node.upgrade import report_covered_volumes
from pyswarm.client.connection import Client
from tests.support.memory.volume_agents import run_database
from tests.support.memory.volume_cluster import mount

YEARLY = "nas cron=@yearly"
UPDATE = ("service", "update", "--detach", "--no-resolve-image", "db")


def image(cluster) -> str:
    return cluster.store.service_by_name("db").spec.task.container.image


async def back_up(pyswarm, agents, **result) -> None:
    await pyswarm("volume", "backup", "--detach", "data")
    await agents.follow_orders(2, **result)


async def test_new_image_outside_a_release_needs_a_recent_backup(pyswarm, cluster, session):
    agents = await run_database(cluster, mount(backup=YEARLY))
    await pyswarm(*UPDATE, "--env-add=A=1")
    refused = await pyswarm.run(*UPDATE, "--image=postgres:18")
    assert (refused.exit, image(cluster)) == (1, "postgres")
    assert "first run `pyswarm volume backup data`" in refused.stderr

    service = await (await session.get("http://node/services/db")).json()
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "postgres:18"
    url = f"http://node/services/db/update?version={service['Version']['Index']}"
    response = await session.post(url, json=service["Spec"])
    assert "pyswarm volume backup data" in (await response.json())["message"]

    await back_up(pyswarm, agents)
    await pyswarm(*UPDATE, "--image=postgres:18")
    cluster.clock.advance(3600 * SECOND)
    assert (await pyswarm.run(*UPDATE, "--image=postgres:19")).exit == 1
    await back_up(pyswarm, agents, error="the target is full")
    assert (await pyswarm.run(*UPDATE, "--image=postgres:19")).exit == 1
    await pyswarm("service", "rollback", "--detach", "db")
    assert image(cluster) == "postgres"
    await pyswarm("volume", "update", "data", "--backup-on-migration=false")
    await pyswarm(*UPDATE, "--image=postgres:19")


async def test_update_that_adds_a_plan_and_a_new_image_says_to_divide_it(pyswarm, cluster):
    await run_database(cluster, mount())
    label = f"src=data,dst=/data,volume-label={BACKUP}=nas"
    refused = await pyswarm.run(*UPDATE, "--image=postgres:18", "--mount-add", label)
    assert "set up its backups in an update of their own" in refused.stderr
    await pyswarm(*UPDATE, "--image=postgres:18")


@pytest.fixture
def deploy(pyswarm, tmp_path):
    async def run(data: dict, log: dict, image: str = "postgres"):
        placement = {"constraints": ["node.role==worker"]}
        service = {"image": image, "volumes": ["data:/data", "log:/log"], "deploy": {"placement": placement}}
        volumes = {"data": {"labels": data}, "log": {"labels": log}}
        file = tmp_path / "compose.yaml"
        file.write_text(json.dumps({"services": {"db": service}, "volumes": volumes}))
        return await pyswarm.run("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "shop")

    return run


@pytest.mark.parametrize(
    ("data", "log", "image", "code"),
    [
        ({BACKUP: YEARLY}, {}, "postgres", 1),
        ({BACKUP: YEARLY}, {BACKUP: YEARLY}, "postgres", 0),
        ({BACKUP: YEARLY}, {BACKUP: "off"}, "postgres", 0),
        ({BACKUP: YEARLY, BACKUP_MODE: "live"}, {}, "postgres", 0),
        ({BACKUP: YEARLY}, {}, "web", 0),
    ],
)
async def test_plan_for_only_one_volume_of_a_database_is_refused(cluster, deploy, data, log, image, code):
    await run_database(cluster, mount())
    result = await deploy(data, log, image)
    assert (result.exit, "would leave out shop_log" in result.stderr) == (code, bool(code)), result.stderr


async def test_mount_without_a_plan_is_refused_unless_the_cluster_has_one(pyswarm, cluster):
    await run_database(cluster, mount(backup=YEARLY))
    service = cluster.store.service_by_name("db")
    container = replace(service.spec.task.container, mounts=(mount(backup=YEARLY), mount("log")))
    spec = replace(service.spec, task=replace(service.spec.task, container=container))
    with pytest.raises(FailedPrecondition, match="would leave out log"):
        await cluster.control.update_service(service.id, service.meta.version, spec)
    await pyswarm("update", "--backup", YEARLY)
    await cluster.control.update_service(service.id, service.meta.version, spec)
    await pyswarm("update", "--backup", "off")
    await pyswarm(*UPDATE, "--env-add=A=1")  # it can still be repaired


async def test_plan_of_volume_update_covers_the_other_volume_of_a_database(pyswarm, cluster, deploy):
    agents = await run_database(cluster, mount())
    await deploy({}, {})
    await agents.follow_orders(2)
    await pyswarm("volume", "update", "shop_data", "--backup=nas", "--backup-mode=stop")
    assert cluster.store.named(Volume, "shop_data").backup.partners == ("shop_log",)
    assert (await deploy({}, {})).exit == 0


async def test_upgrade_lists_the_volumes_that_only_the_clusters_plan_covers(pyswarm, cluster, deploy, capsys):
    agents = await run_database(cluster, mount())
    await deploy({BACKUP: YEARLY}, {BACKUP: "off"})
    await agents.follow_orders(2)
    await asyncio.to_thread(report_covered_volumes, Client(pyswarm.host))
    assert not capsys.readouterr().err
    await pyswarm("update", "--backup", YEARLY)
    await asyncio.to_thread(report_covered_volumes, Client(pyswarm.host))
    assert "covers these volumes: data. " in capsys.readouterr().err
