"""Tasks in networks of a real engine. tests/README.md describes how to test another version of the engine."""

import dataclasses
import json

import pytest

from core.model import DNSConfig, PortConfig, PublishMode, TaskState
from tests.support.servers.engine_node import SLEEP, engine, make_task, node_on
from tests.support.waiting import eventually
from worker.network import Attachment, NoNetworks

__all__ = ["engine"]
pytestmark = pytest.mark.lab

FIRST = Attachment("test-a", ("10.77.1.5",), "02:42:0a:4d:01:05", "10.77.1.1")
SECOND = Attachment("test-b", ("10.77.2.7",), "02:42:0a:4d:02:07", "10.77.2.1")


class EngineNetworks(NoNetworks):
    """Connects every task to the networks FIRST and SECOND of `engine`."""

    def __init__(self, engine):
        self.engine = engine

    async def attachments(self, task):
        return FIRST, SECOND

    def create(self, attachment):
        subnet = {"Subnet": attachment.nameserver[:-1] + "0/24", "Gateway": attachment.nameserver}
        body = {"Name": attachment.network, "Driver": "bridge", "IPAM": {"Config": [subnet]}}
        self.engine.request("POST", "/networks/create", json.dumps(body).encode())

    def remove(self, attachment):
        self.engine.request("DELETE", f"/networks/{attachment.network}")


@pytest.fixture
async def networks(engine):
    engine_networks = EngineNetworks(engine)
    for attachment in (FIRST, SECOND):
        engine_networks.create(attachment)
    yield engine_networks
    for container in engine.containers():
        engine.request("DELETE", f"/containers/{container['Id']}?force=1")
    engine.request("POST", "/networks/prune")


@pytest.fixture
async def node(engine, networks):
    async with node_on(engine, networks=networks) as running:
        yield running


async def test_container_has_its_addresses_in_all_networks(engine, node):
    show = "ip addr; ip route; cat /etc/resolv.conf; sysctl net.ipv4.conf.all.rp_filter"
    task = make_task("sh", "-c", show, dns=DNSConfig(("192.0.2.53",), ("ex.org",)))
    await node.run(task)
    status = await node.until(task, TaskState.COMPLETE)
    shown = b"".join(await node.log(task)).decode()
    for attachment in (FIRST, SECOND):
        assert f"inet {attachment.addresses[0]}/24" in shown
        assert f"link/ether {attachment.mac}" in shown
    assert f"default via {FIRST.nameserver}" in shown
    assert "search ex.org" in shown
    assert "net.ipv4.conf.all.rp_filter = 2" in shown
    details = engine.request("GET", f"/containers/{status.container.container_id}/json")
    assert details["HostConfig"]["Dns"] == [FIRST.nameserver]
    assert details["NetworkSettings"]["Networks"].keys() == {FIRST.network, SECOND.network}


async def test_status_has_an_address_and_the_ports_in_host_mode(node):
    port = PortConfig(target_port=80, published_port=8080, publish_mode=PublishMode.HOST)
    status = await node.run(make_task(*SLEEP, ports=(port,)))
    assert status.container.address in (*FIRST.addresses, *SECOND.addresses)
    assert status.ports == (port,)


@pytest.mark.parametrize("attachment", [FIRST, SECOND], ids=["first", "second"])
async def test_task_waits_for_a_removed_network(networks, node, attachment):
    task = dataclasses.replace(make_task(*SLEEP), desired_state=TaskState.READY)
    node.worker.update([task], [])
    await node.until(task, TaskState.READY)
    networks.remove(attachment)
    node.want(task, TaskState.RUNNING)
    reason = f"the engine's network {attachment.network} was removed"
    await eventually("the task names the network", lambda: reason in node.worker.tasks[task.id].status.err)
    networks.create(attachment)
    status = await node.until(task, TaskState.RUNNING)
    assert (status.state, status.err) == (TaskState.RUNNING, "")


async def test_container_starts_if_its_network_was_created_again(networks, node):
    task = dataclasses.replace(make_task(*SLEEP), desired_state=TaskState.READY)
    node.worker.update([task], [])
    await node.until(task, TaskState.READY)
    for attachment in (FIRST, SECOND):
        networks.remove(attachment)
        networks.create(attachment)
    node.want(task, TaskState.RUNNING)
    status = await node.until(task, TaskState.RUNNING)
    assert (status.state, status.err) == (TaskState.RUNNING, "")
