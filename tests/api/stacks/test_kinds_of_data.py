"""Each protection of data holds for each kind of data, in a script and at a terminal."""

from dataclasses import replace

import pytest

from core.model import NodeState, TaskState, UnnamedVolume, Volume
from tests.support.memory.volume_agents import VolumeAgents

DEPLOY = ("deploy", "--detach", "--resolve-image=never", "--project-paths=copy")
STACK = """
name: shop
services: {app: {image: app, volumes: [MOUNT], deploy: {placement: {constraints: [node.role==worker]}}}}
volumes: {data: {}, other: {}}
"""
MOUNTS = {
    "named volume": "data:/data",
    "unnamed volume": "/data",
    "volume of the image": "",
    "folder": "./folder:/data",
    "single file": "./file:/data",
}


@pytest.fixture(params=MOUNTS)
async def agents(request, pyswarm, cluster, tmp_path, monkeypatch) -> VolumeAgents:
    """Run shop_app with its data on w1, beside the empty node w2."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "folder").mkdir()
    (tmp_path / "file").write_text("settings")
    (tmp_path / "compose.yaml").write_text(STACK.replace("MOUNT", MOUNTS[request.param]))
    await cluster.write(
        lambda tx: tx.change(cluster.cluster, spec=replace(cluster.cluster.spec, release_policy="safe"))
    )
    agents = VolumeAgents(cluster)
    await agents.add("w1")
    await pyswarm(*DEPLOY)
    if ":" not in MOUNTS[request.param]:
        (task,) = cluster.store.tasks()
        await agents.report("w1", unnamed=(UnnamedVolume(task.service_id, "shop_app", 1, "/data", is_written=True),))
    await agents.add("w2")
    await agents.follow_orders()
    return agents


def running_on(agents: VolumeAgents) -> list[str]:
    store = agents.cluster.store
    tasks = (task for task in store.tasks() if task.status.state is task.desired_state is TaskState.RUNNING)
    return [store.node(task.node_id).description.hostname for task in tasks]


async def check_is_refused(pyswarm, cluster, *command: str, way_out: str) -> None:
    before = list(cluster.store.services()), list(cluster.store.nodes())
    in_script = await pyswarm.run(*command)
    assert (in_script.exit, way_out in in_script.stderr) == (1, True), in_script.stderr
    async with pyswarm.on_a_terminal(*command) as terminal:
        assert (await terminal.ended(), way_out in terminal.text) == (1, True), terminal.text
    assert (list(cluster.store.services()), list(cluster.store.nodes())) == before


async def test_no_ordinary_command_separates_a_service_from_its_data(pyswarm, cluster, agents, tmp_path) -> None:
    (volume,) = cluster.store.all(Volume)
    assert (volume.hostname, running_on(agents)) == ("w1", ["w1"])

    (tmp_path / "compose.yaml").write_text(STACK.replace("MOUNT", "other:/data"))
    await check_is_refused(pyswarm, cluster, *DEPLOY, way_out="--leave-data")

    await pyswarm("node", "update", "--detach", "--availability=drain", "w1")
    assert running_on(agents) == []
    await agents.set_state("w1", NodeState.DOWN)
    await check_is_refused(pyswarm, cluster, "node", "rm", "w1", way_out="--force")

    await agents.set_state("w1", NodeState.READY)
    await pyswarm("stack", "rm", "shop")
    assert [(item.id, item.removed) for item in cluster.store.all(Volume)] == [(volume.id, volume.removed)]


async def test_clusters_plan_backs_the_data_up(pyswarm, cluster, agents) -> None:
    await pyswarm("secret", "create", "keys", "-", stdin="RESTIC_PASSWORD=a-long-password")
    await pyswarm("volume", "target", "create", "--secret=keys", "nas", "/nas")
    await pyswarm("update", "--backup=nas")
    await agents.follow_orders(5)
    assert [bool(volume.snapshots) for volume in cluster.store.all(Volume)] == [True]
