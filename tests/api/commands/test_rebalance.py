"""`pyswarm service rebalance` and its HTTP route."""

import pytest

from core.model import UpdateOrder
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster


@pytest.fixture
async def cluster(docker: DockerCli, node: FakeNode) -> MemoryCluster:
    """Two nodes. All four tasks of `web` run on the first node, because the second node joined later."""
    await docker("swarm", "init", "--advertise-addr", "10.231.0.1")
    await docker("service", "create", "-d", "--name", "web", "--replicas", "4", "busybox")
    await node.cluster.add_node("vm2")
    return node.cluster


@pytest.fixture
def pyswarm(socket_path) -> PyswarmCli:
    return PyswarmCli(socket_path)


async def test_rebalance_waits_until_the_tasks_are_spread(pyswarm, docker, cluster):
    done = await pyswarm("service", "rebalance", "web")
    assert done.lines == ["web", "overall progress: 2 tasks moved", "verify: Service web is rebalanced"]
    assert "Rebalance: State: completed Moved: 2 tasks" in " ".join(
        (await pyswarm("service", "inspect", "--pretty", "web")).lines
    )
    places = (await docker("service", "ps", "--filter", "desired-state=running", "--format", "{{.Node}}", "web")).lines
    assert sorted(places) == ["vm", "vm", "vm2", "vm2"]


async def test_rebalance_flags_are_sent(pyswarm, cluster):
    done = await pyswarm("service", "rebalance", "-d", "--max-unavailable", "2", "--start-first", "web")
    assert done.lines == ["web"]
    asked = cluster.store.service_by_name("web").rebalance
    assert (asked.max_unavailable, asked.order) == (2, UpdateOrder.START_FIRST)


async def test_http_route_returns_the_progress(session, cluster):
    async with session.post("http://docker/pyswarm/services/web/rebalance", json={}) as response:
        assert response.status == 200
        asked = await response.json()
    assert (asked["MaxUnavailable"], asked["Order"], asked["Moved"]) == (1, "stop-first", 2)
    async with session.get("http://docker/services/web") as response:
        assert (await response.json())["Rebalance"] == asked


@pytest.mark.parametrize(
    ("body", "reason"),
    [({"MaxUnavailable": 0}, "at least 1"), ({"Order": "sideways"}, "Order"), ({"Parallelism": 1}, "Parallelism")],
)
async def test_invalid_settings_are_refused(session, cluster, body, reason):
    async with session.post("http://docker/pyswarm/services/web/rebalance", json=body) as response:
        assert response.status == 400
        assert reason in (await response.json())["message"]


async def test_rebalance_of_an_unknown_or_global_service_is_refused(pyswarm, cluster):
    refused = await pyswarm.run("service", "rebalance", "nosuch")
    assert (refused.exit, "service nosuch not found" in refused.stderr) == (1, True)
    await pyswarm("service", "create", "-d", "--name", "agent", "--mode", "global", "busybox")
    refused = await pyswarm.run("service", "rebalance", "agent")
    assert (refused.exit, "is not a replicated service" in refused.stderr) == (1, True)


@pytest.mark.parametrize("named", [["--all"], ["one", "two", "three", "web"]])
async def test_several_services_are_spread_over_the_nodes(pyswarm, docker, cluster, named):
    await docker("node", "update", "--availability", "drain", "vm2")
    for name in ("one", "two", "three"):
        await docker("service", "create", "-d", "--name", name, "busybox")
    await docker("service", "create", "-d", "--name", "agent", "--mode", "global", "busybox")
    await docker("node", "update", "--availability", "active", "vm2")
    done = await pyswarm("service", "rebalance", *named)
    names = ["web", "one", "three", "two"] if named == ["--all"] else ["web", "one", "two", "three"]
    assert done.lines[:4] == names
    assert [line for line in done.lines if "verify" in line] == [
        f"verify: Service {name} is rebalanced" for name in names
    ]
    running = ("--filter", "desired-state=running", "--format", "{{.Node}}")
    places = (await docker("service", "ps", *running, "one", "two", "three", "web")).lines
    assert sorted(places) in (["vm"] * 3 + ["vm2"] * 4, ["vm"] * 4 + ["vm2"] * 3)


async def test_rebalance_continues_with_the_next_service_after_an_error(pyswarm, cluster):
    done = await pyswarm.run("service", "rebalance", "nosuch", "web")
    assert (done.exit, "service nosuch not found" in done.stderr) == (1, True)
    assert "verify: Service web is rebalanced" in done.stdout


@pytest.mark.parametrize("named", [[], ["--all", "web"]])
async def test_rebalance_needs_either_service_names_or_the_all_flag(pyswarm, cluster, named):
    refused = await pyswarm.run("service", "rebalance", *named)
    assert refused.exit != 0
    assert "name the services to rebalance, or give --all" in refused.stderr
