"""Cron jobs, autoscaling and sidecars in the commands for services and stacks."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from pyswarm.daemon.api.handlers import services as handlers
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.memory.memory_workloads import autoscale, end_run, hold_runs, named

pytestmark = pytest.mark.usefixtures("cluster")
CREATE = ("service", "create", "--no-resolve-image")


async def stack(pyswarm: PyswarmCli, folder: Path, verb: str, *flags: str, **services: Any) -> Result:
    (folder / "stack.yml").write_text(json.dumps({"services": services}))
    return await pyswarm.run("stack", verb, "--resolve-image=never", f"-c={folder / 'stack.yml'}", *flags, "shop")


async def test_cron_flag_makes_a_job_that_only_force_runs(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    created = await pyswarm(*CREATE, "--name=dump", "--cron=30 2 * * *", "--cron-timezone=Asia/Tokyo", "db")
    assert created.stdout.count("02:30:00 JST") == 3
    assert "no run yet, next" in (await pyswarm("service", "ls")).stdout
    assert "is paused" in (await pyswarm("service", "update", "--cron-paused", "dump")).stdout
    assert not cluster.tasks
    await pyswarm("service", "update", "--force", "dump")
    assert len(cluster.tasks) == 1
    assert "Last run:" in (await pyswarm("service", "inspect", "--pretty", "dump")).stdout
    assert " UTC)" in (await pyswarm("service", "ps", "dump")).stdout


async def test_deployment_prints_the_times_and_starts_no_run(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
) -> None:
    dump = {"image": "db", "x-cron": "@daily"}
    deployed = await stack(pyswarm, tmp_path, "deploy", "--detach=false", dump=dump)
    assert (deployed.exit, "Next runs of shop_dump" in deployed.stdout) == (0, True)
    assert "starts and stops no run" in (await stack(pyswarm, tmp_path, "plan", dump=dump | {"image": "new"})).stdout
    assert not cluster.tasks


async def test_deployment_succeeds_and_reports_that_an_earlier_run_has_failed(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
) -> None:
    await stack(pyswarm, tmp_path, "deploy", "-d", dump={"image": "broken", "x-cron": "@daily"})
    hold_runs(cluster)
    await pyswarm("service", "update", "--force", "shop_dump")
    await end_run(cluster, "shop_dump", error="task: non-zero exit (1)")
    repaired = {"image": "db", "x-cron": "@daily"}
    for _ in ("with a change", "without a change"):
        deployed = await stack(pyswarm, tmp_path, "deploy", "--detach=false", dump=repaired)
        assert deployed.exit == 0, deployed.stderr
        assert "has failed" in deployed.stderr, deployed.stdout


async def test_inspect_shows_that_a_cron_job_is_not_restarted(pyswarm: PyswarmCli) -> None:
    """Docker's library for Python sends the defaults back with each update."""
    await pyswarm(*CREATE, "--name=dump", "--cron=@daily", "db")
    (service,) = json.loads((await pyswarm("service", "inspect", "dump")).stdout)
    assert service["Spec"]["TaskTemplate"]["RestartPolicy"]["Condition"] == "none"


async def test_deployment_activates_a_schedule_that_an_earlier_version_has_stored(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
) -> None:
    dump = {"image": "db", "x-cron": "@daily"}
    await stack(pyswarm, tmp_path, "deploy", "-d", dump=dump)
    await cluster.write(lambda tx: tx.change(named(cluster, "shop_dump"), cron=None))
    assert "Next runs of shop_dump" in (await stack(pyswarm, tmp_path, "deploy", "-d", dump=dump)).stdout


async def test_step_during_a_deployment_without_changes_keeps_the_state_for_rollbacks(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    web, check = {"image": "web:2", "x-autoscale": "2-10 cpu=0.5"}, handlers.check_features
    await stack(pyswarm, tmp_path, "deploy", "-d", web=web | {"image": "web:1"})
    await stack(pyswarm, tmp_path, "deploy", "-d", web=web)
    steps = []

    def check_during_a_step(*arguments: Any) -> None:
        steps.append(asyncio.create_task(autoscale(cluster, 5, "load", "shop_web")))
        check(*arguments)

    monkeypatch.setattr(handlers, "check_features", check_during_a_step)
    await stack(pyswarm, tmp_path, "deploy", "-d", web=web)
    await pyswarm("stack", "rollback", "-d", "shop")
    spec = named(cluster, "shop_web").spec
    assert (spec.task.container.image, spec.replicas) == ("web:1", 5)


async def test_autoscaled_count_is_no_difference_and_cannot_be_scaled(pyswarm: PyswarmCli, tmp_path: Path) -> None:
    web = {"image": "web", "x-autoscale": "2-10 cpu=0.5"}
    assert (await stack(pyswarm, tmp_path, "deploy", "-d", web=web)).exit == 0
    assert "--autoscale 5-5 shop_web" in (await pyswarm.run("service", "scale", "-d", "shop_web=5")).stderr
    await pyswarm("service", "scale", "-d", "shop_web=0")
    assert "scaled to 10" in (await pyswarm("service", "scale", "-d", "shop_web=20")).stdout
    assert (await stack(pyswarm, tmp_path, "plan", web=web)).stdout == "No changes.\n"


async def test_sidecar_is_created_first_and_its_plan_names_the_group(pyswarm: PyswarmCli, tmp_path: Path) -> None:
    vpn = {"image": "vpn", "container_name": "gluetun", "deploy": {"replicas": 2}}
    app = {"image": "app", "network_mode": "container:gluetun", "depends_on": ["vpn"]}
    deployed = await stack(pyswarm, tmp_path, "deploy", "-d", vpn=vpn, app=app)
    assert deployed.stdout.endswith("Creating service shop_app\nCreating service shop_vpn\n")
    assert (await stack(pyswarm, tmp_path, "plan", vpn=vpn, app=app)).stdout == "No changes.\n"
    planned = await stack(pyswarm, tmp_path, "plan", vpn=vpn, app=app | {"image": "new"})
    assert "shop_app: restarts its tasks, and those of shop_vpn" in planned.stdout
    assert "scale shop_vpn instead" in (await pyswarm.run("service", "scale", "shop_app=5")).stderr
    assert "Sidecars:\tshop_app" in (await pyswarm("service", "inspect", "--pretty", "shop_vpn")).stdout


async def test_deployed_service_becomes_a_sidecar_and_stack_rollback_undoes_that(
    pyswarm: PyswarmCli, tmp_path: Path
) -> None:
    web, proxy = {"image": "web"}, {"image": "proxy", "network_mode": "service:web"}
    assert (await stack(pyswarm, tmp_path, "deploy", "-d", web=web, proxy={"image": "proxy"})).exit == 0
    planned = (await stack(pyswarm, tmp_path, "plan", web=web, proxy=proxy)).stdout
    assert "stops all its tasks, then runs as a sidecar of shop_web; restarts the tasks of shop_web" in planned
    assert (await stack(pyswarm, tmp_path, "deploy", "-d", web=web, proxy=proxy)).exit == 0
    assert "Sidecars:\tshop_proxy" in (await pyswarm("service", "inspect", "--pretty", "shop_web")).stdout
    await pyswarm("stack", "rollback", "-d", "shop")
    assert "Sidecars:" not in (await pyswarm("service", "inspect", "--pretty", "shop_web")).stdout
