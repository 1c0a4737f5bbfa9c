"""Networks through the control API."""

from dataclasses import replace

import pytest

from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, PyswarmError
from core.model import (
    AttachedContainer,
    ContainerSpec,
    Network,
    NetworkReference,
    NetworkSpec,
    NodeDescription,
    Subnet,
    TaskSpec,
)
from core.settings.network_options import ENCRYPTED, MTU
from tests.support.memory.control_world import ControlWorld, ingress


@pytest.fixture
def world() -> ControlWorld:
    return ControlWorld()


async def stored(world: ControlWorld, spec: NetworkSpec, request_id: bytes) -> Network:
    return world.store.get(Network, await world.control.create_object(Network(spec=spec), request_id))


async def create(world: ControlWorld, name: str = "back", subnet: str = "", **fields: object) -> Network:
    subnets = (Subnet(subnet),) if subnet else ()
    return await stored(world, NetworkSpec(name, subnets=subnets, **fields), name.encode())


async def refused(world: ControlWorld, spec: NetworkSpec, error: type[PyswarmError], text: str) -> None:
    with pytest.raises(error, match=text):
        await world.control.create_object(Network(spec=spec), b"refused")


def on(*refs: str) -> TaskSpec:
    return TaskSpec(ContainerSpec("nginx"), networks=tuple(NetworkReference(ref) for ref in refs))


async def test_network_is_found_by_id_name_or_prefix(world: ControlWorld) -> None:
    network = await create(world, "back", "10.0.1.0/24")
    for ref in (network.id, "back", "BACK", network.id[:5]):
        assert await world.control.get_object(Network, ref) == network
    assert await world.control.list_objects(Network, {}) == [network]
    with pytest.raises(NotFound, match=r"^network front not found$"):
        await world.control.get_object(Network, "front")


async def test_repeated_requests_create_one_network(world: ControlWorld) -> None:
    assert await create(world) == await create(world)
    await refused(world, NetworkSpec("back"), AlreadyExists, "^network with name back already exists$")


async def test_network_is_created_through_a_follower(cluster) -> None:
    network_id = await cluster.control.create_object(Network(spec=NetworkSpec("back", {"a": "b"})), b"1")
    assert network_id == cluster.leaders[0].world.store.network_by_name("back").id
    await cluster.control.remove_object(Network, "back")
    assert cluster.leaders[0].world.store.network_by_name("back") is None


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        (NetworkSpec(), "name must be provided"),
        (NetworkSpec("a b"), "invalid network name 'a b'"),
        (NetworkSpec("a", driver="macvlan"), "driver 'macvlan' is not supported"),
        (NetworkSpec("a", ipv6=True, ingress=True), "IPv4 addresses only"),
        (NetworkSpec("a", ipam_driver="dhcp"), "only the default IPAM driver"),
        (NetworkSpec("a", options={"colour": "red"}), "option 'colour' is not supported"),
        (NetworkSpec("a", options={ENCRYPTED: "maybe"}), "neither true nor false"),
        (NetworkSpec("a", options={MTU: "12"}), "not a number from 68"),
        (NetworkSpec("a", subnets=(Subnet("10.0.1.0/24"), Subnet("10.0.2.0/24"))), "can have only one IPv4 subnet"),
        (NetworkSpec("a", subnets=(Subnet("fd00:1::/64"),)), "IPv6 is not enabled"),
    ],
)
async def test_invalid_network_is_refused(world: ControlWorld, spec: NetworkSpec, text: str) -> None:
    await refused(world, spec, InvalidArgument, text)


@pytest.mark.parametrize(
    ("subnet", "text"),
    [
        (Subnet("10.0.1"), "invalid subnet 10.0.1: write it like"),
        (Subnet("10.0.1.0"), "invalid subnet 10.0.1.0: write it like"),
        (Subnet("10.0.1.7/24"), "it should be 10.0.1.0/24"),
        (Subnet("fd00:1"), "invalid subnet fd00:1: write it like fd00:1::/64"),
        (Subnet("fd00:0:0::/64"), "it should be fd00::/64"),
        (Subnet("fd00:1::/112"), "prefix length must be from 32 to 104"),
        (Subnet("fe80::/64"), "special purpose; use a range like fd00:1::/64"),
        (Subnet("fd00:1::/64", gateway="10.0.1.1"), "parent subnet fd00:1::/64 doesn't contain this address"),
        (Subnet("fd00:1::/64", gateway="fd00:1::0:1"), "it should be fd00:1::1"),
        (Subnet("fd00:1::/64", ip_range="fd00:1::/112"), "invalid ip-range fd00:1::/112: its prefix length"),
        (Subnet("0.0.0.0/0"), "prefix length"),
        (Subnet("10.0.1.0/30"), "prefix length"),
        (Subnet("127.0.0.0/24"), "special purpose"),
        (Subnet(gateway="10.0.1.1"), "needs a subnet"),
        (Subnet("10.0.1.0/24", gateway="10.0.2.1"), "parent subnet 10.0.1.0/24 doesn't contain this address"),
        (Subnet("10.0.1.0/24", gateway="x"), "invalid gateway x"),
        (Subnet("10.0.1.0/24", gateway="10.0.1.255"), "first and last address"),
        (Subnet("10.0.1.0/24", ip_range="10.0.0.0/16"), "doesn't contain ip-range"),
        (Subnet("10.0.1.0/24", reserved={"host": "10.0.2.1"}), "auxiliary address host"),
    ],
)
async def test_invalid_subnet_is_refused(world: ControlWorld, subnet: Subnet, text: str) -> None:
    await refused(world, NetworkSpec("a", subnets=(subnet,)), InvalidArgument, text)


async def test_network_can_have_an_ipv4_and_an_ipv6_subnet(world: ControlWorld) -> None:
    subnets = (Subnet("fd00:1::/64", gateway="fd00:1::9"), Subnet("10.0.1.0/24"))
    spec = NetworkSpec("back", ipv6=True, subnets=subnets)
    assert (await stored(world, spec, b"1")).spec == spec
    other = NetworkSpec("front", ipv6=True, subnets=(Subnet("fd00:1::/48"),))
    await refused(world, other, InvalidArgument, "network back has fd00:1::/64")


async def test_name_of_a_predefined_network_is_refused(world: ControlWorld) -> None:
    await refused(world, NetworkSpec("host"), PermissionDenied, "host is a pre-defined network and cannot be created")


async def test_subnet_in_use_is_refused(world: ControlWorld) -> None:
    await create(world, "back", "10.0.1.0/24")
    wide = NetworkSpec("front", subnets=(Subnet("10.0.0.0/16"),))
    await refused(world, wide, InvalidArgument, "Pool overlaps with other one.*: network back has 10.0.1.0/24")
    node = await world.add_node("n")
    await world.change(lambda tx: tx.update(replace(node, status=replace(node.status, addr="192.168.0.7"))))
    around_node = NetworkSpec("front", subnets=(Subnet("192.168.0.0/24"),))
    await refused(world, around_node, InvalidArgument, "contains the address 192.168.0.7 of a node")


async def connect_host(world: ControlWorld, *subnets: str, routes: tuple[str, ...] = ()) -> None:
    """Add the node `office`, whose host is connected to the subnets."""
    node = await world.add_node("office")
    description = NodeDescription("office", host_subnets=subnets, host_routes=routes)
    await world.change(lambda tx: tx.update(replace(node, description=description)))


async def test_subnet_that_overlaps_with_a_host_is_refused(world: ControlWorld) -> None:
    await connect_host(world, "10.0.0.0/23", "fd00::/64")
    text = "invalid subnet 10.0.1.0/24: the host of node office is connected to 10.0.0.0/23, which overlaps"
    await refused(world, NetworkSpec("back", subnets=(Subnet("10.0.1.0/24"),)), InvalidArgument, text)
    await create(world, "back", "10.0.2.0/24")


async def test_node_shows_existing_networks_that_overlap_with_its_host(world: ControlWorld) -> None:
    for name, subnet in (("back", "10.0.1.0/24"), ("ingress", "10.255.0.0/16"), ("front", "10.0.2.0/24")):
        network = await create(world, name, ingress=name == "ingress")
        allocated = replace(network, subnets=(Subnet(subnet),))
        await world.change(lambda tx, allocated=allocated: tx.update(allocated))
    await connect_host(world, "10.0.1.0/25", "10.255.7.0/24")
    (listed,) = await world.control.list_nodes({})
    assert listed == await world.control.get_node("office")
    assert sorted(listed.description.network_problems) == [
        "network back: its subnet 10.0.1.0/24 overlaps with the host's subnet 10.0.1.0/25: "
        "remove the network and create it again without --subnet",
        "network ingress: its subnet 10.255.0.0/16 overlaps with the host's subnet 10.255.7.0/24: "
        "tasks on this node do not see the addresses of clients; to replace the network, remove the published ports "
        "of all services, run `pyswarm network rm ingress`, then `pyswarm network create --ingress ingress`",
    ]


async def test_node_shows_networks_that_overlap_with_a_small_route_of_its_host(world: ControlWorld) -> None:
    for name, subnet in (("back", "10.1.1.0/24"), ("front", "10.2.0.0/24"), ("side", "10.0.255.0/24")):
        allocated = replace(await create(world, name), subnets=(Subnet(subnet),))
        await world.change(lambda tx, allocated=allocated: tx.update(allocated))
    await connect_host(world, routes=("10.0.0.0/8", "10.1.0.0/16"))
    (problem,) = (await world.control.get_node("office")).description.network_problems
    assert problem.startswith("network back: its subnet 10.1.1.0/24 overlaps with the host's subnet 10.1.0.0/16")


async def test_second_ingress_network_is_refused(world: ControlWorld) -> None:
    await create(world, "ingress", ingress=True)
    await refused(world, NetworkSpec("other", ingress=True), AlreadyExists, "already present")


async def test_encrypted_network_needs_a_node_that_supports_it(world: ControlWorld) -> None:
    encrypted = NetworkSpec("safe", options={ENCRYPTED: ""})
    node = await world.add_node("n")
    await refused(world, encrypted, FailedPrecondition, "no node of the cluster supports encrypted networks")
    await create(world, "open", options={ENCRYPTED: "false"})
    description = NodeDescription("n", network_features=("overlay", "wireguard"))
    await world.change(lambda tx: tx.update(replace(node, description=description)))
    assert (await stored(world, encrypted, b"1")).spec == encrypted


async def test_service_refers_to_networks_by_id(world: ControlWorld) -> None:
    back, front = await create(world, "back"), await create(world, "front")
    service = await world.create("web", task=on("back", front.id[:6]))
    assert service.spec.task == on(back.id, front.id)
    same = await world.change_service(service, task=on(back.id, "front"))
    assert same.spec_version == service.spec_version


async def test_service_with_an_unusable_network_is_refused(world: ControlWorld) -> None:
    back = await create(world, "back")
    await create(world, "ingress", ingress=True)
    with pytest.raises(NotFound, match=r"^network front not found$"):
        await world.create("web", task=on("front"))
    with pytest.raises(InvalidArgument, match="names network back twice"):
        await world.create("web", task=on("back", back.id))
    with pytest.raises(InvalidArgument, match="cannot be explicitly attached to the ingress network"):
        await world.create("web", task=on("ingress"))
    alias = TaskSpec(ContainerSpec("nginx"), networks=(NetworkReference("back", ("my db",)),))
    with pytest.raises(InvalidArgument, match="'my db' is not a host name"):
        await world.create("web", task=alias)


async def test_error_for_removing_a_used_network_lists_all_its_users(world: ControlWorld) -> None:
    back = await create(world, "back")
    await world.create("web", task=on("back"))
    for name in ("box", "db"):
        used = AttachedContainer(name, node_id="w1", name=name, networks=(NetworkReference(back.id),))
        await world.change(lambda tx, used=used: tx.create(used))
    users = "service web, container box on node w1, container db on node w1"
    with pytest.raises(FailedPrecondition, match=f"^network back is in use by {users}$"):
        await world.control.remove_object(Network, "back")


async def test_network_cannot_be_removed_while_a_service_uses_it(world: ControlWorld) -> None:
    back = await create(world, "back")
    await create(world, "ingress", ingress=True)
    service = await world.create("web", task=on("back"), ports=[ingress(80)])
    with pytest.raises(FailedPrecondition, match=r"^network back is in use by service web$"):
        await world.control.remove_object(Network, "back")
    with pytest.raises(FailedPrecondition, match="cannot be removed because service web depends on it"):
        await world.control.remove_object(Network, "ingress")
    await world.add_task("t", service)
    await world.control.remove_service("web")
    await world.control.remove_object(Network, "back")
    assert [network.spec.name for network in await world.control.list_objects(Network, {})] == ["ingress"]
    with pytest.raises(NotFound, match="not found"):
        await world.control.get_object(Network, back.id)
    assert (await stored(world, NetworkSpec("back"), b"new")).id != back.id


async def test_networks_are_filtered(world: ControlWorld) -> None:
    back = await create(world, "back", labels={"a": "b"})
    front = await create(world, "front")
    await world.create("web", task=on("back"))

    async def named(**filters: list[str]) -> list[str]:
        return sorted(network.spec.name for network in await world.control.list_objects(Network, filters))

    assert await named(name=["ac"]) == ["back"]
    assert await named(id=[front.id, back.id[:8]]) == ["back", "front"]
    assert await named(label=["a=b"]) == ["back"]
    assert await named(driver=["overlay"], scope=["swarm"], type=["custom"]) == ["back", "front"]
    assert await named(driver=["bridge"]) == []
    assert await named(dangling=["1"]) == ["front"]
    assert await named(dangling=["false"]) == ["back"]
    with pytest.raises(InvalidArgument, match="invalid filter 'colour'"):
        await named(colour=["red"])
