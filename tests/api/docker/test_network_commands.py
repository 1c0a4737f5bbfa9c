"""The docker command with networks of the cluster and of the node's Docker Engine."""

import asyncio
import json

import pytest

from core.errors import NotLeader
from core.model import NetworkPeer, NetworkReference, NetworkService, NetworkSettings, Subnet
from pyswarm.daemon.node_api import InitRequest, JoinRequest
from pyswarm.daemon.proxy import engine_networks
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.fakes.fake_engine import FakeEngine
from tests.support.memory.memory_cluster import START, MemoryCluster
from worker.network.engine import LABEL
from worker.network.state import KnownNetwork

BASE = "http://docker/v1.44"


@pytest.fixture
async def cluster(node) -> MemoryCluster:
    await node.init(InitRequest())
    return node.cluster


def network(name: str, network_id: str, **more):
    shown = {"Name": name, "Id": network_id, "Scope": "local", "Driver": "bridge", "Created": "2026-01-02T03:04:05Z"}
    return shown | {"Containers": {}, "Options": {}} | more


async def inspect(docker: DockerCli, name: str, *flags: str) -> dict:
    (shown,) = json.loads((await docker("network", "inspect", *flags, name)).stdout)
    return shown


async def test_network_is_created_shown_and_removed(docker, cluster):
    flags = ["--driver", "overlay", "--label", "a=b", "--subnet", "10.8.0.0/24", "--gateway", "10.8.0.9", "--internal"]
    (network_id,) = (await docker("network", "create", *flags, "back")).lines
    assert len(network_id) == 25
    shown = await inspect(docker, "back")
    assert (shown["Id"], shown["Scope"], shown["Driver"]) == (network_id, "swarm", "overlay")
    assert shown["IPAM"]["Config"] == [{"Subnet": "10.8.0.0/24", "Gateway": "10.8.0.9"}]
    assert (shown["Internal"], shown["Labels"]) == (True, {"a": "b"})
    assert await inspect(docker, network_id[:10]) == shown
    assert (await docker("network", "ls", "-q", "--no-trunc", "--filter", "label=a")).lines == [network_id]
    assert (await docker("network", "rm", "back")).lines == ["back"]
    assert "network back not found" in (await docker.run("network", "inspect", "back")).stderr


async def test_network_without_a_subnet_gets_one(docker, cluster):
    await docker("network", "create", "--driver", "overlay", "back")
    await docker("network", "create", "--driver", "overlay", "front")
    subnets = [(await inspect(docker, name))["IPAM"]["Config"][0]["Subnet"] for name in ("back", "front")]
    assert subnets == ["10.0.0.0/24", "10.0.1.0/24"]


async def test_network_with_ipv6_has_addresses_of_both_versions(docker, cluster):
    subnets = ["--subnet", "10.8.0.0/24", "--subnet", "fd00:1::/64"]
    (network_id,) = (await docker("network", "create", "--driver", "overlay", "--ipv6", *subnets, "back")).lines
    shown = await inspect(docker, "back")
    assert shown["EnableIPv6"]
    assert shown["IPAM"]["Config"] == [
        {"Subnet": "10.8.0.0/24", "Gateway": "10.8.0.1"},
        {"Subnet": "fd00:1::/64", "Gateway": "fd00:1::1"},
    ]
    await docker("service", "create", "--detach", "--name", "web", "--network", "back", "busybox")
    (service,) = json.loads((await docker("service", "inspect", "web")).stdout)
    assert service["Endpoint"]["VirtualIPs"] == [
        {"NetworkID": network_id, "Addr": "10.8.0.2/24"},
        {"NetworkID": network_id, "Addr": "fd00:1::2/64"},
    ]
    (task_id,) = (await docker("service", "ps", "-q", "--no-trunc", "web")).lines
    (attached,) = json.loads((await docker("inspect", task_id)).stdout)[0]["NetworksAttachments"]
    assert attached["Addresses"] == ["10.8.0.3/24", "fd00:1::3/64"]
    assert attached["Network"]["Spec"]["IPv6Enabled"]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["back"], "network with name back already exists"),
        (["bridge"], "bridge is a pre-defined network and cannot be created"),
        (["--subnet", "10.8.0.0/16", "a"], "Pool overlaps with other one on this address space"),
        (["--subnet", "fd00:1::/64", "a"], "the network has an IPv6 subnet, but IPv6 is not enabled"),
        (["--opt", "colour=red", "a"], "network option 'colour' is not supported"),
        (["--opt", "encrypted", "a"], "no node of the cluster supports encrypted networks"),
        (["--ingress", "a"], "ingress network (ingress) is already present"),
    ],
)
async def test_unusable_network_is_refused(docker, cluster, flags, message):
    await cluster.remove_wireguard()
    await docker("network", "create", "--driver", "overlay", "--subnet", "10.8.0.0/24", "back")
    refused = await docker.run("network", "create", "--driver", "overlay", *flags)
    assert refused.exit == 1
    assert message in refused.stderr


async def test_networks_of_engine_and_cluster_cannot_have_the_same_name(docker, cluster, engine: FakeEngine):
    mine = network("mine", "d" * 64)
    engine.responses = {"/networks": [mine], "/networks/mine": mine}
    assert "mine already exists" in (await docker.run("network", "create", "-d", "overlay", "mine")).stderr
    assert "ingress already exists" in (await docker.run("network", "create", "ingress")).stderr
    assert not [asked for asked in engine.asked if asked.startswith("POST")]
    refused = await docker.run("service", "create", "-d", "--network", "mine", "busybox")
    assert "services cannot use a node's own network mine" in refused.stderr
    assert "network none not found" in (await docker.run("service", "create", "--network", "none", "busybox")).stderr


async def test_refusal_of_macvlan_names_the_alternatives(docker, cluster, engine: FakeEngine, socket_path):
    flags = ("--driver", "macvlan", "--scope", "swarm", "--config-from", "parent")
    assert "publish their ports, or use the host" in (await docker.run("network", "create", *flags, "lan")).stderr
    engine.responses = {"/networks": [network("lan", "d" * 64, Driver="macvlan")]}
    file = "services: {dns: {image: dns, networks: [lan]}}\nnetworks: {lan: {external: true}}"
    refused = await PyswarmCli(socket_path).run("stack", "plan", "--resolve-image=never", "-c-", "home", stdin=file)
    assert '"lan" is a macvlan network, but tasks cannot' in refused.stderr
    assert "network create" not in refused.stderr


async def test_unknown_network_of_a_service_suggests_a_similar_one(docker, cluster):
    await docker("network", "create", "--driver", "overlay", "back")
    refused = await docker.run("service", "create", "--detach", "--network", "bakc", "busybox")
    assert "network bakc not found: did you mean back?" in refused.stderr


async def test_ingress_network_can_be_replaced(docker, cluster):
    await docker("service", "create", "--detach", "--name", "web", "--publish", "80", "busybox")
    refused = await docker.run("network", "rm", "ingress", stdin="y\n")
    assert "ingress network cannot be removed because service web depends on it" in refused.stderr
    await docker("service", "rm", "web")
    await docker("network", "rm", "ingress", stdin="y\n")
    await docker("network", "create", "--driver", "overlay", "--ingress", "--subnet", "10.7.0.0/16", "entry")
    assert (await inspect(docker, "entry"))["Ingress"] is True


async def test_service_joins_and_leaves_networks(docker, cluster):
    for name in ("back", "front"):
        await docker("network", "create", "--driver", "overlay", name)
    back, front = (cluster.store.network_by_name(name) for name in ("back", "front"))
    flags = ["--network", "name=back,alias=db,driver-opt=a=b", "--network", "front"]
    await docker("service", "create", "--detach", "--name", "web", "--publish", "80", *flags, "busybox")
    service = cluster.store.service_by_name("web")
    wanted = {back.id: NetworkReference(back.id, ("db",), {"a": "b"}), front.id: NetworkReference(front.id)}
    assert {network.network_id: network for network in service.spec.task.networks} == wanted
    (shown,) = json.loads((await docker("service", "inspect", "web")).stdout)
    ingress = cluster.store.network_by_name("ingress")
    assert {item["NetworkID"] for item in shown["Endpoint"]["VirtualIPs"]} == {back.id, front.id, ingress.id}
    refused = await docker.run("network", "rm", "back")
    assert "network back is in use by service web" in refused.stderr
    await docker("service", "update", "--detach", "--network-rm", "back", "web")
    assert cluster.store.service_by_name("web").spec.task.networks == (NetworkReference(front.id),)
    await docker("network", "rm", "back")


async def test_task_shows_its_networks(session, docker, cluster):
    """Prometheus reads the addresses of tasks from the field `NetworksAttachments`."""
    await docker("network", "create", "--driver", "overlay", "--label", "a=b", "--subnet", "10.8.0.0/24", "back")
    await docker("service", "create", "--detach", "--name", "web", "--publish", "80", "--network", "back", "busybox")
    async with session.get(f"{BASE}/tasks") as response:
        ((task),) = await response.json()
    attached = {item["Network"]["Spec"]["Name"]: item for item in task["NetworksAttachments"]}
    assert sorted(attached) == ["back", "ingress"]
    assert attached["ingress"]["Network"]["Spec"]["Ingress"] is True
    assert attached["back"]["Network"]["ID"] == cluster.store.network_by_name("back").id
    assert attached["back"]["Network"]["Spec"]["Labels"] == {"a": "b"}
    (address,) = attached["back"]["Addresses"]
    assert address.startswith("10.8.0.")
    assert address.endswith("/24")
    assert (await docker("inspect", "--format", "{{len .NetworksAttachments}}", task["ID"])).lines == ["2"]


async def test_service_with_endpoint_mode_dnsrr_has_no_virtual_ip(docker, cluster):
    await docker("network", "create", "--driver", "overlay", "back")
    flags = ["--detach", "--name", "web", "--network", "back", "--endpoint-mode", "dnsrr"]
    await docker("service", "create", *flags, "busybox")
    (shown,) = json.loads((await docker("service", "inspect", "web")).stdout)
    assert shown["Spec"]["EndpointSpec"] == {"Mode": "dnsrr"}
    assert "VirtualIPs" not in shown["Endpoint"]


async def test_verbose_inspect_shows_services_and_tasks(docker, cluster):
    await docker("network", "create", "--driver", "overlay", "--subnet", "10.8.0.0/24", "back")
    await docker("service", "create", "--detach", "--name", "web", "--network", "back", "busybox")
    await docker("service", "create", "--detach", "--name", "other", "busybox")
    shown = await inspect(docker, "back", "--verbose")
    (task,) = cluster.store.tasks_of_service(cluster.store.service_by_name("web").id)
    assert list(shown["Services"]) == ["web"]
    assert shown["Services"]["web"]["VIP"].startswith("10.8.0.")
    (listed,) = shown["Services"]["web"]["Tasks"]
    assert (listed["Name"], listed["Info"]) == (task.name, {"Host IP": "10.231.0.1"})
    assert listed["EndpointIP"] == task.addresses[0].address.partition("/")[0]
    assert shown["Peers"] == [{"Name": task.node_id[:12], "IP": "10.231.0.1"}]
    assert "Services" not in await inspect(docker, "back")


async def test_inspect_shows_the_containers_of_this_node(docker, cluster, engine: FakeEngine):
    (network_id,) = (await docker("network", "create", "--driver", "overlay", "back")).lines
    container = {"Name": "web.1", "EndpointID": "e", "MacAddress": "", "IPv4Address": "10.0.0.3/24", "IPv6Address": ""}
    inner = network("pyswarm-x", "f" * 64, Labels={LABEL: network_id}, Containers={"c" * 64: container})
    engine.responses = {"/networks": [inner], f"/networks/{'f' * 64}": inner}
    assert (await inspect(docker, "back"))["Containers"] == {"c" * 64: container}
    assert (await docker("network", "ls", "--format", "{{.Name}}")).lines == ["back", "ingress"]


def used_networks() -> tuple[KnownNetwork, ...]:
    """Return the networks that a worker has received: `back` with a service of two tasks, and `ingress`."""
    back = NetworkSettings("back", 4097, (Subnet("10.8.0.0/24", "10.8.0.1"),), labels={"a": "b"}, created_at=START)
    peers = [
        NetworkPeer(f"t{number}", (f"10.8.0.{number}",), f"n{number}", f"192.0.2.{number}", "s", (f"web.{number}",))
        for number in (3, 4)
    ]
    peers.append(NetworkPeer("c", ("10.8.0.5",), "n4", "192.0.2.4", names=("tool",)))
    services = {"s": NetworkService("s", ("web", "www"), ("10.8.0.2",))}
    ingress = NetworkSettings("ingress", 4096, (Subnet("10.255.0.0/16", "10.255.0.1"),), ingress=True)
    return (
        KnownNetwork("b" * 25, back, {peer.task_id: peer for peer in peers}, services),
        KnownNetwork("i" * 25, ingress),
    )


@pytest.fixture
async def worker(node):
    await node.join(JoinRequest(remote_addrs=("192.0.2.1:2377",)))
    node.known_networks = used_networks()


async def test_worker_shows_the_networks_that_it_uses(docker, worker, engine: FakeEngine):
    container = {"Name": "web.3", "EndpointID": "e", "MacAddress": "", "IPv4Address": "10.8.0.3/24", "IPv6Address": ""}
    inner = network("pyswarm-b", "f" * 64, Labels={LABEL: "b" * 25}, Containers={"c" * 64: container})
    engine.responses = {"/networks": [inner, network("bridge", "d" * 64)], f"/networks/{'f' * 64}": inner}
    listed = await docker("network", "ls", "--format", "{{.Name}} {{.Driver}} {{.Scope}}")
    assert listed.lines == ["back overlay swarm", "bridge bridge local", "ingress overlay swarm"]
    assert (await docker("network", "ls", "-q", "--filter", "label=a=b", "--filter", "scope=swarm")).lines == ["b" * 12]
    shown = await inspect(docker, "back")
    assert (shown["Id"], shown["Labels"], shown["Containers"]) == ("b" * 25, {"a": "b"}, {"c" * 64: container})
    assert shown["IPAM"]["Config"] == [{"Subnet": "10.8.0.0/24", "Gateway": "10.8.0.1"}]
    assert shown["Created"].startswith("20")
    assert await inspect(docker, "bbb") == shown
    assert "network nosuch not found" in (await docker.run("network", "inspect", "nosuch")).stderr


async def test_verbose_inspect_on_a_worker_shows_services_and_tasks(docker, worker):
    shown = await inspect(docker, "back", "--verbose")
    assert {name: service["VIP"] for name, service in shown["Services"].items()} == {"web": "10.8.0.2", "": "<nil>"}
    assert [container["Name"] for container in shown["Services"][""]["Tasks"]] == ["tool"]
    tasks = [(task["Name"], task["EndpointIP"], task["Info"]) for task in shown["Services"]["web"]["Tasks"]]
    assert tasks == [(f"web.{n}", f"10.8.0.{n}", {"Host IP": f"192.0.2.{n}"}) for n in (3, 4)]
    assert [peer["IP"] for peer in shown["Peers"]] == ["192.0.2.3", "192.0.2.4"]


async def test_worker_cannot_remove_a_network_of_the_cluster(docker, worker):
    assert "This node is not a swarm manager" in (await docker.run("network", "rm", "back")).stderr


async def test_removal_without_a_leader_does_not_say_that_the_network_is_missing(docker, cluster):
    await docker("network", "create", "--driver", "overlay", "back")
    cluster.error = NotLeader()
    assert "the cluster has no leader" in (await docker.run("network", "rm", "back")).stderr


async def test_prune_removes_unused_networks_of_engine_and_cluster(docker, cluster, engine: FakeEngine):
    for name in ("used", "unused", "kept"):
        await docker("network", "create", "--driver", "overlay", "--label", name, name)
    await docker("service", "create", "--detach", "--name", "web", "--network", "used", "busybox")
    own = {"mine": {}, "spared": {"Labels": {"kept": ""}}, "ours": {"Labels": {LABEL: "x"}}, "old": {"Scope": "swarm"}}
    listed = [{"Name": name, "Id": name, "Created": "2026-01-02T03:04:05.678Z", **more} for name, more in own.items()]
    engine.responses = {"/networks": listed, **{f"/networks/{name}": {} for name in own}}
    pruned = await docker("network", "prune", "--force", "--filter", "label!=kept")
    assert pruned.lines == ["Deleted Networks:", "mine", "unused", ""]
    assert (await docker("network", "ls", "-q", "--filter", "scope=swarm", "--format", "{{.Name}}")).lines == [
        "ingress",
        "kept",
        "used",
    ]
    assert [asked for asked in engine.asked if not asked.startswith("GET")] == ["DELETE /networks/mine"]
    assert "invalid filter 'lable'" in (await docker.run("network", "prune", "--force", "--filter", "lable=a")).stderr


async def test_container_cannot_be_connected_to_the_ingress_network(docker, cluster):
    assert "not manually attachable" in (await docker.run("network", "connect", "ingress", "web")).stderr


async def test_local_networks_come_from_the_engine(node, session, engine, docker):
    await node.init(InitRequest())
    bridge, users = network("bridge", "b" * 64), network("mine", "d" * 64)
    engine.responses = {"/networks": [bridge, users], "/networks/mine": users}
    listed = await docker("network", "ls", "--no-trunc", "--format", "{{.ID}} {{.Name}}")
    assert listed.lines[0] == f"{'b' * 64} bridge"
    assert [line.split()[1] for line in listed.lines] == ["bridge", "ingress", "mine"]
    (shown,) = json.loads((await docker("network", "inspect", "mine")).stdout)
    assert shown["Id"] == users["Id"]
    assert (await docker.run("network", "inspect", "nosuch")).exit == 1


async def test_networks_are_listed_without_an_engine(node, session, engine, docker):
    await node.init(InitRequest())
    engine.unreachable()
    assert (await docker("network", "ls", "--format", "{{.Name}}")).lines == ["bridge", "host", "ingress", "none"]
    assert (await docker("network", "inspect", "ingress", "--format", "{{.Driver}}")).lines == ["overlay"]
    assert "does not answer" in (await docker.run("network", "inspect", "bridge")).stderr


@pytest.mark.parametrize("invalid_json", [False, True], ids=["silent", "invalid JSON"])
async def test_networks_are_listed_if_the_engine_hangs_or_sends_invalid_json(
    node, session, engine, docker, monkeypatch, invalid_json
):
    monkeypatch.setattr(engine_networks, "_TIMEOUT", 0.1)
    monkeypatch.setattr("worker.engine_calls.local_engine._VERSION_SECONDS", 0.1)
    monkeypatch.setattr("worker.engine_calls.local_engine._PING_SECONDS", 0.1)
    await node.init(InitRequest())
    engine.silent = not invalid_json
    engine.responses = {"/networks": b"<html>"}
    async with asyncio.timeout(60):
        assert (await docker("network", "ls", "--format", "{{.Name}}")).lines == ["bridge", "host", "ingress", "none"]
        assert (await docker("network", "ls", "-q", "--filter", "name=host")).lines != []
        if engine.silent:
            assert "does not answer" in (await docker.run("network", "rm", "bridge")).stderr
