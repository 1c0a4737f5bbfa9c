"""What the plan makes of the files in the guide for uploads."""

from dataclasses import replace

import pytest
import yaml

from core.model import LocalVolume
from tests.support.lab.images import EXAMPLES
from tests.support.manual import DOCS, read_steps
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.memory.volume_agents import VolumeAgents


def file_of(section: str) -> str:
    steps = read_steps((DOCS / "guides/uploads.md").read_text())
    return next(step.text for step in steps if step.section.startswith(section) and step.language == "yaml")


def test_example_is_the_file_of_the_first_step():
    assert yaml.safe_load((EXAMPLES / "uploads/compose.yml").read_text()) == yaml.safe_load(file_of("1."))


@pytest.mark.parametrize(("sharing", "method"), [("all", "switch"), ("one", "stop-first")])
async def test_nfs_volume_binds_no_task_and_causes_no_warning(stack, cluster: MemoryCluster, sharing: str, method: str):
    agents = VolumeAgents(cluster)
    for name in ("w1", "w2"):
        await agents.add(name)
    file = file_of("2.").replace("sharing: all", f"sharing: {sharing}")
    deployed = await stack("deploy", file.replace("build: .", "image: shop:1"))
    await agents.follow_orders()
    planned = await stack("plan", file.replace("build: .", "image: shop:2"))

    assert "WARNING" not in deployed.stderr + planned.stderr
    assert f"shop_web: {method}, because" in planned.stdout
    tasks = [task for task in cluster.tasks.values() if task.service_name == "shop_web"]
    assert len({task.node_id for task in tasks}) == 2
    assert not any(task.volumes for task in tasks)


async def test_data_of_a_share_is_not_said_to_stay_on_the_nodes(stack, cluster: MemoryCluster):
    await VolumeAgents(cluster).add("w1")
    file = file_of("2.").replace("build: .", "image: shop:1")
    await stack("deploy", file)
    node = next(node for node in cluster.store.nodes() if node.volumes is not None)
    reported = replace(node.volumes, volumes=(LocalVolume("shop_shared", options="1"),))
    await cluster.write(lambda tx: tx.update(replace(tx.node(node.id), volumes=reported)))
    planned = await stack("plan", "services: {web: {image: 'shop:1'}}")
    assert "no longer mounted by shop_web; its data stays on the storage behind it" in planned.stderr
