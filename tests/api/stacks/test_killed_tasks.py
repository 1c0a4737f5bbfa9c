"""A task that was killed after its grace period is reported, and fails no deployment."""

from dataclasses import replace

import pytest

from manager.diagnosis.kills import RECENT
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

ADVICE = "handle SIGTERM, or raise `stop_grace_period`"


@pytest.fixture
async def deploy(pyswarm: PyswarmCli, cluster: MemoryCluster):
    """Deploy a first version, whose task will be killed. Return a function that deploys the next one."""

    async def run(version: int, keys: str = "") -> Result:
        text = f"services: {{jobs: {{image: 'jobs:{version}', {keys}}}}}"
        return await pyswarm.run("stack", "deploy", "--resolve-image=never", "-c-", "shop", stdin=text)

    await pyswarm("update", "--release-policy=safe")
    await run(1)
    cluster.agents.kills_tasks = True
    return run


async def test_kill_is_shown_by_deploy_ps_history_and_explain(deploy, pyswarm: PyswarmCli):
    done = await deploy(2)
    assert done.exit == 0
    assert "WARNING: shop_jobs: shop_jobs.1 on vm was killed after 10s" in done.stderr
    assert f"{ADVICE}. As PID 1" in done.stderr
    assert f"killed after 10s: {ADVICE}" in (await pyswarm("stack", "ps", "shop")).stdout
    assert f"killed after 10s: {ADVICE}" in (await pyswarm("service", "history", "--since=100000h", "shop_jobs")).stdout
    assert ADVICE in (await pyswarm.run("explain")).stdout


async def test_kill_is_also_shown_if_the_release_fails(deploy, pyswarm: PyswarmCli):
    unplaceable = "{image: web, deploy: {placement: {constraints: [node.hostname==none]}}}"
    text = f"services: {{jobs: {{image: 'jobs:2'}}, web: {unplaceable}}}"
    done = await pyswarm.run("stack", "deploy", "--resolve-image=never", "--timeout=2s", "-c-", "shop", stdin=text)
    assert done.exit == 1
    assert "WARNING: shop_jobs may have lost requests or jobs, because a task was killed after 10s" in done.stderr


async def test_advice_follows_the_settings_of_the_killed_task_and_of_the_next_one(deploy):
    raised = "stop_grace_period: 30s, init: true, stop_signal: SIGQUIT"
    assert "it had the earlier settings" in (await deploy(2, raised)).stderr
    warning = (await deploy(3, raised)).stderr
    assert "killed after 30s" in warning
    assert "handle SIGQUIT" in warning
    assert "PID 1" not in warning


async def test_advice_respects_the_signal_and_the_init_program_of_the_image(deploy, cluster: MemoryCluster):
    cluster.agents.container = replace(cluster.agents.container, stop_signal="SIGQUIT", has_own_init=True)
    warning = (await deploy(2)).stderr
    assert "handle SIGQUIT" in warning
    assert "init: true" not in warning


async def test_program_with_a_handler_is_only_told_to_take_more_time(deploy, cluster: MemoryCluster):
    cluster.agents.container = replace(cluster.agents.container, handles_stop=True)
    warning = (await deploy(2)).stderr
    assert "the program handles SIGTERM, but did not end in time: raise `stop_grace_period`" in warning
    assert "PID 1" not in warning


@pytest.mark.parametrize("keys", ["stop_grace_period: 30s", "init: true"])
async def test_warning_ends_when_its_advice_is_followed(deploy, pyswarm: PyswarmCli, keys: str):
    await deploy(2)
    assert "killed" in (await pyswarm.run("explain")).stdout
    assert "was killed" in (await deploy(3, keys)).stderr
    assert "killed" not in (await pyswarm.run("explain")).stdout


async def test_scaling_does_not_repeat_an_earlier_kill(deploy, pyswarm: PyswarmCli):
    assert "killed" in (await deploy(2, "deploy: {update_config: {monitor: 1ms}}")).stderr
    assert "killed" not in (await pyswarm("service", "scale", "shop_jobs=2")).stderr


async def test_warning_ends_when_a_later_task_stops_in_time(deploy, cluster: MemoryCluster):
    assert "killed" in (await deploy(2)).stderr
    cluster.agents.kills_tasks = False
    assert "killed" not in (await deploy(3)).stderr


async def test_warning_ends_after_some_time(deploy, cluster: MemoryCluster, pyswarm: PyswarmCli):
    assert "killed" in (await deploy(2)).stderr
    cluster.clock.advance(RECENT)
    assert "killed" not in (await pyswarm.run("service", "explain", "shop_jobs")).stdout


async def test_updated_service_has_converged_despite_a_kill(deploy, pyswarm: PyswarmCli):
    done = await pyswarm.run("service", "update", "--force", "--update-monitor=1ms", "shop_jobs")
    assert done.exit == 0
    assert "converged" in done.stdout
    assert "was killed" in done.stderr


async def test_kill_is_not_named_as_the_cause_of_a_failed_release(deploy, pyswarm: PyswarmCli):
    await deploy(2)
    text = "services: {jobs: {image: 'jobs:3', deploy: {placement: {constraints: [node.labels.disk==ssd]}}}}"
    flags = ("--resolve-image=never", "--timeout=5s", "-c-")
    failed = await pyswarm.run("stack", "deploy", *flags, "shop", stdin=text)
    assert failed.exit == 1
    assert "no suitable node" in failed.stderr
    assert "killed" not in failed.stderr
