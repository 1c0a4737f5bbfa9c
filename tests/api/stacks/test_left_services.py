"""A deployment removes the services that have left its files, and no others."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

DEPLOY = ("deploy", "--resolve-image=never")
ADMIN = {"ports": ["8083:80"]}


def write(file: str = "compose.yaml", **services: dict) -> None:
    described = {key: {"image": "app:1", **settings} for key, settings in services.items()}
    Path(file).write_text(json.dumps({"name": "shop", "services": described}))


def deployed(cluster: MemoryCluster) -> str:
    return " ".join(sorted(service.spec.name.removeprefix("shop_") for service in cluster.store.services()))


@pytest.fixture(autouse=True)
async def shop(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = replace(cluster.cluster.spec, release_policy="safe")
    await cluster.write(lambda tx: tx.change(cluster.cluster, spec=spec))
    monkeypatch.chdir(tmp_path)
    write(web={}, admin=ADMIN)
    await pyswarm(*DEPLOY)


async def test_service_that_has_left_the_file_is_removed_also_after_a_rollback(pyswarm, cluster):
    write(web={})
    assert "- service shop_admin" in (await pyswarm.run("plan", "--resolve-image=never")).lines
    for _ in range(2):
        assert "not in the files" not in (await pyswarm(*DEPLOY)).stderr
        assert deployed(cluster) == "web"
        await pyswarm("rollback")
        assert deployed(cluster) == "admin web"


async def test_renamed_service_takes_over_the_port(pyswarm, cluster):
    write(web={}, tool=ADMIN)
    await pyswarm(*DEPLOY)
    assert deployed(cluster) == "tool web"


async def test_deployment_of_some_services_leaves_the_removal_to_the_next_whole_one(pyswarm, cluster):
    write(web={"image": "app:2"}, debug={"profiles": ["debug"]})
    await pyswarm(*DEPLOY, "web", "debug")
    assert deployed(cluster) == "admin debug web"
    await pyswarm(*DEPLOY)
    assert deployed(cluster) == "debug web"


async def test_services_of_other_files_and_profiles_stay_until_a_prune(pyswarm, cluster):
    write("other.yaml", admin=ADMIN | {"image": "app:2"}, extra={})
    await pyswarm(*DEPLOY, "-c", "other.yaml")
    write(web={}, debug={"profiles": ["debug"]})
    await pyswarm(*DEPLOY, "-c", "compose.yaml", "--profile", "debug")
    assert "shop_admin is not in the files" in (await pyswarm(*DEPLOY, "-c", "compose.yaml")).stderr
    assert deployed(cluster) == "admin debug extra web"
    await pyswarm(*DEPLOY, "-c", "compose.yaml", "--prune")
    assert deployed(cluster) == "web"


async def test_rename_in_another_file_needs_a_prune(pyswarm):
    write("other.yaml", tool=ADMIN)
    assert "If you have renamed shop_admin, add --prune" in (await pyswarm.run(*DEPLOY, "-c", "other.yaml")).stderr


async def test_same_file_of_another_project_removes_nothing(pyswarm, cluster, monkeypatch, tmp_path_factory):
    monkeypatch.chdir(tmp_path_factory.mktemp("other"))
    write(extra={})
    await pyswarm(*DEPLOY)
    assert deployed(cluster) == "admin extra web"


async def test_standard_input_removes_nothing(pyswarm, cluster):
    for key in ("one", "two"):
        await pyswarm(*DEPLOY, "-c-", "--stack", "shop", stdin=json.dumps({"services": {key: {"image": "app:1"}}}))
    assert deployed(cluster) == "admin one two web"


async def test_policy_swarm_removes_nothing(pyswarm, cluster):
    write(web={})
    await pyswarm(*DEPLOY, "--release-policy=swarm")
    assert deployed(cluster) == "admin web"
