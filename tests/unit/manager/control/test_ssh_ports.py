"""The port of a node's SSH server is not published."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from core.errors import InvalidArgument
from core.model import EndpointSpec, HostUse, PortConfig, Protocol, PublishMode, ServiceSpec, UsedPort
from manager.transactions.services import create_service, update_service
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster

SSH = PortConfig(target_port=22, published_port=22)
REFUSED = "port 22 is that of the SSH server of node a"


def start_ssh_server(cluster: VolumeCluster, node_id: str, address: str = "0.0.0.0") -> None:
    use = HostUse((UsedPort(22, address, is_ssh=True),))
    cluster.change_node(node_id, description=replace(cluster.node(node_id).description, hostname=node_id, host_use=use))


def publishing(*ports: PortConfig) -> ServiceSpec:
    return replace(spec(name="git"), endpoint=EndpointSpec(ports=ports))


def create(cluster: VolumeCluster, *ports: PortConfig) -> None:
    cluster.write(lambda tx: create_service(tx, "git", publishing(*ports), cluster.now))


def update(cluster: VolumeCluster, *ports: PortConfig) -> None:
    cluster.write(lambda tx: update_service(tx, "git", tx.service("git").meta.version, publishing(*ports), cluster.now))


@pytest.mark.parametrize(
    ("port", "servers", "address", "is_refused"),
    [
        (SSH, "a", "0.0.0.0", True),
        (SSH, "a", "192.0.2.1", True),
        (replace(SSH, protocol=Protocol.UDP), "abc", "0.0.0.0", False),
        (replace(SSH, published_port=2222), "abc", "0.0.0.0", False),
        (replace(SSH, publish_mode=PublishMode.HOST), "abc", "0.0.0.0", True),
        (replace(SSH, publish_mode=PublishMode.HOST), "ab", "0.0.0.0", False),
        (replace(SSH, host_ip="192.0.2.7"), "abc", "0.0.0.0", True),
        (replace(SSH, host_ip="192.0.2.7"), "abc", "192.0.2.1", False),
    ],
)
def test_port_is_refused_if_it_would_replace_an_ssh_server(port, servers: str, address: str, is_refused: bool):
    cluster = VolumeCluster()
    for name in servers:
        start_ssh_server(cluster, name, address)
    with pytest.raises(InvalidArgument, match=REFUSED) if is_refused else nullcontext():
        create(cluster, port)
    assert (cluster.store.service("git") is None) == is_refused


@pytest.mark.parametrize(("suffix", "is_refused"), [("22", False), ("222", True), ("ssh", True)])
def test_port_that_was_handed_over_is_not_refused(suffix: str, is_refused: bool):
    cluster = VolumeCluster()
    start_ssh_server(cluster, "a")
    cluster.change_node("a", spec=replace(cluster.node("a").spec, labels={f"pyswarm.take-port.{suffix}": "true"}))
    with pytest.raises(InvalidArgument, match=REFUSED) if is_refused else nullcontext():
        create(cluster, SSH)


def test_service_that_has_the_port_can_be_updated_but_not_get_it_again():
    cluster = VolumeCluster()
    create(cluster, SSH)
    start_ssh_server(cluster, "a")
    update(cluster, SSH, PortConfig(target_port=80, published_port=8080))
    update(cluster)
    with pytest.raises(InvalidArgument, match=REFUSED):
        update(cluster, SSH)
