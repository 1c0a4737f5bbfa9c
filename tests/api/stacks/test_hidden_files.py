"""The warning about a volume that hides files of a new image, and the label that adds them."""

from dataclasses import replace

import pytest

from core.model import HiddenFiles
from tests.support.commands.docker_cli import Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

SITE = """
services:
  app: {image: app, volumes: [assets:/assets]}
  nginx: {image: nginx, volumes: ["assets:/assets:ro"]}
volumes: {assets: {labels: {%s}}}
"""


@pytest.fixture
def stack(pyswarm: PyswarmCli, cluster: MemoryCluster):
    async def run(command: str, setting: str = "") -> Result:
        text = SITE % (setting and f"pyswarm.volume.from-image: {setting}")
        await pyswarm("update", "--release-policy=safe")
        return await pyswarm.run("stack", command, "--resolve-image=never", "-c-", "site", stdin=text)

    return run


def running(cluster: MemoryCluster) -> dict[str, str]:
    return {task.service_name: task.id for task in cluster.tasks.values() if task.status.state.name == "RUNNING"}


async def test_deployment_warns_of_hidden_files_until_the_label_ignores_them(stack, cluster: MemoryCluster):
    hidden = HiddenFiles("site_assets", "/assets", 2, "app.2.js")
    cluster.agents.container = replace(cluster.agents.container, hidden_files=(hidden,))
    done = await stack("deploy")
    assert done.exit == 0
    assert "site_app: volume site_assets hides 2 new or changed files of the image in /assets" in done.stderr
    assert "pyswarm.volume.from-image=add" in done.stderr
    before = running(cluster)
    assert "hides" not in (await stack("deploy", "ignore")).stderr
    assert running(cluster) == before


async def test_label_add_restarts_only_the_writer_as_the_plan_says(stack, cluster: MemoryCluster):
    await stack("deploy")
    before = running(cluster)
    plan = (await stack("plan", "add")).stdout
    assert "~ service site_app: restarts its tasks" in plan
    assert "~ service site_nginx: restarts no task" in plan
    await stack("deploy", "add")
    assert [name for name, task_id in running(cluster).items() if task_id != before[name]] == ["site_app"]


async def test_unknown_value_is_refused(stack):
    done = await stack("deploy", "copy")
    assert done.exit == 1
    assert "use warn, add or ignore" in done.stderr
