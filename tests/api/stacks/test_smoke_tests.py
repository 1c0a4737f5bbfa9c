"""What the commands send and show for a stack with a smoke test."""

import asyncio
import json
from dataclasses import replace

import pytest

from core.model import RestartCondition, Task, TaskState
from tests.api.stacks.shop import Shop
from tests.support.commands.docker_cli import Result
from tests.support.waiting import eventually

SERVER = {"expose": [80], "deploy": {"replicas": 2, "update_config": {"parallelism": 1, "monitor": "1s"}}}


def write(shop: Shop, version: int, **test: object) -> None:
    smoke = {"image": "curl", "depends_on": ["web"], "x-smoke-test": True} | test
    services = {"db": {"image": "db"}, "web": {"image": f"app:{version}", **SERVER}, "smoke": smoke}
    shop.file.write_text(json.dumps({"services": services}))


async def deploy(shop: Shop, version: int, failure: str = "") -> Result:
    """Deploy, and end the test: with success, or else with the output `failure`."""

    def find() -> Task | None:
        running = (task for task in shop.cluster.store.tasks() if task.status.state is TaskState.RUNNING)
        return next((task for task in running if task.service_name == "shop_smoke"), None)

    write(shop, version)
    command = asyncio.create_task(shop.pyswarm.run(*shop.command))
    await eventually("the test runs", lambda: find() or command.done())
    if task := find():
        status = replace(task.status, state=TaskState.COMPLETE)
        if failure:
            status = replace(status, state=TaskState.FAILED, err="task: non-zero exit (22)", output=failure)
        await shop.cluster.write(lambda tx: tx.change(task, status=status))
    return await command


async def test_commands_show_the_plan_and_the_result(shop: Shop):
    passed = await deploy(shop, 2)
    assert (passed.exit, passed.stderr) == (0, "")
    assert "shop_smoke: smoke test, before visitors get the new tasks of shop_web\n" in passed.stdout
    assert "shop_smoke: passed\n" in passed.stdout
    write(shop, 3)
    plan = await shop.pyswarm.run("stack", "plan", *shop.command[2:])
    assert "~ service shop_smoke: runs again\n" in plan.stdout
    failed = await deploy(shop, 3, "GET /orders\nno orders")
    assert (failed.exit, shop.image(), "Not undone" in failed.stderr) == (1, "app:2", False)
    assert "Release 3 of shop failed its smoke test:" in failed.stderr
    listed = await shop.pyswarm("stack", "releases", "shop")
    for shown in (failed.stderr, listed.stderr):
        assert "non-zero exit (22)\n    | GET /orders\n    | no orders\n" in shown
    assert "Smoke tests of release 2: shop_smoke passed" in listed.stderr


async def test_skipped_and_failed_tests_hold_up_no_later_command(shop: Shop):
    await deploy(shop, 2)
    await deploy(shop, 3, "no orders")
    skipped = await shop.pyswarm(*shop.command, "--skip-smoke-tests")
    assert ("shop_smoke: smoke test, skipped" in skipped.stdout, skipped.stderr, shop.image()) == (True, "", "app:3")
    listed = await shop.pyswarm("stack", "releases", "--format={{.Tests}}", "shop")
    assert listed.stdout.splitlines()[0] == "shop_smoke was skipped"
    back = await shop.pyswarm("stack", "rollback", "shop")
    assert (back.stderr, shop.image()) == ("", "app:2")


async def test_test_ignores_the_restarts_and_health_check_of_a_server(shop: Shop):
    keys = {"restart": "always", "healthcheck": {"test": "true"}, "x-smoke-test": {"timeout": "5m"}}
    write(shop, 1, **keys)
    await shop.pyswarm(*shop.command, "--detach")
    spec = shop.cluster.store.service_by_name("shop_smoke").spec
    assert (spec.task.restart.condition, spec.task.container.health_check.test) == (RestartCondition.NONE, ("NONE",))
    assert {key: value for key, value in spec.labels.items() if key.startswith("pyswarm.")} == {
        "pyswarm.smoke-test": "true",
        "pyswarm.smoke-test.timeout": "5m",
    }


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ({"depends_on": []}, "name those that it calls"),
        ({"ports": ["80"]}, "remove its ports and routes"),
        ({"deploy": {"mode": "replicated-job"}}, "one task that runs once"),
        ({"network_mode": "service:web"}, "a smoke test"),
        ({"x-smoke-test": "yes please"}, "x-smoke-test"),
        ({"x-smoke-test": {"timeot": "1m"}}, "did you mean timeout?"),
        ({"x-smoke-test": {"timeout": "0s"}}, "give at least 1s"),
    ],
)
async def test_wrong_test_is_refused_before_any_change(shop: Shop, keys: dict, error: str):
    write(shop, 2, **keys)
    refused = await shop.pyswarm.run(*shop.command)
    assert (refused.exit, shop.image()) == (1, "app:1")
    assert error in refused.stderr
