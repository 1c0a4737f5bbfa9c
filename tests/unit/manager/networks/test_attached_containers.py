"""Containers that belong to no service, but are connected to networks of the cluster."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, NotFound, PermissionDenied
from core.model import AttachedContainer, Network, NetworkAddress, NetworkReference, NetworkSpec, Node, Subnet
from manager.networks.attachments import Reported, attach, detach, report
from manager.networks.network_entries import peers_of_container
from tests.support.memory.memory_cluster import MemoryCluster

SMALL = Subnet("10.8.0.0/29")
"""A subnet with 5 addresses for containers."""


@pytest.fixture
async def cluster() -> MemoryCluster:
    cluster = MemoryCluster()
    await cluster.add_node("a")
    await cluster.add_node("b")
    for name in ("back", "front"):
        spec = NetworkSpec(name, attachable=True, subnets=(SMALL,) if name == "back" else (Subnet("10.9.0.0/24"),))
        await cluster.write(lambda tx, spec=spec: tx.create(Network(spec.name, spec=spec)))
    await cluster.write(lambda tx: tx.create(Network("closed", spec=NetworkSpec("closed"))))
    return cluster


def node_of(cluster: MemoryCluster, hostname: str) -> Node:
    return next(node for node in cluster.nodes.values() if node.description.hostname == hostname)


async def connect(
    cluster: MemoryCluster, name: str, *networks: str, node: str = "a", address: str = ""
) -> AttachedContainer:
    """Attach the container with the id `name`, and return it."""
    wanted = AttachedContainer(
        f"attachment-{name}",
        container_id=name,
        name=name,
        networks=tuple(NetworkReference(network, (f"alias-{name}",)) for network in networks),
        requested=(NetworkAddress(networks[0], address),) if address else (),
    )
    await cluster.write(lambda tx: attach(tx, node_of(cluster, node).id, wanted))
    return cluster.store.attached_container(wanted.id)


async def send_report(
    cluster: MemoryCluster, *reported: Reported, node: str = "a", pending: tuple[str, ...] = ()
) -> list[str]:
    """Report the node's containers. Return the ids of reported containers without an attachment."""
    return await cluster.replicator.update(lambda tx: report(tx, node_of(cluster, node).id, reported, pending))


def addresses(container: AttachedContainer) -> dict[str, str]:
    return {item.network_id: item.address for item in container.addresses}


async def test_container_keeps_its_address_when_it_is_connected_to_another_network(cluster: MemoryCluster) -> None:
    first = addresses(await connect(cluster, "web", "back"))
    both = addresses(await connect(cluster, "web", "front"))
    assert both == first | {"front": "10.9.0.2/24"}
    assert await send_report(cluster, Reported("", "web", "web", network_ids=("front",))) == []
    (left,) = cluster.store.attached_containers()
    assert addresses(left) == {"front": "10.9.0.2/24"}


async def test_report_of_a_node_releases_only_addresses_of_its_removed_containers(cluster: MemoryCluster) -> None:
    await connect(cluster, "gone", "back")
    await connect(cluster, "creating", "back")
    await connect(cluster, "elsewhere", "back", node="b")
    await send_report(cluster, pending=("attachment-creating",))
    assert {item.name for item in cluster.store.attached_containers()} == {"creating", "elsewhere"}


async def test_full_network_refuses_containers_until_one_is_removed(cluster: MemoryCluster) -> None:
    for number in range(5):
        assert not (await connect(cluster, f"c{number}", "back")).error
    refused = await connect(cluster, "more", "back")
    assert (refused.addresses, refused.error) == (
        (),
        "network back: no address is free: remove containers or services that use this network",
    )
    await send_report(cluster)
    assert (await connect(cluster, "more", "back")).addresses


async def test_refused_connection_does_not_affect_connections_to_other_networks(cluster: MemoryCluster) -> None:
    await connect(cluster, "web", "front")
    await connect(cluster, "other", "back", address="10.8.0.5")
    assert (await connect(cluster, "web", "back", address="10.8.0.5")).error
    await cluster.write(lambda tx: detach(tx, "attachment-web", ["back"]))
    web = cluster.store.attached_container("attachment-web")
    assert (web.error, addresses(web)) == ("", {"front": "10.9.0.2/24"})
    await cluster.write(lambda tx: detach(tx, "attachment-web", ["front"]))
    assert cluster.store.attached_container("attachment-web") is None


async def test_chosen_address_is_reserved(cluster: MemoryCluster) -> None:
    assert addresses(await connect(cluster, "web", "front", address="10.9.0.3")) == {"front": "10.9.0.3/24"}
    assert "Address already in use" in (await connect(cluster, "other", "front", address="10.9.0.3")).error
    given = {addresses(await connect(cluster, f"c{number}", "front"))["front"] for number in range(3)}
    assert given == {"10.9.0.2/24", "10.9.0.4/24", "10.9.0.5/24"}


async def test_container_with_a_copied_attachment_id_is_unknown(cluster: MemoryCluster) -> None:
    """`docker commit` copies the label with the attachment id to the image. New containers of this image get the label
    too."""
    await connect(cluster, "web", "back")
    web = Reported("attachment-web", "web", "web", network_ids=("back",))
    copy = Reported("attachment-web", "copy", "copy", network_ids=("back",))
    assert await send_report(cluster, copy, web) == ["copy"]
    (known,) = cluster.store.attached_containers()
    assert known.container_id == "web"


@pytest.mark.parametrize(
    ("network", "error", "message"),
    [
        ("closed", PermissionDenied, "network closed not manually attachable"),
        ("nosuch", NotFound, "network nosuch not found"),
    ],
)
async def test_unusable_network_is_refused(cluster: MemoryCluster, network: str, error: type, message: str) -> None:
    with pytest.raises(error, match=message):
        await connect(cluster, "web", network)


async def test_node_without_support_for_networks_is_refused(cluster: MemoryCluster) -> None:
    node = node_of(cluster, "b")
    description = replace(node.description, network_features=(), network_problems=("install libnftables1",))
    await cluster.write(lambda tx: tx.update(replace(node, description=description)))
    with pytest.raises(FailedPrecondition, match="does not support the network back: install libnftables1"):
        await connect(cluster, "web", "back", node="b")


async def test_addresses_are_released_when_the_node_is_removed(cluster: MemoryCluster) -> None:
    await connect(cluster, "web", "back", node="b")
    await connect(cluster, "other", "back")
    await cluster.write(lambda tx: tx.delete(Node, node_of(cluster, "b").id))
    assert [item.name for item in cluster.store.attached_containers()] == ["other"]


async def test_names_resolve_unless_the_container_is_stopped(cluster: MemoryCluster) -> None:
    web = await connect(cluster, "web", "back")
    node = node_of(cluster, "a")
    peer = peers_of_container(web, node)["back"]
    assert (peer.addresses, peer.names, peer.service_id) == (("10.8.0.2",), ("web", "alias-web"), "")
    assert peers_of_container(replace(web, stopped=True), node)["back"].names == ()
