"""Which packets the rules of ufw and firewalld drop, and what the administrator is advised to do.

The folder `rulesets` has the default rules of ufw 0.36 and firewalld 1.3 on a host with a Docker Engine.
"""

from dataclasses import replace
from pathlib import Path

from core.model import NetworkPeer, NetworkSettings, Subnet
from worker.network.firewall_requirements import for_published, of_networks, unmet
from worker.network.rulesets import Ruleset, from_iptables, from_nftables
from worker.network.state import KnownNetwork

UFW, FIREWALLD = ((Path(__file__).parent / "rulesets" / f"{name}.txt").read_text() for name in ("ufw", "firewalld"))
SETTINGS = NetworkSettings("back", 4096, (Subnet("10.7.0.0/16", "10.7.0.1"),), data_path_port=4790)
UFW6 = from_iptables("ip6tables", "-P INPUT DROP\n-P FORWARD DROP\n-A FORWARD -j ufw6-a\n-A ufw6-a -j ufw6-b")


def advice(ruleset: Ruleset, other: str = "192.0.2.2", settings: NetworkSettings = SETTINGS) -> list[str]:
    """Return the advised commands for a node. `other` is the address of another node, or empty."""
    peers = {"here": NetworkPeer("here", (), "node1", "192.0.2.1"), "there": NetworkPeer("there", (), "node2", other)}
    needs = of_networks({"back": KnownNetwork("back", settings, peers)}, "node1")
    return [message.split("`")[-2] for message in unmet(needs, [ruleset])]


def test_ufw_is_reported_until_the_ports_are_open() -> None:
    assert advice(from_iptables("iptables", UFW)) == ["ufw allow 7947/tcp; ufw allow 4790/udp"]
    opened = UFW + "-A ufw-user-input -s 192.0.2.0/24 -p tcp -m multiport --dports 2377:2378,7947 -j ACCEPT\n"
    assert advice(from_iptables("iptables", opened)) == ["ufw allow 4790/udp"]


def test_firewalld_is_reported_until_the_ports_are_open() -> None:
    command = "firewall-cmd --permanent --add-port="
    wanted = f"{command}7947/tcp; {command}4790/udp; firewall-cmd --reload"
    assert advice(from_nftables("inet firewalld", FIREWALLD)) == [wanted]
    opened = FIREWALLD.replace("tcp dport 22 accept", "tcp dport 7947 accept\n\t\tudp dport 4790 accept")
    assert advice(from_nftables("inet firewalld", opened)) == []


def test_only_node_of_a_cluster_needs_no_open_port() -> None:
    assert advice(from_iptables("iptables", UFW), other="") == []


def test_rules_for_ipv6_matter_only_if_networks_or_nodes_use_ipv6() -> None:
    assert advice(UFW6) == []
    assert advice(UFW6, other="2001:db8::2") == ["ufw allow 7947/tcp; ufw allow 4790/udp"]
    settings = replace(SETTINGS, subnets=(*SETTINGS.subnets, Subnet("fd00:1::/64", "fd00:1::1")))
    assert advice(UFW6, settings=settings) == ["ufw route allow in on psw+; ufw route allow out on psw+"]


def test_closed_published_port_is_reported_as_open_to_other_clients() -> None:
    (message,) = unmet(for_published({("tcp", 8080)}), [from_iptables("iptables", UFW)])
    assert "published port 8080/tcp from inside the cluster and over IPv6, while the kernel forwards" in message


def test_advice_says_to_save_only_rules_that_a_reboot_would_lose() -> None:
    firewalls = [from_iptables("iptables", rules) for rules in ("-P INPUT DROP", UFW)]
    plain, with_ufw = unmet(for_published({("tcp", 8080)}), firewalls)
    assert plain.endswith("--dport 8080 -j ACCEPT`, and save the rules for the next boot")
    assert with_ufw.endswith("`ufw allow 8080/tcp`")
