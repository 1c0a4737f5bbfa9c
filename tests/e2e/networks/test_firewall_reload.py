"""A node with a real Docker Engine goes through the reloads of its firewall."""

import os
import signal
from collections.abc import Iterator

import pytest

from pyswarm.daemon.launch import LOG
from tests.e2e.networks.firewall_host import SOON
from tests.support.lab.cluster import Cluster, accepts, fetch, new_hosts
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(300)]

PORT = 8080
RULE = f"DOCKER-USER -i eth0 -p tcp -m conntrack --ctorigdstport {PORT} -j REJECT --reject-with tcp-reset"
RESTART = "run `systemctl restart docker`"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=0) as hosts:
        hosts.form()
        hosts.pyswarm("m1", "network", "create", "--ipv6", "back")
        hosts.serve("web", 1, PORT, "m1", "--network", "back")
        hosts.answers(hosts.host("m1"), PORT, 1)
        yield hosts


def sh(cluster: Cluster, command: str) -> str:
    return cluster.host("m1").run("sh", "-ec", command).stdout.decode()


def reaches_service(cluster: Cluster) -> bool:
    (container,) = cluster.containers("m1")
    return (
        not cluster.host("m1")
        .run("docker", "exec", container, "timeout", "2", "wget", "-qO-", "web", check=False)
        .returncode
    )


def test_only_reloads_of_the_firewall_are_repaired_and_the_rules_of_the_administrator_hold(cluster: Cluster) -> None:
    change_networks_of_the_engine(cluster)
    reload_with_a_rule_of_the_administrator(cluster)
    flush_and_restart_the_engine(cluster)


def change_networks_of_the_engine(cluster: Cluster) -> None:
    sh(cluster, "docker network create own; docker network rm own")
    assert "another program" not in cluster.pyswarm("m1", "info")


def reload_with_a_rule_of_the_administrator(cluster: Cluster) -> None:
    address = cluster.host("m1").address
    sh(cluster, f"iptables -I {RULE}; iptables-save | grep -v PYSWARM | iptables-restore")
    wait_for("the repair", lambda: "chains in iptables" in cluster.pyswarm("m1", "info"), SOON)
    assert not accepts(address, PORT)
    sh(cluster, "iptables -F DOCKER-USER")
    assert fetch(address, PORT)


def flush_and_restart_the_engine(cluster: Cluster) -> None:
    host = cluster.host("m1")
    sh(cluster, "nft flush ruleset")
    wait_for("the name and the virtual IP work", lambda: reaches_service(cluster), SOON)
    assert "tables in nftables at" in cluster.pyswarm("m1", "info")
    assert "pyswarm's tables in nftables; they are restored" in sh(cluster, f"cat {LOG}")
    wait_for("the advice", lambda: RESTART in cluster.pyswarm("m1", "info"), SOON)

    (engine,) = (pid for pid, command in host.processes().items() if "dockerd " in command)
    os.kill(engine, signal.SIGTERM)
    wait_for("the engine has ended", lambda: engine not in host.processes())
    host.start_engine()
    wait_for("no advice", lambda: RESTART not in cluster.pyswarm("m1", "info"))
    cluster.answers(host, PORT, 1)
    assert "network interfaces" not in cluster.pyswarm("m1", "info")
    sh(cluster, f"iptables -I {RULE}")
    assert not accepts(host.address, PORT)
