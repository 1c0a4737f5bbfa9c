"""The commands compare a project's files with their volume on its node."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.docker.file_versions import version_of_file
from core.model import NodeState
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.volume_agents import VolumeAgents

FLAGS = ("--resolve-image=never", "--project-paths=copy")
DEPLOY = ("deploy", "--detach", *FLAGS)
STACK = """
name: shop
x-site: &site {image: app, volumes: [./html:/www], deploy: {placement: {constraints: [node.role==worker]}}}
services: {web: *site, worker: *site, other: {image: app}}
"""


def write(name: str, text: str) -> None:
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(text)


def archives(cluster) -> list[str]:
    return [mount.files for service in cluster.store.services() for mount in service.spec.task.container.mounts]


@pytest.fixture
async def home(pyswarm, cluster, tmp_path, monkeypatch):
    """Deploy the stack. Its volume was given an index with the text `one`, and now has the result's `text`."""
    await cluster.write(
        lambda tx: tx.change(cluster.cluster, spec=replace(cluster.cluster.spec, volume_placement="pin"))
    )
    home = SimpleNamespace(agents=VolumeAgents(cluster), text="one")
    await home.agents.add("w1")
    monkeypatch.chdir(tmp_path)
    write("compose.yaml", STACK)
    write("html/index", "one")
    await pyswarm(*DEPLOY)
    await home.agents.follow_orders()
    first = archives(cluster)[0]

    @asynccontextmanager
    async def open_stream(node_id, request):
        async def data():
            text = home.text if request.project_files.paths else "one"
            versions = {"index": version_of_file("index", BytesIO(text.encode()), 0o644)}
            yield json.dumps({"Archive": first, "Versions": versions, "HasRecord": True, "IsEmpty": False}).encode()

        assert (node_id, request.project_files.volume) == (home.agents["w1"].id, "shop.html")
        yield SimpleNamespace(data=data)

    monkeypatch.setattr(FakeNode, "streams", lambda node: SimpleNamespace(open=open_stream))
    return home


async def test_deployment_of_one_service_includes_those_that_share_its_edited_files(pyswarm, cluster, home):
    before = archives(cluster)
    assert "No changes." in (await pyswarm("plan", *FLAGS)).stdout
    write("html/index", "two")
    await pyswarm(*DEPLOY, "other")
    assert archives(cluster) == before
    assert "includes shop_worker" in (await pyswarm(*DEPLOY, "web")).stderr
    assert len(set(archives(cluster)) - set(before)) == 1
    assert set(archives(cluster)).isdisjoint(before)


@pytest.mark.parametrize("is_down", [False, True])
async def test_refusal_changes_nothing_and_spares_other_services(pyswarm, cluster, home, is_down):
    write("html/index", "two")
    home.text = "saved"
    if is_down:
        await home.agents.set_state("w1", NodeState.DOWN)
    before = archives(cluster)
    for command in (("plan", *FLAGS), DEPLOY):
        refused = await pyswarm.run(*command)
        assert refused.exit == 1
        assert ("shop.html: w1 is down" if is_down else "shop.html: ./html/index.") in refused.stderr
    await pyswarm(*DEPLOY, "other")
    assert archives(cluster) == before
    assert "no service mounts this path" in (await pyswarm.run(*DEPLOY, "--leave-data", "./html/typo")).stderr
