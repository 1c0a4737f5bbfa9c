"""Which builds the daemon accepts from a deployer. `test_confined_builds.py` runs them in a real engine."""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from core.docker.oci import digest_of
from core.executors import EXECUTOR_LABEL, NATIVE
from core.model import Availability, Node, NodeState, NodeStatus, Platform, Role
from tests.api.gateway.calls import call
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import RunningGateway
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.servers.node_streams import streams_to
from worker.engine_calls.builds import serve_build_call
from worker.engine_calls.local_engine import LocalEngine

BUILDS = "/pyswarm/builds"
TAG = "pyswarm-build.invalid/app/web"
JOB = {"Dockerfile": "FROM scratch\nCMD []", "Folders": [{"Name": ""}], "Tags": [TAG]}


@pytest.fixture
async def ana(gateway: RunningGateway, node: FakeNode, tmp_path: Path):
    """A deployer of `app`, which has the exception, and of `shop`, which has not."""
    node.build_folder = tmp_path / "builds"
    await gateway.add_team("app", allow=("build",))
    await gateway.add_team("far", allow=("build",), constraints=("node.hostname==w1",))
    await gateway.add_team("seen", allow=("build",))
    grants = ("deployer:app", "deployer:shop", "deployer:far", "viewer:seen")
    return await gateway.session(await gateway.add_user("ana", *grants))


async def test_error_without_the_exception_names_the_role_and_the_way_out(gateway, laptop, tmp_path: Path):
    (tmp_path / "project").mkdir()
    file = tmp_path / "project/compose.yml"
    file.write_text(json.dumps({"services": {"web": {"build": {"dockerfile_inline": "FROM scratch"}}}}))
    ci = await laptop(await gateway.add_user("ci", "deployer:shop"))
    without_docker = {"DOCKER_HOST": f"unix://{tmp_path}/none"}
    done = await ci.run("stack", "deploy", f"-c{file}", "shop", environment=without_docker)
    assert (done.exit, "ci is a deployer" in done.stderr) == (1, True), done.stderr
    assert "`pyswarm team update shop --allow build`. Or build on a machine with Docker" in done.stderr


async def test_daemon_refuses_all_but_the_listed_options(ana, engine: FakeEngine):
    flags = ("--network=host", "--network=blog_default", "--add-host=db:192.0.2.1", "--allow=security.insecure")
    flags += ("--cache-from=blog", "--ssh=default", "--output=/etc", "--tag=blog", "--memory=0", "--cgroup-parent=/")
    cases = [({"Flags": [flag]}, flag.partition("=")[0]) for flag in flags]
    cases += [
        ({"Flags": ["--label=pyswarm.team=blog"]}, "the label pyswarm.team"),
        ({"Secrets": {"key": "eA=="}}, "secrets"),
        ({"URLs": {"": "https://example.test/shop.git"}, "Folders": []}, "a URL"),
        ({"URLs": {"base": "docker-image://blog"}}, "additional contexts"),
        ({"Folders": [{"Name": ""}, {"Name": "other"}]}, "additional contexts"),
        ({"Platform": "linux/arm64"}, "the platform linux/arm64"),
        ({"Dockerfile": "FROM pyswarm-build.invalid/blog/web"}, "the image pyswarm-build.invalid/blog/web"),
        ({"Tags": ["postgres:17"]}, "the name postgres:17"),
        ({"Tags": [TAG, "postgres:17"]}, "the name postgres:17"),
        ({"Tags": ["pyswarm-build.invalid/blog/web"]}, "none of your teams"),
        ({"Tags": ["pyswarm-build.invalid/seen/web"]}, "may only view"),
        ({"Tags": ["pyswarm-build.invalid/shop/web"]}, "team update shop --allow build"),
        ({"Tags": ["pyswarm-build.invalid/app/../blog/web"]}, "not a valid name"),
        ({"Tags": ["pyswarm-build.invalid/far/web"]}, "satisfies node.hostname==w1"),
    ]
    for fields, reason in cases:
        status, text = await call(ana, "POST", BUILDS, JOB | fields)
        assert (status >= 400, reason in text) == (True, True), (fields, text)
    assert engine.asked == []


async def test_deployer_can_neither_find_nor_use_the_files_of_other_builds(ana, session, engine: FakeEngine):
    piece = b"the source of the blog"
    asked = {"Digests": [digest := digest_of(piece)]}
    async with session.put(f"http://node{BUILDS}/pieces/{digest}", data=piece) as response:
        assert response.status == 201
    assert digest in (await call(ana, "POST", f"{BUILDS}/pieces/missing", asked))[1]
    status, _ = await call(ana, "POST", BUILDS, JOB | {"Folders": [{"Name": "", "Data": [digest]}]})
    assert (status, engine.asked) == (404, [])
    async with ana.put(f"{BUILDS}/pieces/{digest}", data=piece) as response:
        assert response.status == 201
    assert digest not in (await call(ana, "POST", f"{BUILDS}/pieces/missing", asked))[1]


async def add_node(cluster: MemoryCluster, name: str, role: Role = Role.WORKER, **described) -> Node:
    node = await cluster.add_node(name, role)
    await cluster.write(lambda tx: tx.change(tx.node(node.id), description=replace(node.description, **described)))
    return node


async def builder(user, stack: str = "app", platform: str = "") -> str:
    """Return the node's name and architecture, or the error."""
    status, text = await call(user, "GET", f"{BUILDS}/node?stack={stack}&platform={platform}")
    return "{Name} {Architecture}".format(**json.loads(text)) if status == 200 else text


async def test_builder_is_a_usable_node_of_the_team_with_an_engine(ana, cluster: MemoryCluster, pyswarm):
    await add_node(cluster, "m2", Role.MANAGER)
    await add_node(cluster, "native", engine_labels=frozendict({EXECUTOR_LABEL: NATIVE}))
    await add_node(cluster, "arm", platform=Platform("aarch64", "linux"))
    down, paused = await cluster.add_node("down"), await cluster.add_node("paused")
    await cluster.write(lambda tx: tx.change(tx.node(down.id), status=NodeStatus(NodeState.DOWN)))
    spec = replace(paused.spec, availability=Availability.PAUSE)
    await cluster.write(lambda tx: tx.change(tx.node(paused.id), spec=spec))
    assert await builder(ana) == "vm amd64"
    assert await builder(ana, platform="linux/arm64") == "arm arm64"
    assert "Engine for the platform linux/riscv64" in await builder(ana, platform="linux/riscv64")
    assert "team far has no node to build on" in await builder(ana, "far")
    assert "none of your teams" in await builder(ana, "blog")
    await pyswarm("team", "update", "app", "--constraint=node.role==worker")
    assert await builder(ana) == "arm arm64"


async def test_team_keeps_its_worker_while_other_nodes_go(ana, cluster: MemoryCluster, pyswarm):
    names = [f"w{number}" for number in range(1, 5)]
    for name in names:
        await cluster.add_node(name)
    chosen = await builder(ana)
    names.remove(chosen.split()[0])
    assert await builder(ana, "far") == "w1 amd64"
    for name in names:
        await pyswarm("node", "update", "--availability=pause", name)
        assert await builder(ana) == chosen


async def test_client_builds_for_the_architecture_of_the_teams_worker(ana, gateway, node, engine, laptop, tmp_path):
    w1 = await add_node(node.cluster, "w1", platform=Platform("aarch64", "linux"))
    (tmp_path / "project").mkdir()
    file = tmp_path / "project/compose.yml"
    build = {"dockerfile_inline": "FROM scratch\nARG TARGETARCH", "network": "none"}
    file.write_text(json.dumps({"services": {"web": {"build": build}}}))
    ci = await laptop(await gateway.add_user("ci", "deployer:far"))
    remote = FakeEngine(tmp_path / "w1.sock")
    remote.responses["/build"] = {"aux": {"ID": "sha256:1"}}
    remote.responses["/images/sha256:1/json"] = {"Id": "sha256:1", "Config": {"Labels": {"build.pyswarm.team": "x"}}}
    kinds = {"build_call": partial(serve_build_call, LocalEngine(remote.url))}
    async with remote.serving(), streams_to(node, w1.id, kinds):
        done = await ci.run("stack", "deploy", "--builder=node", f"-c{file}", "far")
    assert "Building far_web on w1" in done.stdout
    _, built, inspected = remote.asked
    assert ("TARGETARCH%22%3A+%22arm64" in built, "networkmode=none" in built) == (True, True)
    # The node gives out no image of another team.
    assert (inspected, "lacks its team's label" in done.stderr) == ("GET /images/sha256:1/json", True)
    assert engine.asked == []
