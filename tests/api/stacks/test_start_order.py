"""Tests how the command line and the API show services that wait for other services of their stack."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import aiohttp

from core.model import TaskState
from manager.state.store import Transaction
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.waiting import eventually

SHOP = """
services:
  web:
    image: nginx
    depends_on:
      migrate: {condition: service_completed_successfully}
      db: {condition: service_healthy}
    deploy: {update_config: {monitor: 10ms}}
  migrate:
    image: busybox
    depends_on: [db]
    deploy: {update_config: {monitor: 10ms}}
  db:
    image: mariadb
    deploy: {update_config: {monitor: 10ms}}
"""
REASON = "waits for service shop_migrate to complete"


def states(cluster: MemoryCluster) -> dict[str, TaskState]:
    return {task.service_name: task.status.state for task in cluster.store.tasks()}


async def inspect(session: aiohttp.ClientSession, service: str) -> dict[str, Any]:
    async with session.get(f"http://host/services/{service}") as response:
        found: dict[str, Any] = await response.json()
    return found


async def complete(cluster: MemoryCluster, service: str) -> None:
    """End the service's task with exit code 0."""

    def end(tx: Transaction) -> None:
        task = next(task for task in tx.tasks() if task.service_name == service)
        tx.update(replace(task, status=replace(task.status, state=TaskState.COMPLETE)))

    await cluster.write(end)


async def test_deploy_shows_why_a_service_waits(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path):
    file = tmp_path / "shop.yml"
    file.write_text(SHOP)
    deploy = ("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", str(file), "shop")
    async with pyswarm.on_a_terminal(*deploy) as terminal:
        await terminal.shows(REASON)
        assert states(cluster) == {
            "shop_db": TaskState.RUNNING,
            "shop_migrate": TaskState.RUNNING,
            "shop_web": TaskState.NEW,
        }
        explained = await pyswarm("service", "explain", "shop_web")
        assert explained.lines[0].endswith(f"no task of shop_web starts yet: shop_web {REASON}")
        assert REASON in (await pyswarm("stack", "ps", "--no-trunc", "shop")).stdout
        await complete(cluster, "shop_migrate")
        await eventually("shop_web runs", lambda: states(cluster)["shop_web"] is TaskState.RUNNING)
        assert await terminal.ended() == 0, terminal.text
    planned = await pyswarm.run("stack", "plan", "-c", str(file), "shop")
    assert "DependsOn" not in planned.stdout


async def test_api_shows_dependencies_and_refuses_invalid_ones(cluster: MemoryCluster, session: aiohttp.ClientSession):
    body = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}
    wrong = {
        "valid values: service_started": [{"Service": "db", "Condition": "ready"}],
        "each dependency must name a service": [{}],
        "service web cannot depend on itself": [{"Service": "WEB"}],
        "each service may be named only once": [{"Service": "db"}, {"Service": "db"}],
    }
    for message, value in wrong.items():
        async with session.post("http://host/services/create", json={**body, "DependsOn": value}) as response:
            assert response.status == 400
            assert message in (await response.json())["message"]
    async with session.post("http://host/services/create", json={**body, "DependsOn": [{"Service": "db"}]}) as response:
        assert response.status == 201
    shown = [{"Service": "db", "Condition": "service_started", "Required": True}]
    assert (await inspect(session, "web"))["Spec"]["DependsOn"] == shown


async def test_update_that_omits_dependencies_keeps_them(cluster: MemoryCluster, session: aiohttp.ClientSession):
    body = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}
    created = {**body, "DependsOn": [{"Service": "db"}]}
    async with session.post("http://host/services/create", json=created) as response:
        assert response.status == 201
    for change, kept in (({}, True), ({"DependsOn": []}, False)):
        number = (await inspect(session, "web"))["Version"]["Index"]
        url = f"http://host/services/web/update?version={number}"
        async with session.post(url, json={**body, **change}) as response:
            assert response.status == 200
        assert ("DependsOn" in (await inspect(session, "web"))["Spec"]) is kept
