"""pyswarm reports host settings that disturb container networks, and tells users how to correct them."""

import asyncio
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest

from core.linux.host_changes import HostChanges, Part
from core.model import NetworkPeer, NetworkSettings, Subnet
from core.ports import DATA_PATH_PORT
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import CONFIG, PLAIN_NETWORKS, Cluster, ignoring_errors, new_hosts
from tests.support.system.namespaces import Hosts, Namespace, run, udp_server
from tests.support.waiting import wait_for
from worker.network.changes import HostEvents
from worker.network.host_subnets import host_subnets, overlapping_subnet
from worker.network.kernel import Kernel
from worker.network.plan import bridge_name
from worker.network.state import KnownNetwork

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

ID = "back000000000000"
PEER = NetworkPeer("task", ("10.7.0.10",), "node1", "192.168.55.1")
NETWORKS = {ID: KnownNetwork(ID, NetworkSettings("back", 4096, (Subnet("10.7.0.0/16", "10.7.0.1"),)), {"task": PEER})}
FIREWALL = "add table inet office; add chain inet office fw { type filter hook forward priority 0; policy drop; }"
PREPARE = "from worker.network.probe import prepare; print(prepare())"
PROGRAM = f"import socket, time; s = socket.socket(type=2); s.bind(('', {DATA_PATH_PORT})); time.sleep(600)"


@pytest.fixture
def host() -> Iterator[Namespace]:
    """Return a host whose link to the other nodes is eth0."""
    with ExitStack() as stack:
        yield Hosts(stack).host(1)


@pytest.fixture
def kernel(host: Namespace) -> Iterator[Kernel]:
    with closing(host.call(Kernel, "node1")) as found:
        yield found


@pytest.mark.parametrize("setting", ["net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding"])
def test_forwarding_is_turned_on_at_the_start_and_after_a_change(host: Namespace, kernel: Kernel, setting: str):
    network = NETWORKS[ID]
    subnets = (*network.settings.subnets, Subnet("fd00:7::/64", "fd00:7::1"))
    networks = {ID: replace(network, settings=replace(network.settings, subnets=subnets))}
    host.ip(f"link add {bridge_name(ID)} type bridge")
    host.set(f"{setting}=0")
    assert host.call(kernel.apply, networks) == {}
    assert host.call(run, "sysctl", "-n", setting) == "1\n"
    assert Part.FORWARDING in host.call(kernel.repair, HostChanges(links=True))
    assert Part.FORWARDING not in host.call(kernel.repair, HostChanges(links=True))

    async def turn_off() -> HostChanges:
        with closing(HostEvents()) as events:
            await events.wait()  # the first call returns at once
            run("sysctl", "-w", f"{setting}=0")
            return await events.wait()

    assert Part.FORWARDING in host.call(kernel.repair, host.call(asyncio.run, turn_off()))
    assert host.call(run, "sysctl", "-n", setting) == "1\n"


def test_firewall_is_reported_until_it_has_a_rule_for_the_networks(host: Namespace, kernel: Kernel) -> None:
    host.call(run, "nft", FIREWALL)
    (problem,) = (report.message for report in host.call(kernel.problems, NETWORKS))
    assert "table `inet office` drops forwarded packets" in problem
    (command,) = re.findall("`(nft .+?)`", problem)
    host.call(run, "sh", "-c", command)
    assert host.call(kernel.problems, NETWORKS) == ()


def test_program_on_the_vxlan_port_is_reported(host: Namespace, kernel: Kernel) -> None:
    host.ip(f"link add {bridge_name(ID)} type bridge")
    with closing(host.call(udp_server, DATA_PATH_PORT)):
        errors = host.call(kernel.apply, NETWORKS)
    assert "uses the UDP port 4789, which overlay networks need: free that port" in errors[ID]
    assert host.call(kernel.apply, NETWORKS) == {}


def test_missing_kernel_module_is_reported(host: Namespace) -> None:
    script = 'mount -t tmpfs none /proc/sys/net && exec "$@"'  # only this process sees the empty folder
    command = ("ip", "netns", "exec", host.name, "sh", "-c", script, "sh", sys.executable, "-c", PREPARE)
    assert "run `modprobe br_netfilter`" in run(*command)


def test_host_subnets_exclude_container_networks(host: Namespace) -> None:
    links = {
        "office": "10.0.1.5/24",
        "docker0": "172.17.0.1/16",
        "br-0123456789ab": "172.18.0.1/16",
        "psw100000000000": "10.9.0.1/24",
    }
    for name, address in links.items():
        host.ip(f"link add {name} type bridge")
        host.ip(f"link set {name} up")
        host.ip(f"address add {address} dev {name}")
    host.ip("route add 10.128.0.0/9 via 192.168.55.9")
    found = host.call(host_subnets)
    assert [subnet for subnet in found if not subnet.endswith("/32")] == ["10.0.1.0/24", "192.168.55.0/24"]
    overlaps = {"10.0.0.0/16": "10.0.1.0/24", "172.17.5.0/24": "172.17.0.0/16", "10.9.0.0/24": "", "10.200.0.0/24": ""}
    assert {subnet: host.call(overlapping_subnet, subnet) for subnet in overlaps} == overlaps


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return a cluster of one host. The cluster's address pool contains the host's subnet."""
    with new_hosts(managers=1, workers=0) as hosts:
        host = hosts.host("m1")
        host.run("nft", FIREWALL)
        program = subprocess.Popen(host.command(sys.executable, "-c", PROGRAM))
        try:
            pool = CONFIG.subnet.supernet(new_prefix=22)
            hosts.init("m1", PLAIN_NETWORKS, "--default-addr-pool", str(pool), "--default-addr-pool-mask-length", "24")
            yield hosts
        finally:
            program.kill()
            program.wait()


COMMANDS = (("node", "inspect", "--pretty", "self"), ("info",))


def wait_for_text(cluster: Cluster, command: Sequence[str], text: str) -> None:
    condition = ignoring_errors(lambda: text in cluster.pyswarm("m1", *command))
    wait_for(f"`pyswarm {' '.join(command)}` shows {text!r}", condition)


@pytest.mark.parametrize("command", COMMANDS, ids=["node inspect", "info"])
@pytest.mark.parametrize(
    "text",
    [
        "table `inet office` drops forwarded packets",
        "uses the UDP port 4789, which overlay networks need",
    ],
)
def test_command_shows_a_problem_of_the_host(cluster: Cluster, command: Sequence[str], text: str) -> None:
    wait_for_text(cluster, command, text)


def test_networks_do_not_overlap_with_the_subnets_of_a_host(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "network", "create", "back")
    subnets = {
        network["Name"]: network["IPAM"]["Config"][0]["Subnet"]
        for network in cluster.api("m1").get("/networks")
        if network["Scope"] == "swarm"
    }
    assert str(CONFIG.subnet) not in {subnets["ingress"], subnets["back"]}
    refused = cluster.pyswarm("m1", "network", "create", "--subnet", str(CONFIG.subnet), "own", check=False)
    assert f"the host of node m1 is connected to {CONFIG.subnet}" in refused


@pytest.mark.nightly
def test_commands_show_a_network_that_overlaps_with_a_new_subnet_of_the_host(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "network", "create", "front")
    (network,) = cluster.api("m1").get("/networks", {"filters": {"name": {"front": True}}})
    subnet, host = network["IPAM"]["Config"][0]["Subnet"], cluster.host("m1")
    host.run("ip", "link", "add", "office", "type", "bridge")
    host.run("ip", "link", "set", "office", "up")
    host.run("ip", "route", "add", subnet, "dev", "office")
    for command in COMMANDS:
        wait_for_text(cluster, command, f"network front: its subnet {subnet} overlaps with the host's subnet {subnet}")


def test_check_recognises_a_running_manager(cluster: Cluster) -> None:
    shown = cluster.pyswarm("m1", "check", cluster.host("m1").address, check=False)
    for port in (2377, 2378, 7947):
        assert f"answers on port TCP {port}\n" in shown
    assert "less than 5 s" in shown
    # The ports of the daemon and the relay are not reported as in use.
    assert shown.count(" uses port ") == shown.count(" uses port UDP 4789") == 1


@pytest.mark.nightly
@spoils_fixtures
def test_commands_show_a_missing_kernel_module(cluster: Cluster) -> None:
    host = cluster.host("m1")
    cluster.stop_daemon("m1")
    host.run("mount", "-t", "tmpfs", "none", "/proc/sys/net")  # hides the settings of the module
    host.start_daemon()
    for command in COMMANDS:
        wait_for_text(cluster, command, "run `modprobe br_netfilter`")
