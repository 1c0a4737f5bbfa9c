"""pyswarm reports a firewall exactly if the kernel drops the packets, and the advised command opens the port."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from core.linux.nftables import Nftables
from tests.support.system.namespaces import Hosts, Namespace, run, udp_client, udp_server
from worker.network.firewall_requirements import between_nodes, unmet
from worker.network.firewalls import firewalls

pytestmark = pytest.mark.lab

RELAY, VXLAN = "7947/tcp", "4789/udp"
BOTH = {RELAY, VXLAN}
UNTRACKED = (
    "table inet pyswarm { "
    + " ".join(
        f"chain {hook} {{ type filter hook {hook} priority -300; udp dport 4789 notrack; }};"
        for hook in ("prerouting", "output")
    )
    + " }"
)


def nft(rules: str, hook: str = "input", policy: str = "drop", table: str = "inet office", others: str = "") -> str:
    chain = f"chain main {{ type filter hook {hook} priority 0; policy {policy}; {rules}; }};"
    return f"nft 'table {table} {{ {others} {chain} }}'"


def iptables(*commands: str) -> str:
    return "; ".join(f"iptables {command}" for command in commands)


CASES = [
    (
        nft("iif lo accept; ct state established,related accept; tcp dport 22 accept; icmp type echo-request accept"),
        BOTH,
    ),
    (nft("tcp dport { 22, 7000-8000 } counter accept", table="ip filter"), {VXLAN}),
    (nft("ct state new meta l4proto { tcp, udp } th dport { 4789, 7947 } accept"), {VXLAN}),
    (nft("ip saddr 192.168.55.0/24 accept"), set()),
    (nft("ip6 saddr fd00::/8 accept; udp sport 53 accept; iifname docker0 accept"), BOTH),
    (nft("iifname != lo tcp dport != 22 accept"), {VXLAN}),
    (nft("meta l4proto . th dport { tcp . 7947, udp . 4789 } accept"), set()),
    (nft("tcp dport @open accept", others="set open { type inet_service; elements = { 7947 }; };"), {VXLAN}),
    (nft('log prefix "accept " reject comment "accept nothing"', policy="accept"), BOTH),
    (nft("ip saddr 192.0.2.1 drop; udp dport 4789 drop", policy="accept"), {VXLAN}),
    (nft("counter", table="ip6 office"), set()),
    (
        nft(
            "ct state vmap { established : accept, invalid : drop }; iifname vmap { lo : accept, eth0 : jump wan }",
            others="chain wan { udp dport 4789 accept; };",
        ),
        {RELAY},
    ),
    (nft("goto wan; accept", others="chain wan { tcp dport 7947 return; accept; };"), {RELAY}),
    (nft("ct state established accept; udp dport 4789 accept", hook="output"), {RELAY}),
    (iptables("-P INPUT DROP", "-A INPUT -i lo -j ACCEPT", "-A INPUT -m state --state ESTABLISHED -j ACCEPT"), BOTH),
    (
        iptables("-A INPUT -j LOG", "-A INPUT -p tcp -m comment --comment 'x -j DROP' -j ACCEPT", "-A INPUT -j REJECT"),
        {VXLAN},
    ),
    (iptables("-P INPUT DROP", "-A INPUT ! -i lo -p udp ! --dport 53 -j ACCEPT"), {RELAY}),
    (iptables("-P OUTPUT DROP", "-A OUTPUT -m conntrack --ctstate NEW,ESTABLISHED -j ACCEPT"), {VXLAN}),
]


@pytest.fixture(scope="module")
def hosts() -> Iterator[tuple[Namespace, Namespace]]:
    with ExitStack() as stack:
        found = Hosts(stack)
        yield found.host(1), found.host(2)


def reported(host: Namespace) -> list[str]:
    with closing(host.call(Nftables)) as nftables:
        return list(unmet(between_nodes([4789]), host.call(firewalls, nftables)))


def dropped(client: Namespace, server: Namespace, address: str, timeout: float) -> set[str]:
    """Return the ports of `server` that `client` does not reach within `timeout` seconds."""
    found = set()
    with server.call(socket.create_server, ("", 7947)), server.call(udp_server, 4789) as datagrams:
        try:
            client.call(socket.create_connection, (address, 7947), timeout).close()
        except OSError:
            found.add(RELAY)
        datagrams.settimeout(timeout)
        with client.call(udp_client, address, 4789) as sender:
            try:
                sender.send(b"x")
                datagrams.recv(1)
            except OSError:
                found.add(VXLAN)
    return found


@pytest.mark.parametrize(("firewall", "closed"), CASES, ids=range(len(CASES)))
def test_closed_ports_are_reported_with_a_command_that_opens_them(
    hosts: tuple[Namespace, Namespace], firewall: str, closed: set[str]
) -> None:
    own, other = hosts
    path = (own, other, "192.168.55.2") if "output" in firewall.lower() else (other, own, "192.168.55.1")
    own.call(run, "sh", "-ec", f"nft flush ruleset; nft '{UNTRACKED}'; {firewall}")
    messages = reported(own)
    assert {port for port in BOTH if port in "".join(messages)} == closed
    assert dropped(*path, timeout=0.1) >= closed
    for message in messages:
        own.call(run, "sh", "-ec", message.split("`")[-2])
    assert reported(own) == []
    assert dropped(*path, timeout=10) == set()
