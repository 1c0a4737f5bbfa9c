"""Each node takes its clients from the tasks that it cannot use, also without a leader."""

import signal
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

import pytest

from core.ports import MANAGER_PORT
from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev import Host
from tests.support.lab.clients import container_of, servers_by_way, services
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.cluster_actions import status
from tests.support.lab.shop import Shop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]


@pytest.fixture
def shop(tmp_path) -> Iterator[Shop]:
    """Return a stack with a task on each node. Within a test, the leader takes clients from no node."""
    with new_hosts(managers=1, workers=2) as cluster:
        cluster.form(*LONG_HEARTBEAT)
        shop = Shop(cluster, tmp_path)
        shop.deploy(services())
        wait_for_servers(cluster.host("w1"), "m1", "w1", "w2")
        yield shop


def wait_for_servers(host: Host, *names: str) -> None:
    def are_served() -> bool:
        for way, servers in servers_by_way(host):
            if servers != set(names):
                print(way, servers)  # pytest shows this after a failure
                return False
        return True

    wait_for(f"the clients of {host.name} reach exactly {names}", are_served, 120)


@contextmanager
def dropping(hosts: Sequence[Host], match: str) -> Iterator[None]:
    """Let the hosts drop the arriving packets that `match`, as a provider's network would."""
    chain = f"type filter hook prerouting priority -400; {match} drop;"
    with ExitStack() as stack:
        for host in hosts:
            host.run("nft", f"table ip provider {{ chain lossy {{ {chain} }}; }}")
            stack.callback(host.run, "nft", "delete table ip provider")
        yield


def messages(cluster: Cluster, code: str) -> list[str]:
    return [item["Message"] for item in status(cluster)[1]["Findings"] if item["Code"] == code]


def test_clients_follow_lost_nodes_and_ended_tasks_without_a_leader(shop: Shop) -> None:
    m1, w1, w2 = shop.cluster.hosts
    m1.poweroff()
    wait_for_servers(w1, "w1", "w2")
    assert f"no responses come from {m1.address}" in shop.cluster.pyswarm("w1", "info", check=False)

    w2.cut()
    wait_for_servers(w1, "w1")
    shop.cluster.stop_daemon("w1", signal.SIGKILL)  # its successor must take the ports from the stored state
    shop.cluster.start_daemons("w1")
    w2.reconnect()
    wait_for_servers(w1, "w1", "w2")

    w2.run("docker", "kill", container_of(w2, "web"))
    wait_for_servers(w1, "w1")
    wait_for_servers(w2, "w1")

    m1.poweron()
    shop.cluster.start_daemons("m1")
    wait_for_servers(w1, "m1", "w1", "w2")


def test_node_that_is_cut_off_from_the_leader_drops_the_tasks_that_the_leader_removes(shop: Shop) -> None:
    cluster = shop.cluster
    m1, w1, w2 = cluster.hosts
    with dropping([m1], f"ip saddr {w1.address} tcp dport {MANAGER_PORT}"):
        constraint = "--constraint-add=node.hostname!=w2"
        cluster.pyswarm("m1", "service", "update", "-d", constraint, "shop_web")
        wait_for("the task on w2 stops", lambda: not container_of(w2, "web"), 120)
        wait_for_servers(w1, "m1", "w1")


def test_node_whose_daemon_is_stalled_keeps_its_clients(shop: Shop) -> None:
    m1, w1, w2 = shop.cluster.hosts
    with m1.stalled(), w2.stalled():
        for _ in range(3):
            wait_for_servers(w1, "m1", "w1", "w2")
        assert "no responses" not in shop.cluster.pyswarm("w1", "info", check=False)


def test_cut_link_affects_only_the_clients_of_its_ends(shop: Shop) -> None:
    m1, w1, w2 = shop.cluster.hosts
    with dropping([w1], f"ip saddr {w2.address}"):
        wait_for_servers(w1, "m1", "w1")
        wait_for_servers(w2, "m1", "w2")
        wait_for_servers(m1, "m1", "w1", "w2")
    wait_for_servers(w1, "m1", "w1", "w2")


def test_new_tasks_avoid_a_node_that_reaches_nobody(shop: Shop) -> None:
    cluster = shop.cluster
    m1, w1, w2 = cluster.hosts
    with dropping([m1, w1], f"ip saddr {w2.address} udp dport 7948"):
        wait_for_servers(w1, "m1", "w1")
        wait_for("w2 is impaired", lambda: "reaches no other node" in str(cluster.nodes()["w2"]["Status"]), 180)
        direction = "packets from w2 do not reach UDP port 7948 of m1"
        wait_for("the direction is named", lambda: direction in "".join(messages(cluster, "data-path")))
        cluster.pyswarm("m1", "service", "create", "-d", "--name=new", "--replicas=4", "busybox", "sleep", "1d")
        assert cluster.nodes()["w2"]["ID"] not in {task["NodeID"] for task in cluster.wait_running("new", 4)}
        wait_for_servers(w2, "w2")
    wait_for_servers(w1, "m1", "w1", "w2")
    wait_for("the findings end", lambda: not messages(cluster, "data-path"))


def test_heavy_loss_is_a_finding(shop: Shop) -> None:
    m1, w1, w2 = shop.cluster.hosts
    with dropping([m1, w1], f"ip saddr {w2.address} udp dport 7948 numgen random mod 100 < 40"):
        wait_for("the loss is reported", lambda: "w2" in "".join(messages(shop.cluster, "packet-loss")), 240)
    wait_for("the finding ends", lambda: not messages(shop.cluster, "packet-loss"), 180)


def test_node_whose_router_has_crashed_uses_the_others_without_a_leader(shop: Shop) -> None:
    m1, w1, _ = shop.cluster.hosts
    m1.poweroff()
    wait_for_servers(w1, "w1", "w2")
    (router,) = w1.run("docker", "ps", "-q", "--filter", f"name={ROUTER_NAME}").stdout.decode().split()
    w1.run("docker", "kill", router)
    wait_for_servers(w1, "w1", "w2")
