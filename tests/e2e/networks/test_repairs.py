"""A node restores its rules, routes and links when other programs change them. The host is a network namespace."""

import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

import pytest

from core.model import NetworkService
from pyswarm.daemon.node.repairs import PAUSE
from tests.e2e.networks.firewall_host import (
    BACK,
    FORWARDED,
    FRONT,
    INGRESS,
    NETWORKS,
    SOON,
    FirewallHost,
    connects,
    engine_20,
)
from tests.support.system.namespaces import ask_again, run, tcp_client, udp_client
from tests.support.waiting import wait_for
from worker.network.plan import bridge_name, device_name

pytestmark = pytest.mark.lab

BRIDGE, DEVICE = bridge_name(FRONT), device_name(FRONT)
FIREWALL = "table inet office { chain input { type filter hook input priority 0; ct state new drop; }; }"
"""Keeps connection tracking on, as most firewalls do."""
STATE = f"""
    nft list tables | sort | while read table; do nft --stateless list $table; done | grep -v 'fwd to' | sort
    iptables-nft -S; ip rule; ip -4 route show table all | sed 's/ linkdown//' | sort
    ip neigh show nud permanent | sort
    ip -oneline link show up | grep -o 'p[sv][wx][a-z0-9]*' | sort; bridge fdb show | grep dst | sort
    cat /proc/sys/net/ipv4/conf/{BRIDGE}/rp_filter /proc/sys/net/ipv4/ip_forward
"""


@pytest.fixture(scope="module")
def node() -> Iterator[FirewallHost]:
    with ExitStack() as stack:
        found = FirewallHost(stack)
        found.restore("iptables-nft", engine_20())
        found.settle()
        yield found


@pytest.mark.parametrize(
    ("damage", "part"),
    [
        ("nft delete table inet pyswarm", "nftables"),
        ("nft flush table inet pyswarm_ports", "nftables"),
        ("nft flush table inet pyswarm_attempts", "nftables"),
        ("nft flush set inet pyswarm same_bridge", "nftables"),
        ("nft insert rule inet pyswarm forward accept", "nftables"),
        ("iptables-nft -F PYSWARM-FORWARD", "iptables"),
        ("ip rule delete priority 7077", "routes"),
        ("ip route flush table 7077", "routes"),
        ("ip route flush table local proto 140", "links"),
        (f"ip route flush dev {BRIDGE}", "links"),
        (f"ip address flush dev {BRIDGE} scope global", "links"),
        (f"ip link set {bridge_name(INGRESS)} down", "links"),
        (f"ip link set {DEVICE} down; ip link set {DEVICE} up", "links"),
        (f"ip link set {DEVICE} nomaster", "links"),
        (f"ip link delete {device_name(INGRESS)}", "links"),
        (f"sysctl -w net.ipv4.conf.{BRIDGE}.rp_filter=1", "links"),
        ("sysctl -w net.ipv4.ip_forward=0", "forwarding"),
    ],
)
def test_damage_is_repaired_and_counted(node: FirewallHost, damage: str, part: str) -> None:
    wanted, before = node.sh(STATE), node.repairs.counts[part]
    node.sh(damage)
    wait_for("the repair", lambda: node.repairs.counts[part] > before, SOON)
    wait_for("the earlier state", lambda: node.sh(STATE) == wanted, SOON)
    assert node.is_open(FORWARDED)
    assert node.caller.call(connects, "10.1.0.2", 80)


def test_own_changes_and_those_of_other_tables_are_no_repairs_and_end_the_work(node: FirewallHost) -> None:
    node.settle()
    before = dict(node.repairs.counts)
    services = {str(number): NetworkService(str(number), (), (f"10.1.1.{number}",)) for number in range(200)}
    for networks in ({**NETWORKS, FRONT: replace(NETWORKS[FRONT], services=services)}, NETWORKS):
        assert node.host.call(node.kernel.apply, networks) == {}
    node.sh("nft add table inet office; iptables-nft -I DOCKER-ISOLATION-STAGE-2 -o br-new -j DROP")
    node.settle()
    assert node.repairs.counts == before | {"routes": before["routes"] + 1}

    def is_idle() -> bool:
        rounds = node.rounds
        time.sleep(4 * PAUSE)
        return node.rounds == rounds

    wait_for("no further round of repairs", is_idle, SOON)


def test_virtual_ip_works_although_other_bridges_are_not_filtered(node: FirewallHost) -> None:
    assert node.sh("sysctl -n net.bridge.bridge-nf-call-iptables") == "0\n"
    assert node.caller.call(connects, "10.1.0.2", 80)


def test_loading_the_module_does_not_filter_all_bridges(node: FirewallHost, tmp_path: Path) -> None:
    modprobe = tmp_path / "modprobe"  # does what the kernel does when it loads br_netfilter
    modprobe.write_text(
        "#!/bin/sh\nmkdir /proc/sys/net/bridge\n"
        "for name in ip ip6 arp; do echo 1 > /proc/sys/net/bridge/bridge-nf-call-${name}tables; done\n"
    )
    modprobe.chmod(0o755)
    script = f'mount -t tmpfs none /proc/sys/net; PATH={tmp_path}:$PATH "$@"; cat /proc/sys/net/bridge/*'
    prepare = (sys.executable, "-c", "from worker.network.probe import prepare; print(prepare(), end='')")
    assert run("ip", "netns", "exec", node.client.name, "sh", "-ec", script, "sh", *prepare) == "000"


def test_connections_that_began_after_a_flush_follow_the_restored_rules(node: FirewallHost) -> None:
    task = node.tasks[FRONT]
    with ExitStack() as stack:
        allowed = stack.enter_context(node.client.call(tcp_client, "192.168.55.1", FORWARDED))
        assert allowed.recv(100)
        before, resume = node.repairs.counts["nftables"], node.pause()
        stack.callback(node.sh, "nft delete table inet office")
        try:
            node.host.call(run, "nft", f"flush ruleset; {FIREWALL}")
            forbidden = stack.enter_context(closing(task.call(udp_client, "10.2.0.10", 80)))
            assert ask_again(forbidden).startswith(BACK)
        finally:
            resume()
        wait_for("the repair", lambda: node.repairs.counts["nftables"] > before, SOON)
        forbidden.settimeout(0.5)
        with pytest.raises(TimeoutError):
            ask_again(forbidden)
        allowed.sendall(b"still here")
        assert allowed.recv(100) == b"still here"
    assert any("without `flush ruleset`" in warning for warning in node.repairs.warnings)
