"""Canary updates in the commands for services and stacks."""

import asyncio
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from core.model import Service, Task, TaskState, TaskStatus
from manager.state.store import Transaction
from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.waiting import eventually

CREATE = ("service", "create", "--detach", "--no-resolve-image", "--name=web", "--replicas=2")
UPDATE = ("service", "update", "--detach", "--no-resolve-image", "web")


def web(cluster: MemoryCluster) -> Service:
    (service,) = (service for service in cluster.store.services() if service.spec.name.endswith("web"))
    return service


def running(cluster: MemoryCluster) -> list[Task]:
    return [task for task in cluster.store.tasks_of_service(web(cluster).id) if task.status.state is TaskState.RUNNING]


def images(cluster: MemoryCluster) -> list[str]:
    return sorted(task.spec.container.image.removesuffix(":latest") for task in running(cluster))


class Shop:
    def __init__(self, pyswarm: PyswarmCli, file: Path) -> None:
        self._pyswarm = pyswarm
        self._file = file

    async def run(self, verb: str, image: str, *flags: str, **keys: Any) -> Result:
        service = {"image": image, "x-routes": ["a.test:80"], "x-canary": {"steps": [10, 50]}, **keys}
        self._file.write_text(json.dumps({"services": {"db": {"image": image}, "web": service}}))
        return await self._pyswarm.run("stack", verb, "--resolve-image=never", f"-c={self._file}", *flags, "shop")


@pytest.fixture
async def shop(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path) -> Shop:
    made = Shop(pyswarm, tmp_path / "stack.yml")
    assert (await made.run("deploy", "old", "-d")).exit == 0
    return made


async def test_canary_is_shown_scaled_and_promoted(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster
) -> None:
    await pyswarm(*CREATE, "--route=a.test:80", "--canary-steps=10,50", "old")
    await pyswarm(*UPDATE, "--image=new", "--canary-interval=2m")
    assert "has a canary update, which continues" in (await pyswarm("service", "scale", "web=3")).stdout
    assert images(cluster) == ["new", "old", "old", "old"]
    message = "canary step 1 of 2: new tasks get 10% of the requests for 2m0s"
    status = "--format={{.UpdateStatus.State}}: {{.UpdateStatus.Message}}"
    assert (await docker("service", "inspect", status, "web")).stdout == f"updating: {message}\n"
    assert (
        "canary 1/2 at 10%: 0 of 0 requests failed" in (await pyswarm("service", "inspect", "--pretty", "web")).stdout
    )
    assert (await pyswarm("service", "ps", "web")).stdout.count("web.1 (canary)") == 1
    await pyswarm("service", "promote", "--detach", "web")
    assert images(cluster) == ["new"] * 3
    history = (await pyswarm("service", "history", "--since=1", "web")).stdout
    assert message in history
    assert "the canary was promoted by root" in history
    assert "has no canary to promote (update completed)" in (await pyswarm.run("service", "promote", "web")).stderr
    await pyswarm(*UPDATE, "--image=newer", "--no-canary")
    assert images(cluster) == ["newer"] * 3


async def test_wrong_settings_are_refused(pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster) -> None:
    assert "ascending order" in (await pyswarm.run(*CREATE, "--canary-steps=50,10", "old")).stderr
    assert "it has no route" in (await pyswarm.run(*CREATE, "--canary-steps=10", "old")).stderr
    assert "needs steps" in (await docker.run(*CREATE, "--label=pyswarm.canary.interval=1m", "old")).stderr
    assert not list(cluster.store.services())


async def test_plan_shows_the_steps_and_an_impossible_canary_changes_nothing(
    shop: Shop, cluster: MemoryCluster
) -> None:
    plan = (await shop.run("plan", "new")).stdout
    assert plan.count("as a canary: 10%, then 50% of the requests, for at least 1m0s each") == 1
    index = cluster.store.index
    refused = await shop.run("deploy", "new", ports=["8000:80"])
    assert "cannot change its published ports" in refused.stderr
    assert (refused.exit, cluster.store.index) == (1, index)


@pytest.mark.parametrize(
    ("end", "error"),
    [
        ("crash", "shop_web: task shop_web.1 on vm failed: exit code 1"),
        ("rollback", "has changed the service\nRelease 2 was superseded"),
    ],
)
async def test_deploy_shows_the_step_and_fails_with_the_canary(
    shop: Shop, pyswarm: PyswarmCli, cluster: MemoryCluster, end: str, error: str
) -> None:
    def crash(tx: Transaction) -> None:
        (task,) = (task for task in tx.tasks() if task.is_on_trial)
        tx.update(replace(task, status=TaskStatus(cluster.clock.now(), TaskState.FAILED, err="exit code 1")))

    deploying = asyncio.create_task(shop.run("deploy", "new", **{"x-canary": {"steps": [10], "promote": "manual"}}))
    await eventually("the canary has begun", lambda: web(cluster).trial)
    reads = cluster.read_barriers
    await eventually("the command has read the progress", lambda: cluster.read_barriers > reads + 10)
    await (cluster.write(crash) if end == "crash" else pyswarm("service", "rollback", "-d", "shop_web"))
    result = await deploying
    assert "shop_web: canary 1/1 at 10%: 0 of 0 requests failed; waiting for `pyswarm service promote" in result.stdout
    assert error in result.stderr
    assert (result.exit, images(cluster)) == (1, ["old"])


@pytest.mark.parametrize("flags", [(), ("--force",)])
async def test_stack_rollback_after_a_promotion_needs_no_canary(
    shop: Shop, pyswarm: PyswarmCli, cluster: MemoryCluster, flags: tuple[str, ...]
) -> None:
    await shop.run("deploy", "new", "-d")
    await pyswarm("service", "promote", "-d", "shop_web")
    if flags:  # the previous spec is then no longer the stack's earlier one
        await pyswarm("service", "update", "-d", *flags, "shop_web")
        await pyswarm("service", "promote", "-d", "shop_web")
    await pyswarm("stack", "rollback", "-d", "shop")
    assert (web(cluster).trial, images(cluster)) == (None, ["old"])


async def test_secret_of_the_old_tasks_stays_during_a_canary(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    await pyswarm("secret", "create", "key", "-", stdin="one")
    await pyswarm(*CREATE, "--route=a.test:80", "--canary-steps=10", "--secret=key", "old")
    await pyswarm(*UPDATE, "--secret-rm=key")
    await pyswarm(*UPDATE, "--image=new")
    assert "in use" in (await pyswarm.run("secret", "rm", "key")).stderr
    await pyswarm("service", "rollback", "-d", "web")
    assert [item.secret_name for item in web(cluster).spec.task.container.secrets] == ["key"]
