"""One node after the other gets a new address. RFT_02 refers to docs/internals/swarm-behaviour.md."""

import pytest

from tests.e2e.shared_cluster import SharedCluster
from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(600)]
PORT = 8080


@pytest.fixture
def web(shared: SharedCluster) -> Cluster:
    """Return a new cluster. A node that has connected during a long heartbeat would be slow to notice a lost leader."""
    shared.close()
    cluster = shared.take()
    cluster.serve("web", 5, PORT)
    return cluster


def test_RFT_02_running_leader_stopped_manager_and_worker_may_get_new_addresses(web: Cluster) -> None:
    move_leader_and_move_it_back_while_stopped(web)
    move_worker_and_move_it_back(web)


def move_leader_and_move_it_back_while_stopped(web: Cluster) -> None:
    moved, other = web.leader(), web.follower()
    before = web.containers(moved)
    set_address(web, moved, new := str(web.lab.config.subnet[100]))
    try:
        wait_for_manager(web, moved, new, other)
        assert web.containers(moved) == before
        assert len(web.answers(web.host(other), PORT, 5)) == 5
    finally:
        web.stop_daemon(moved)
        set_address(web, moved, web.host(moved).address)
        web.host(moved).start_daemon()
    wait_for_manager(web, moved, web.host(moved).address, other)


def move_worker_and_move_it_back(web: Cluster) -> None:
    before = web.containers("w1")
    with web.long_heartbeat():  # a node needs up to seven seconds to notice a new address
        for address in (str(web.lab.config.subnet[101]), web.host("w1").address):
            set_address(web, "w1", address)
            wait_for(
                "the node has its new address",
                ignoring_errors(lambda to=address: web.nodes()["w1"]["Status"]["Addr"] == to),
            )
            web.wait_ready(5)
            assert web.containers("w1") == before
            assert len(web.answers(web.host("m1"), PORT, 5)) == 5


def set_address(cluster: Cluster, name: str, address: str) -> None:
    cluster.host(name).run("sh", "-c", f"ip addr flush dev eth0; ip addr add {address}/24 dev eth0")


def wait_for_manager(cluster: Cluster, name: str, address: str, observer: str) -> None:
    """Wait until all nodes are ready, and the managers reach the manager `name` at `address`."""
    expected = {"Reachability": "reachable", "Addr": f"{address}:2377"}

    def is_reached() -> bool:
        node = cluster.nodes(observer)[name]
        return node["Status"]["Addr"] == address and node["ManagerStatus"].items() >= expected.items()

    wait_for("the managers use the new address", ignoring_errors(is_reached))
    cluster.wait_ready(5, observer)
