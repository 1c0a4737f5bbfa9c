"""The DNS server of the networks needs neither port 53 of the host nor a rule in the host's firewall."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import dns.exception
import dns.message
import dns.query
import pytest

from core.linux.dns_link import DNS_LINK
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import SLOW_HEARTBEAT, Cluster, accepts, end, new_hosts
from tests.support.lab.containers import Container, containers
from tests.support.waiting import wait_for
from worker.network.dns.rules import QUERIES

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(300)]

OUTSIDE = "192.0.2.7"
"""The address of `outside.example`."""
MANY = {f"192.0.2.{number}" for number in range(1, 71)}
"""The addresses of `many.example`. They do not fit into one packet of a network with a small MTU."""
DNSMASQ = (
    *("/usr/sbin/dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--user=", "--group="),
    f"--host-record=outside.example,{OUTSIDE}",
    *(f"--host-record=many.example,{address}" for address in MANY),
)
QUICK = ("--stop-grace-period", "0s", "--update-monitor", "0s")
CLOSED = (
    "table inet closed { "
    + " ".join(
        f"chain {hook} {{ type filter hook {hook} priority 0; policy drop; {loopback} lo accept; }};"
        for hook, loopback in (("input", "iif"), ("forward", "iif"), ("output", "oif"))
    )
    + " }"
)
ASK = """
import sys, dns.message, dns.query
query = dns.message.make_query("many.example", "A", payload=4096)
print(*getattr(dns.query, sys.argv[1])(query, sys.argv[2], 10).answer[0])
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return one host with the service `client`."""
    with new_hosts(managers=1, workers=0) as hosts:
        hosts.form(*SLOW_HEARTBEAT)
        hosts.pyswarm("m1", "network", "create", "--opt", "com.docker.network.driver.mtu=1000", "back")
        flags = ("--name", "client", "--network", "back", "--dns", hosts.host("m1").address, "--restart-delay", "0s")
        hosts.pyswarm("m1", "service", "create", "--detach", *flags, *QUICK, "busybox", "sleep", "100000")
        yield hosts


def resolving_client(cluster: Cluster) -> Container:
    """Wait until the container of `client` resolves the name of its service, and return the container."""
    (client,) = containers(cluster, "client", 1)
    wait_for("the container resolves its service", lambda: client.resolve("client."))
    return client


def relays(host: Host) -> set[int]:
    return {pid for pid, command in host.processes().items() if "ingress.relay" in command}


def kill_relay(host: Host) -> None:
    """Kill the relay, and wait until the daemon has started another."""
    (old,) = relays(host)
    os.kill(old, signal.SIGKILL)
    wait_for("a new relay runs", lambda: relays(host) - {old})


@contextmanager
def dnsmasq(host: Host) -> Iterator[None]:
    """Run a DNS server on all addresses of the host until the block ends."""
    with subprocess.Popen(host.command(*DNSMASQ)) as server:
        wait_for("dnsmasq listens", lambda: server.poll() is not None or accepts(host.address, 53))
        assert server.poll() is None
        try:
            yield
        finally:
            end(server)


def test_dns_server_of_the_host_starts_after_the_relay_and_before_it(cluster: Cluster) -> None:
    host = cluster.host("m1")
    with dnsmasq(host):
        assert resolving_client(cluster).resolve("outside.example.") == {OUTSIDE}
        kill_relay(host)
        assert resolving_client(cluster).resolve("outside.example.") == {OUTSIDE}


@pytest.mark.parametrize("protocol", ["udp", "tcp"])
def test_answer_can_be_longer_than_the_mtu(cluster: Cluster, protocol: str) -> None:
    gateway = cluster.api("m1").get("/networks/back")["IPAM"]["Config"][0]["Gateway"]
    with dnsmasq(cluster.host("m1")):
        response = subprocess.check_output(resolving_client(cluster).python(ASK, protocol, gateway), text=True)
    assert set(response.split()) == MANY


@pytest.mark.parametrize("command", [f"ip link delete {DNS_LINK}", f"nft delete table {QUERIES}"])
def test_removed_link_or_table_of_the_dns_server_is_restored(cluster: Cluster, command: str) -> None:
    cluster.host("m1").run(*command.split())
    resolving_client(cluster)


def test_names_resolve_without_the_daemon_behind_a_firewall_that_drops_everything(cluster: Cluster) -> None:
    host, client = cluster.host("m1"), resolving_client(cluster)
    cluster.stop_daemon("m1")
    host.run("nft", CLOSED)
    found = client.resolve("client.")
    host.run("nft", "delete table inet closed")
    cluster.start_daemons("m1")
    assert found


def wait_for_published_server(cluster: Cluster) -> None:
    host = cluster.host("m1")

    def respond() -> str:
        try:
            return dns.query.udp(dns.message.make_query("outside.example", "A"), host.address, 0.5).to_text()
        except OSError, dns.exception.Timeout:
            return ""

    wait_for("the published port answers", lambda: OUTSIDE in respond() and accepts(host.address, 53))
    assert resolving_client(cluster).resolve("outside.example.") == {OUTSIDE}


@pytest.mark.parametrize("mode", ["ingress", "host"])
def test_port_53_can_be_published_also_after_a_reboot(cluster: Cluster, mode: str) -> None:
    ports = [f"--publish=mode={mode},protocol={protocol},published=53,target=53" for protocol in ("udp", "tcp")]
    programs = [f"--mount=type=bind,source=/{folder},target=/{folder},readonly" for folder in ("usr", "lib", "lib64")]
    flags = ("--name", mode, "--restart-delay", "0s", *ports, *programs, *QUICK)
    cluster.pyswarm("m1", "service", "create", "--detach", *flags, "busybox", *DNSMASQ)
    wait_for_published_server(cluster)
    # With this setting, the engine's NAT rules for host ports also apply to packets from containers.
    cluster.host("m1").path("/etc/docker/daemon.json").write_text('{"userland-proxy": false}')
    cluster.host("m1").poweroff()
    cluster.host("m1").boot()
    wait_for_published_server(cluster)
    cluster.pyswarm("m1", "service", "rm", mode)
    wait_for("the port is free", lambda: not cluster.host("m1").run("ss", "-Hlntu", "sport = 53").stdout)
