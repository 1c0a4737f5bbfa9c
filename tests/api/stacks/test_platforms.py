"""Global services and jobs on nodes of several platforms."""

from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from core.model import Platform, TaskState
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster

NOTE = "skips pi, because its image is not for linux/arm64"


@pytest.fixture
async def cluster(node: FakeNode, session: aiohttp.ClientSession) -> MemoryCluster:
    await node.init(InitRequest())
    pi = await node.cluster.add_node("pi")
    description = replace(pi.description, platform=Platform("aarch64", "linux"))
    await node.cluster.write(lambda tx: tx.change(pi, description=description))
    return node.cluster


@pytest.mark.parametrize(("mode", "policy"), [("global", "safe"), ("global", "swarm"), ("global-job", "safe")])
async def test_plan_deploy_and_explain_name_the_skipped_node(
    cluster: MemoryCluster, engine: FakeEngine, socket_path: Path, tmp_path: Path, mode: str, policy: str
) -> None:
    file, pyswarm = tmp_path / "shop.yml", PyswarmCli(socket_path)
    file.write_text(f"services: {{agent: {{image: busybox, deploy: {{mode: {mode}}}}}}}")
    await pyswarm("update", "--release-policy", policy)
    found = {"Descriptor": {"digest": f"sha256:{'1' * 64}"}, "Platforms": [{"architecture": "amd64", "os": "linux"}]}
    engine.responses["/distribution/busybox:latest/json"] = found
    for command in (("plan",), ("deploy", "--detach")):
        result = await pyswarm.run("stack", *command, "-c", str(file), "shop")
        assert (result.stdout + result.stderr).count(NOTE) == 1
        assert "no node could run" not in result.stdout + result.stderr
    (task,) = cluster.tasks.values()
    assert task.status.state >= TaskState.RUNNING
    assert NOTE in (await pyswarm("service", "explain", "shop_agent")).stdout


@pytest.mark.parametrize("attestations", [[], [{"architecture": "unknown", "os": "unknown"}]])
async def test_image_only_for_32_bit_arm_runs_only_on_arm(
    cluster: MemoryCluster, engine: FakeEngine, socket_path: Path, attestations: list
) -> None:
    listed = [{"architecture": "arm", "os": "linux", "variant": "v7"}, *attestations]
    found = {"Descriptor": {"digest": f"sha256:{'1' * 64}"}, "Platforms": listed}
    engine.responses["/distribution/busybox:latest/json"] = found
    pyswarm = PyswarmCli(socket_path)
    await pyswarm("service", "create", "--mode=global", "--name=agent", "busybox")
    assert (await pyswarm("service", "ps", "--format={{.Node}}", "agent")).stdout == "pi\n"


async def test_image_for_no_node_is_an_error_with_a_remedy(cluster: MemoryCluster, socket_path: Path) -> None:
    flags = ("--no-resolve-image", "--mode=global", "--platform=linux/s390x", "--name=agent")
    pyswarm = PyswarmCli(socket_path)
    created = await pyswarm("service", "create", "--detach", *flags, "busybox")
    assert "no node can run agent, because its image is not for linux/amd64 or linux/arm64" in created.stderr
    status = await pyswarm.run("status")
    assert (status.exit != 0, "use an image for this platform" in status.stdout) == (True, True)
    assert not cluster.tasks
