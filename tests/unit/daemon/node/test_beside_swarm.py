"""The ports and subnets of a node whose engine is part of a Docker Swarm."""

import socket
from ipaddress import IPv4Network
from typing import Any

import pytest

from core.docker import engine_swarm
from core.errors import FailedPrecondition
from pyswarm.daemon.node.beside_swarm import check_cluster_port, with_data_path_port, with_listen_port
from pyswarm.daemon.node_api import InitRequest

WORKER = {"Swarm": {"LocalNodeState": "active"}}
NO_SWARM = {"Swarm": {"LocalNodeState": "inactive"}}


def manager(**cluster: Any) -> dict[str, Any]:
    return {"Swarm": {"LocalNodeState": "active", "Cluster": {"ID": "c", **cluster}}}


@pytest.mark.parametrize(
    ("listen", "advertise", "expected"),
    [
        ("", "", "0.0.0.0:2387"),
        ("0.0.0.0:2377", "eth0", "0.0.0.0:2387"),
        ("192.0.2.1", "2001:db8::1", "192.0.2.1:2387"),
        ("192.0.2.1:2377", "", "192.0.2.1:2377"),
        ("0.0.0.0:2377", "192.0.2.1:2377", "0.0.0.0:2377"),
    ],
)
def test_listen_port_changes_unless_the_user_chose_one(listen, advertise, expected):
    request = InitRequest(listen, advertise)
    assert with_listen_port(request, WORKER).listen_addr == expected
    assert with_listen_port(request, NO_SWARM) == with_listen_port(request, {}) == request


def test_data_path_port_is_never_swarms():
    assert with_data_path_port(InitRequest(), manager()).data_path_port == 4799
    assert with_data_path_port(InitRequest(), manager(DataPathPort=4799)) == InitRequest()
    assert with_data_path_port(InitRequest(), NO_SWARM) == InitRequest()
    with pytest.raises(FailedPrecondition, match="Docker Swarm uses UDP port 7789"):
        with_data_path_port(InitRequest(data_path_port=7789), manager(DataPathPort=7789))


def test_worker_of_swarm_refuses_a_cluster_whose_port_is_in_use():
    with socket.socket(type=socket.SOCK_DGRAM) as held:
        held.bind(("127.0.0.1", 0))
        port = held.getsockname()[1]
        check_cluster_port(NO_SWARM, port)
        with pytest.raises(FailedPrecondition, match="and so does Docker Swarm"):
            check_cluster_port(WORKER, port)
    check_cluster_port(WORKER, port)


def test_swarm_keeps_its_subnets_and_the_start_of_its_pools():
    networks = [
        {"Scope": "swarm", "IPAM": {"Config": [{"Subnet": "10.255.0.0/16"}, {"Subnet": "fd00::/64"}]}},
        {"Scope": "swarm", "IPAM": {"Config": None}},
        {"Scope": "local", "IPAM": {"Config": [{"Subnet": "10.99.0.0/24"}]}},
    ]
    assert engine_swarm.subnets(WORKER, networks) == {IPv4Network("10.0.0.0/12"), IPv4Network("10.255.0.0/16")}
    assert engine_swarm.subnets(manager(DefaultAddrPool=["10.20.0.0/16"]), []) == {IPv4Network("10.20.0.0/16")}
    assert engine_swarm.subnets(NO_SWARM, networks) == set()


def test_container_with_inherited_labels_is_not_swarms():
    labels = {"com.docker.swarm.task.id": "t1"}
    assert engine_swarm.owns_container(["/web.1.t1"], labels)
    assert not engine_swarm.owns_container(["/committed"], labels)
    assert not engine_swarm.owns_container(["/web.1.t1"], labels | {"io.pyswarm.task": "t1"})
