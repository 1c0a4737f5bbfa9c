"""Services on the networks `host` and `bridge`, with the docker command."""

import pytest


@pytest.fixture
async def cluster(docker, node):
    await docker("swarm", "init")
    return node.cluster


def networks(cluster):
    return cluster.store.service_by_name("web").spec.task.node_networks


async def test_update_replaces_the_host_network_by_the_bridge(docker, cluster):
    await docker("service", "create", "-d", "--name", "web", "--network", "host", "busybox")
    assert networks(cluster) == ("host",)
    assert "Networks: host" in (await docker("service", "inspect", "--pretty", "web")).lines
    await docker("service", "update", "-d", "--env-add", "A=1", "web")
    assert networks(cluster) == ("host",)
    await docker("service", "update", "-d", "--network-rm", "host", "--network-add", "bridge", "web")
    assert networks(cluster) == ("bridge",)


async def test_unknown_network_is_refused(docker, cluster):
    refused = await docker.run("service", "create", "-d", "--name", "web", "--network", "back", "busybox")
    assert refused.exit == 1
    assert "network back not found" in refused.stderr
