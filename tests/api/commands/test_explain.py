"""`explain`, `service create --dry-run` and their HTTP routes."""

import json
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from core.clock import SECOND
from core.model import Availability, NodeSpec, TaskState, TaskStatus
from manager.state.store import Transaction
from pyswarm.daemon.node_api import InitRequest
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster


@pytest.fixture
async def cluster(node: FakeNode) -> MemoryCluster:
    """A manager `vm` and a drained worker `vm2`."""
    await node.init(InitRequest())
    await node.cluster.add_node("vm2")

    def drain(tx) -> None:
        found = next(node for node in tx.nodes() if node.description.hostname == "vm2")
        tx.update(replace(found, spec=NodeSpec(availability=Availability.DRAIN)))

    await node.cluster.write(drain)
    return node.cluster


@pytest.fixture
def pyswarm(session: aiohttp.ClientSession, socket_path: Path) -> PyswarmCli:
    return PyswarmCli(socket_path)


async def test_dry_run_shows_placement_and_creates_nothing(pyswarm: PyswarmCli, cluster: MemoryCluster):
    shown = await pyswarm("service", "create", "--dry-run", "--name", "web", "--replicas", "3", "nginx")
    assert [line.split(maxsplit=2) for line in shown.stdout.splitlines()] == [
        ["every", "task", "of web would get a node"],
        [],
        ["NODE", "TASKS", "VERDICT"],
        ["vm", "3", "gets 3"],
        ["vm2", "0", "its availability is drain: pyswarm node update --availability active vm2"],
    ]
    assert list(cluster.store.services()) == []


async def test_dry_run_checks_the_platforms_of_the_image(
    pyswarm: PyswarmCli, cluster: MemoryCluster, engine: FakeEngine
):
    manifest = {"Descriptor": {"digest": f"sha256:{'0' * 64}"}, "Platforms": [{"architecture": "s390x", "os": "linux"}]}
    engine.responses["/distribution/nginx:latest/json"] = manifest
    shown = await pyswarm("service", "create", "--dry-run", "--name", "web", "nginx")
    assert shown.stdout.startswith("1 of 1 task of web would wait for a node: no suitable node (")
    assert "runs linux/amd64, the image is for linux/s390x: " in shown.stdout
    shown = await pyswarm("service", "create", "--dry-run", "--no-resolve-image", "--name", "web", "nginx")
    assert shown.stdout.startswith("every task of web would get a node")


async def test_dry_run_reports_errors_and_missing_resources(pyswarm: PyswarmCli, cluster: MemoryCluster):
    refused = await pyswarm.run("service", "create", "--dry-run", "--constraint", "nonsense", "nginx")
    assert refused.exit != 0
    assert "invalid constraint" in refused.stderr
    shown = await pyswarm("service", "create", "--dry-run", "--name", "web", "--reserve-cpu", "100", "nginx")
    assert shown.stdout.startswith("1 of 1 task of web would wait for a node: no suitable node (")
    assert "more CPUs; " in shown.stdout


async def test_explain_shows_why_tasks_wait(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm("service", "create", "--detach", "--name", "web", "--constraint", "node.labels.zone==a", "nginx")
    (task_id,) = cluster.tasks
    label = "label zone is not set, but the constraint requires zone=a: pyswarm node update --label-add zone=a"
    for command in (["service", "explain", "web"], ["task", "explain", task_id]):
        shown = (await pyswarm(*command)).stdout
        assert f"{label} vm\n" in shown
        assert f"{label} vm2\n" in shown
        assert "its availability is drain" in shown
    found = json.loads((await pyswarm("service", "explain", "--format", "json", "web")).stdout)
    assert found["Waiting"] == 1
    assert [item["Filter"] for item in found["Nodes"][1]["Objections"]] == ["ready", "constraints"]


async def test_explain_shows_repeated_task_failures(pyswarm: PyswarmCli, cluster: MemoryCluster):
    service = await cluster.run("web")
    (task_id,) = cluster.tasks
    cluster.clock.advance(SECOND)  # so that the replacement task is newer

    def reject(tx: Transaction) -> None:
        status = TaskStatus(cluster.clock.now(), TaskState.REJECTED, "preparing", "image busybox cannot be pulled")
        tx.update(replace(tx.task(task_id), status=status))

    await cluster.write(reject)
    trouble = "1 task rejected in the last 5s: image busybox cannot be pulled"
    advice = "to correct the image's name, run `pyswarm service update --image NAME web`; if its registry needs a "
    advice += "login, or the stored one has expired: "
    summary, remedy, _, _, willing, reason, *_ = (await pyswarm("service", "explain", "web")).stdout.splitlines()
    assert summary == f"ERROR: {trouble}; the new task has run for 1s"
    assert remedy.startswith(f"    {advice}")
    assert willing.split(maxsplit=2)[2] == "can run another task"
    assert reason.strip().startswith(f"{trouble}: {advice}")
    found = json.loads((await pyswarm("service", "explain", "--format", "json", service.id)).stdout)
    assert found["Nodes"][0]["Failures"].startswith(trouble)
    assert "Failures" not in found["Nodes"][1]


async def test_unknown_service_or_task_is_an_error(pyswarm: PyswarmCli, cluster: MemoryCluster):
    for noun in ("service", "task"):
        refused = await pyswarm.run(noun, "explain", "nothing")
        assert refused.exit == 1
        assert f"{noun} nothing not found" in refused.stderr


async def test_http_routes_return_json_and_status_codes(session: aiohttp.ClientSession, cluster: MemoryCluster):
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}
    async with session.post("http://socket/pyswarm/services/dry-run", json=spec) as response:
        answer = await response.json()
    assert response.status == 200
    assert answer["ServiceName"] == "web"
    assert answer["Nodes"][0] == {"ID": answer["Nodes"][0]["ID"], "Hostname": "vm", "Planned": 1, "Objections": []}
    async with session.post("http://socket/pyswarm/services/dry-run", json={"Name": "web"}) as response:
        assert response.status == 400
    async with session.get("http://socket/pyswarm/tasks/nothing/explain") as response:
        assert response.status == 404
