"""Five hosts form a cluster, with valid and invalid tokens and addresses.

CA_02 refers to docs/internals/swarm-behaviour.md.
"""

import pytest

from tests.e2e.shared_cluster import SharedCluster
from tests.support.lab.cluster import Cluster

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def hosts(shared: SharedCluster) -> Cluster:
    """Return five new hosts. Other test files use the cluster that this file forms."""
    return shared.take_hosts()


def test_command_fails_without_a_running_daemon(hosts: Cluster) -> None:
    output = hosts.pyswarm("w2", "node", "ls", check=False)
    assert "Cannot connect to the pyswarm daemon" in output


def test_init_starts_the_daemon_and_shows_the_join_command(hosts: Cluster) -> None:
    output = hosts.pyswarm("m1", "init", "--advertise-addr", "eth0")
    assert "is now a manager" in output
    assert f"pyswarm join --token {hosts.token('worker')} {hosts.host('m1').address}:2377" in output
    assert hosts.nodes().keys() == {"m1"}, "init returned before the managers had the node's hostname"
    assert "already part of a swarm" in hosts.pyswarm("m1", "init", check=False)


def test_init_with_an_unknown_address_changes_nothing(hosts: Cluster) -> None:
    output = hosts.pyswarm("w1", "init", "--advertise-addr", "nosuch0", check=False)
    assert "neither an IP address nor an interface" in output
    assert hosts.api("w1").get("/info")["Swarm"]["LocalNodeState"] == "inactive"


@pytest.mark.parametrize(
    ("token", "error"),
    [
        ("rubbish", "token"),
        ("SWMTKN-1-" + "0" * 50 + "-" + "0" * 25, "another cluster"),
    ],
)
def test_malformed_token_or_token_of_another_cluster_is_refused(hosts: Cluster, token: str, error: str) -> None:
    output = hosts.pyswarm("w1", "join", "--token", token, f"{hosts.host('m1').address}:2377", check=False)
    assert error in output
    assert hosts.api("w1").get("/info")["Swarm"]["LocalNodeState"] == "inactive"


def test_token_with_a_wrong_secret_is_refused(hosts: Cluster) -> None:
    token = hosts.token("worker")
    wrong = token[:-25] + "0" * 25
    output = hosts.pyswarm("w1", "join", "--token", wrong, f"{hosts.host('m1').address}:2377", check=False)
    assert "join-token" in output


def test_error_names_a_manager_that_cannot_be_reached(hosts: Cluster) -> None:
    address = hosts.host("w2").address
    output = hosts.pyswarm("w1", "join", "--token", hosts.token("worker"), f"{address}:2377", check=False)
    assert address in output


def test_CA_02_old_token_is_refused_after_a_rotation(hosts: Cluster) -> None:
    hosts.join("w1", "worker")
    old = hosts.token("worker")
    assert "Successfully rotated worker join token" in hosts.pyswarm("m1", "join-token", "--rotate", "worker")
    output = hosts.pyswarm("w2", "join", "--token", old, f"{hosts.host('m1').address}:2377", check=False)
    assert "join-token" in output
    hosts.join("w2", "worker")
    hosts.wait_ready(3)


def test_managers_join_with_the_manager_token(hosts: Cluster) -> None:
    to = f"{hosts.host('m1').address}:2377"
    joined = hosts.pyswarm("m2", "join", "--advertise-addr", "eth0", "--token", hosts.token("manager"), to)
    assert "This node joined a swarm as a manager." in joined
    hosts.join("m3", "manager")
    hosts.wait_ready(5)
    managers = {name for name, node in hosts.nodes("m3").items() if node.get("ManagerStatus")}
    assert managers == {"m1", "m2", "m3"}
    assert "already part of a swarm" in hosts.pyswarm("m2", "join", "--token", hosts.token("worker"), to, check=False)


def test_worker_refuses_commands_for_managers(hosts: Cluster) -> None:
    output = hosts.pyswarm("w1", "node", "ls", check=False)
    assert "This node is not a swarm manager. Worker nodes can't be used" in output
