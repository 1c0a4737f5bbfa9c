"""Automatic subnets avoid the addresses that the nodes' hosts use or route to."""

from dataclasses import replace

import pytest

from core.ids import is_id
from core.model import (
    Cluster,
    EndpointSpec,
    HostUse,
    Network,
    Node,
    NodeDescription,
    NodeStatus,
    PortConfig,
    Subnet,
    UsedPort,
)
from manager.allocator import Allocator
from manager.allocator.networks import FIRST_VNI
from manager.allocator.ports import FIRST_AUTOMATIC
from tests.support.memory.stage import Stage
from tests.unit.manager.allocator.networks import INGRESS, network, put, service, subnets, virtual_ips


def host(node_id: str, *needed: str, routes: tuple[str, ...] = (), addr: str = "") -> Node:
    return Node(
        node_id, description=NodeDescription(host_subnets=needed, host_routes=routes), status=NodeStatus(addr=addr)
    )


def ingress(stage: Stage) -> Network:
    (found,) = (item for item in stage.tx.networks() if item.spec.ingress)
    return found


@pytest.mark.parametrize(
    ("routes", "expected"),
    [
        (("10.0.0.0/14", "10.255.7.0/24"), ("10.4.0.0/24", "10.254.0.0/16")),
        (("10.0.0.0/8",), ("10.0.0.0/24", "10.255.0.0/16")),
        (("10.0.0.0/9", "10.128.0.0/9"), ("10.0.0.0/24", "10.255.0.0/16")),
        (("10.0.0.0/8", "10.0.0.0/14", "10.254.0.0/15"), ("10.4.0.0/24", "10.253.0.0/16")),
    ],
)
def test_routes_are_avoided_unless_they_cover_the_pool(routes: tuple[str, ...], expected: tuple[str, str]) -> None:
    stage = Stage(Allocator())
    put(stage, host("n", routes=routes), INGRESS, network("a"))
    assert (*subnets(stage, "a"), *subnets(stage, "ingress")) == expected


@pytest.mark.parametrize(("pool", "expected"), [("10.0.0.0/8", "10.1.0.0/24"), ("10.0.0.0/16", "10.0.3.0/24")])
def test_cloud_network_around_a_host_is_avoided_if_the_pool_has_other_subnets(pool: str, expected: str) -> None:
    stage = Stage(Allocator())
    nodes = host("n", "10.0.0.2/32", "10.0.1.0/24"), host("behind-nat", addr="10.0.2.7")
    put(stage, Cluster("cluster", address_pools=(pool,)), *nodes, network("a"))
    assert subnets(stage, "a") == [expected]


@pytest.mark.parametrize("late", [host("late", "10.255.255.254/32"), host("late", addr="10.255.0.9")])
def test_unused_ingress_network_is_replaced_when_a_host_needs_its_subnet(late: Node) -> None:
    stage = Stage(Allocator())
    put(stage, INGRESS, host("first", "10.254.0.0/24"))
    put(stage, late)
    new = ingress(stage)
    assert (new.spec, subnets(stage, new.id)) == (INGRESS.spec, ["10.253.0.0/16"])
    assert is_id(new.id)
    put(stage, service("web", ports=1), host("another", "192.168.0.0/24"))
    assert virtual_ips(stage, "web") == {new.id: "10.253.0.2/16"}


@pytest.mark.parametrize("case", ["in use", "chosen by the user", "no other subnet"])
def test_ingress_network_is_kept(case: str) -> None:
    stage = Stage(Allocator())
    chosen = (Subnet("10.255.0.0/16"),) if case == "chosen by the user" else ()
    put(stage, replace(INGRESS, spec=replace(INGRESS.spec, subnets=chosen)))
    if case == "in use":
        put(stage, service("web", ports=1))
    put(stage, host("late", "10.0.0.0/8" if case == "no other subnet" else "10.255.0.0/24"))
    assert (ingress(stage).id, subnets(stage, "ingress")) == ("ingress", ["10.255.0.0/16"])


def using(**numbers) -> Node:
    return Node("shared", description=NodeDescription(host_use=HostUse(**numbers)))


def test_stored_networks_keep_their_ids_and_new_ones_avoid_those_of_the_hosts():
    stage = Stage(Allocator())
    stage.put(replace(network("old"), vni=4096, subnets=(Subnet("10.0.0.0/24", "10.0.0.1"),)))
    put(stage, using(vnis=(4096, FIRST_VNI)), network("new"))
    assert [stage.tx.network(name).vni for name in ("old", "new")] == [4096, FIRST_VNI + 1]


@pytest.mark.parametrize(("options", "vni"), [({}, FIRST_VNI + 1), ({"encrypted": ""}, FIRST_VNI)])
def test_unused_plain_ingress_network_gives_its_id_to_a_new_host(options: dict[str, str], vni: int):
    stage = Stage(Allocator())
    put(stage, replace(INGRESS, spec=replace(INGRESS.spec, options=frozendict(options))))
    put(stage, using(vnis=(FIRST_VNI,)))
    assert ingress(stage).vni == vni


def test_automatic_port_avoids_those_of_the_hosts():
    stage, web = Stage(Allocator()), service("web")
    web = replace(web, spec=replace(web.spec, endpoint=EndpointSpec(ports=(PortConfig(target_port=80),))))
    put(stage, using(ports=(UsedPort(FIRST_AUTOMATIC),)), web)
    assert [port.published_port for port in stage.service("web").endpoint.ports] == [FIRST_AUTOMATIC + 1]
