"""Requests for the nodes of a long list of tasks."""

import pytest

from pyswarm.daemon.api import listed_nodes
from pyswarm.daemon.api.listed_nodes import LONGEST_PAUSE, MANY_NODES
from tests.support.memory_cluster import MemoryCluster

DOCKER = {"User-Agent": "Docker-Client/28.5.1 (linux)"}


@pytest.fixture(autouse=True)
def stopped_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listed_nodes, "monotonic", lambda: 0)


@pytest.fixture
async def worker(cluster: MemoryCluster) -> str:
    """Run a task of the service `web` on the manager and on each of many workers. Return the URL of a worker."""
    workers = [await cluster.add_node(f"w{number}") for number in range(MANY_NODES)]
    await cluster.run("web", replicas=len(cluster.nodes))
    return f"http://api/nodes/{workers[0].id}"


async def test_service_ps_does_not_ask_the_leader_for_each_node(docker, cluster, worker):
    before = cluster.read_barriers
    names = (await docker("service", "ps", "--format", "{{.Node}}", "web")).lines
    assert sorted(names) == sorted(node.description.hostname for node in cluster.nodes.values())
    assert cluster.read_barriers - before < 10


async def test_listed_nodes_are_shown_like_all_others(session, cluster, worker):
    async def nodes():
        return [
            await (await session.get(f"http://api/nodes/{node_id}", headers=DOCKER)).json() for node_id in cluster.nodes
        ]

    usual = await nodes()
    await (await session.get("http://api/tasks", headers=DOCKER)).read()
    assert await nodes() == usual


@pytest.mark.parametrize(("headers", "expected"), [(DOCKER, [0, 1]), ({}, [1, 1])], ids=["docker", "other client"])
async def test_only_first_request_of_the_docker_command_skips_the_leader(session, cluster, worker, headers, expected):
    await (await session.get("http://api/tasks", headers=headers)).read()
    barriers = []
    for _ in range(2):
        before = cluster.read_barriers
        await (await session.get(worker, headers=headers)).read()
        barriers.append(cluster.read_barriers - before)
    assert barriers == expected


@pytest.mark.parametrize(("headers", "pause"), [(DOCKER, LONGEST_PAUSE + 1), ({}, 0)], ids=["pause", "other client"])
async def test_reused_connection_of_a_proxy_asks_the_leader(session, cluster, worker, monkeypatch, headers, pause):
    await (await session.get("http://api/tasks", headers=DOCKER)).read()
    monkeypatch.setattr(listed_nodes, "monotonic", lambda: pause)
    before = cluster.read_barriers
    await (await session.get(worker, headers=headers)).read()
    assert cluster.read_barriers == before + 1


async def test_next_command_asks_the_leader_for_a_listed_node(session, docker, cluster, worker):
    await (await session.get("http://api/tasks", headers=DOCKER)).read()
    before = cluster.read_barriers
    await docker("node", "inspect", worker.rpartition("/")[2])
    assert cluster.read_barriers > before
