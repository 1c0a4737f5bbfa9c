"""Five hosts form a cluster. tests/api/managers/test_joining.py has the invalid tokens and addresses."""

import pytest

from tests.e2e.shared_cluster import SharedCluster
from tests.support.lab.cluster import Cluster

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


@pytest.fixture
def hosts(shared: SharedCluster) -> Cluster:
    """Return five new hosts. Other test files use the cluster that this file forms."""
    return shared.take_hosts()


def test_five_hosts_form_a_cluster(hosts: Cluster) -> None:
    check_error_without_a_daemon(hosts)
    create_cluster(hosts)
    join_workers(hosts)
    join_managers(hosts)


def check_error_without_a_daemon(hosts: Cluster) -> None:
    output = hosts.pyswarm("w2", "node", "ls", check=False)
    assert "Cannot connect to the pyswarm daemon" in output


def create_cluster(hosts: Cluster) -> None:
    output = hosts.pyswarm("m1", "init", "--advertise-addr", "eth0")
    assert "is now a manager" in output
    assert f"pyswarm join --token {hosts.token('worker')} {hosts.host('m1').address}:2377" in output
    assert hosts.nodes().keys() == {"m1"}, "init returned before the managers had the node's hostname"
    assert "already part of a swarm" in hosts.pyswarm("m1", "init", check=False)


def join_workers(hosts: Cluster) -> None:
    for name in ("w1", "w2"):
        hosts.join(name, "worker")
    hosts.wait_ready(3)


def join_managers(hosts: Cluster) -> None:
    to = f"{hosts.host('m1').address}:2377"
    joined = hosts.pyswarm("m2", "join", "--advertise-addr", "eth0", "--token", hosts.token("manager"), to)
    assert "This node joined a swarm as a manager." in joined
    hosts.join("m3", "manager")
    hosts.wait_ready(5)
    managers = {name for name, node in hosts.nodes("m3").items() if node.get("ManagerStatus")}
    assert managers == {"m1", "m2", "m3"}
    assert "already part of a swarm" in hosts.pyswarm("m2", "join", "--token", hosts.token("worker"), to, check=False)
