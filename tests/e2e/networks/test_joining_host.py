"""A worker whose host has a stub resolver, a labelled address and a VPN joins a cluster that already has networks."""

import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from pyswarm.tools.dev.hardened import REAL_SERVER
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.containers import containers
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

VPN_ADDRESS = "10.100.7.9"
"""An address in the subnet that the ingress network gets at `init`."""
IP = shutil.which("ip") or "ip"
BREAK_IP = f"""
cp {IP} /run/ip
echo '#!/bin/sh\n[ "$1" = -json ] && exec echo garbage; exec /run/ip "$@"' > /run/broken && chmod +x /run/broken
mount --bind /run/broken {IP}
"""
"""Makes the host's `ip` print invalid JSON."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return a cluster whose network `early` contains the address of w1's DNS server."""
    with new_hosts(managers=1, workers=1, hardened=["w1"]) as hosts:
        pools = ("--default-addr-pool", "10.100.7.0/24", "--default-addr-pool", "10.0.0.0/15")
        hosts.init("m1", *pools)
        assert subnet_of(hosts, "ingress") == "10.100.7.0/24"
        hosts.pyswarm("m1", "network", "create", "--subnet", "10.0.0.0/24", "early")
        add_vpn(hosts)
        hosts.join("w1", "worker", DataPathAddr="vpn")
        hosts.wait_ready(2)
        yield hosts


def add_vpn(cluster: Cluster) -> None:
    cluster.host("w1").run("ip", "link", "add", "vpn", "up", "type", "bridge")
    cluster.host("w1").run("ip", "address", "add", f"{VPN_ADDRESS}/32", "dev", "vpn")


def subnet_of(cluster: Cluster, name: str) -> str:
    found: str = cluster.api("m1").get(f"/networks/{name}")["IPAM"]["Config"][0]["Subnet"]
    return found


def create_on_worker(cluster: Cluster, name: str, *flags: str) -> None:
    flags = ("--detach", "--name", name, "--constraint", "node.role==worker", *flags)
    cluster.pyswarm("m1", "service", "create", *flags, "busybox", "sleep", "100000")


def wait_for_text(cluster: Cluster, host: str, command: tuple[str, ...], text: str) -> None:
    shown = ignoring_errors(lambda: text in cluster.pyswarm(host, *command, check=False))
    wait_for(f"`pyswarm {' '.join(command)}` shows {text!r}", shown)


def task_with_error(cluster: Cluster, service: str) -> Any:
    def statuses() -> list[Any]:
        return [task["Status"] for task in cluster.tasks(service) if task["Status"].get("Err")]

    return wait_for(f"a task of {service} has an error", statuses)[0]


@pytest.mark.release
def test_unused_ingress_network_makes_room_for_the_new_host(cluster: Cluster) -> None:
    assert subnet_of(cluster, "ingress") == "10.1.0.0/24"
    for host in cluster.hosts:
        wait_for("the new network", lambda: b"10.1.0.0/24" in host.run("ip", "route").stdout)  # noqa: B023
        assert b"10.100.7.0/24" not in host.run("ip", "route").stdout


def test_node_refuses_a_network_that_contains_its_dns_server(cluster: Cluster) -> None:
    text = f"its subnet 10.0.0.0/24 contains {REAL_SERVER}, which the host uses as a DNS server"
    assert text in cluster.pyswarm("m1", "node", "inspect", "--pretty", "w1")
    create_on_worker(cluster, "old", "--network", "early", "--restart-condition", "none")
    status = task_with_error(cluster, "old")
    assert (status["State"], text in status["Err"]) == ("rejected", True)
    assert b"10.0.0.0/24" not in cluster.host("w1").run("ip", "route").stdout
    cluster.pyswarm("m1", "service", "rm", "old")


def test_default_route_does_not_lead_into_an_internal_network_with_ipv6(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "network", "create", "--internal", "--ipv6", "back")
    cluster.pyswarm("m1", "network", "create", "front")
    create_on_worker(cluster, "both", "--network", "back", "--network", "front")
    cluster.wait_running("both", 1)
    (container,) = containers(cluster, "both", 1)
    gateway = cluster.api("m1").get("/networks/front")["IPAM"]["Config"][0]["Gateway"]
    assert container.run("(ip route; ip -6 route) | grep default | cut -d' ' -f3") == [gateway]


@pytest.mark.nightly
def test_exception_in_the_set_up_of_a_network_is_shown_until_it_ends(cluster: Cluster) -> None:
    host, text = cluster.host("w1"), "internal error (JSONDecodeError"
    host.run("sh", "-c", BREAK_IP)
    # The first set-up may still succeed, because not each one needs JSON from `ip`.
    cluster.pyswarm("m1", "network", "create", "first")
    create_on_worker(cluster, "first", "--network", "first")
    wait_for_text(cluster, "w1", ("info",), f"cannot set up the networks; retrying: {text}")
    cluster.pyswarm("m1", "network", "create", "late")
    create_on_worker(cluster, "waiting", "--network", "late")
    status = task_with_error(cluster, "waiting")
    assert status["State"] == "preparing"
    assert status["Err"].startswith(f"this node cannot set up network late: {text}")
    wait_for_text(cluster, "m1", ("node", "inspect", "w1"), text)
    wait_for_text(cluster, "m1", ("service", "explain", "waiting"), text)
    host.run("umount", "--lazy", IP)
    (task,) = cluster.wait_running("waiting", 1)
    assert "Err" not in task["Status"]


@pytest.mark.nightly
def test_node_has_networks_after_a_start_that_failed_at_first(cluster: Cluster) -> None:
    cluster.stop_daemon("w1")
    cluster.host("w1").run("ip", "link", "delete", "vpn")
    cluster.start_daemons("w1")
    cluster.wait_for_error("w1", "no longer has an address for --data-path-addr vpn")
    add_vpn(cluster)
    wait_for("the node has started", lambda: not cluster.error("w1"))
    assert "another pyswarm daemon" not in cluster.pyswarm("w1", "info")
