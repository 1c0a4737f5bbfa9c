"""The administrator's rules in DOCKER-USER come before pyswarm's. The host is simulated by network namespaces."""

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ingress.kernel.ports import remove_from_kernel
from tests.e2e.networks.firewall_host import (
    BACK,
    CLIENT,
    FORWARDED,
    FRONT,
    INGRESS,
    NETWORKS,
    NODE6,
    RELAYED,
    SOON,
    FirewallHost,
    connects,
    engine_20,
    engine_28,
    engine_nftables,
)
from tests.support.fixtures import spoils_fixtures
from tests.support.system.namespaces import run
from tests.support.waiting import wait_for
from worker.network import engine_firewall
from worker.network.plan import bridge_name

pytestmark = pytest.mark.lab

RESET = f"-s {CLIENT} -p tcp -j REJECT --reject-with tcp-reset"
"""A refused connection fails at once, and a dropped one only after a timeout."""
MANUAL = Path(__file__).parents[3] / "docs/reference/hosts.md"
Engine = Callable[..., str]


@pytest.fixture(scope="module")
def started() -> Iterator[FirewallHost]:
    with ExitStack() as stack:
        yield FirewallHost(stack)


@pytest.fixture
def node(started: FirewallHost) -> Iterator[FirewallHost]:
    yield started
    for program in ("iptables-nft", "iptables-legacy", "ip6tables-nft", "ip6tables-legacy"):
        started.restore(program, "*filter\n:FORWARD ACCEPT\nCOMMIT\n*nat\nCOMMIT\n")


def load(node: FirewallHost, program: str, rules: str) -> None:
    """Replace all rules, as a firewall's reload does. Wait until pyswarm has added its own."""
    node.restore(program, rules)
    wait_for("pyswarm's chain", lambda: "-j PYSWARM-FORWARD" in node.sh(f"{program} -S FORWARD"), SOON)


@pytest.mark.parametrize("program", ["iptables-nft", "iptables-legacy"])
@pytest.mark.parametrize("engine", [engine_20, engine_28])
def test_rules_of_the_administrator_decide_after_a_reload(node: FirewallHost, program: str, engine: Engine) -> None:
    load(node, program, engine(RESET))
    assert not node.is_open(FORWARDED)
    wait_for("the relay's port is closed", lambda: not node.is_open(RELAYED), SOON)
    assert "psw" not in node.sh(f"{program} -S DOCKER-USER")

    node.sh(f"{program} -I DOCKER-USER -s {CLIENT} -j RETURN")  # the usual form of an allowlist
    assert node.is_open(FORWARDED)
    assert node.is_open(RELAYED)


@pytest.mark.parametrize("program", ["iptables-nft", "iptables-legacy"])
@pytest.mark.parametrize("policy", ["ACCEPT", "DROP"])
@pytest.mark.parametrize("chain", ["DOCKER-USER", "FORWARD"])
def test_rules_decide_after_a_reload_without_the_engines_chains(
    node: FirewallHost, program: str, policy: str, chain: str
) -> None:
    load(node, program, engine_20())
    declared = ":DOCKER-USER -\n" if chain == "DOCKER-USER" else ""
    load(node, program, f"*filter\n:FORWARD {policy}\n{declared}-A {chain} {RESET}\nCOMMIT\n")
    assert not node.is_open(FORWARDED)
    assert node.tasks[BACK].call(connects, "10.2.0.2", 80)
    node.sh(f"{program} -D {chain} {RESET}")
    assert node.is_open(FORWARDED)


def test_appended_rule_applies_at_once_and_a_flush_closes_no_port(node: FirewallHost) -> None:
    load(node, "iptables-nft", engine_28())
    resume = node.pause()
    try:
        node.sh(f"iptables-nft -A DOCKER-USER {RESET}")
        assert not node.is_open(FORWARDED)
        node.sh("iptables-nft -F DOCKER-USER")
        assert node.is_open(FORWARDED)
    finally:
        resume()


@pytest.mark.parametrize("program", ["ip6tables-nft", "ip6tables-legacy"])
def test_rule_for_ipv6_closes_one_port_of_the_relay(node: FirewallHost, program: str) -> None:
    assert node.is_open(RELAYED, NODE6)
    node.sh(f"{program} -N DOCKER-USER; {program} -A DOCKER-USER -p tcp -j REJECT --reject-with tcp-reset")
    wait_for("the port is closed", lambda: not node.is_open(RELAYED, NODE6), SOON)
    assert node.host.call(connects, "::1", RELAYED)
    assert node.is_open(RELAYED)
    node.sh(f"{program} -F DOCKER-USER")
    wait_for("the chain is removed", lambda: "PYSWARM" not in node.sh(f"{program} -S"), SOON)


def test_rules_of_version_0_2_0_are_removed(node: FirewallHost) -> None:
    bridge = bridge_name(INGRESS)
    old = ("-i psw+ -o psw+", f"-o {bridge}", f"-i {bridge} -m conntrack --ctdir REPLY")
    load(node, "iptables-nft", engine_20(*(f"{rule} -j ACCEPT" for rule in old), "-o psw+ -p udp -j ACCEPT", RESET))
    assert not node.is_open(FORWARDED)
    assert [line for line in node.sh("iptables-nft -S DOCKER-USER").splitlines() if "psw" in line] == [
        "-A DOCKER-USER -o psw+ -p udp -j ACCEPT"
    ]


def test_port_opens_again_after_the_engine_has_moved_its_rules(node: FirewallHost) -> None:
    load(node, "iptables-nft", engine_28())
    node.sh(
        "for c in DOCKER-FORWARD DOCKER-USER; do iptables-nft -D FORWARD -j $c; iptables-nft -I FORWARD -j $c; done"
    )
    wait_for("the port is open", lambda: node.is_open(FORWARDED), SOON)
    assert node.sh("iptables-nft -S FORWARD").split()[6::4] == ["DOCKER-USER", "PYSWARM-FORWARD", "DOCKER-FORWARD"]


def test_rule_that_names_the_published_port_gets_a_warning(node: FirewallHost) -> None:
    load(node, "iptables-nft", engine_28(f"-i eth0 -p tcp --dport {FORWARDED} -j DROP"))
    (warning,) = wait_for("a warning", lambda: node.ports.warnings, SOON)
    assert node.is_open(FORWARDED)
    node.sh(f"iptables-nft -R DOCKER-USER 1 -i eth0 -p tcp {warning.split('`')[-2]} -j DROP")
    assert not node.is_open(FORWARDED)
    wait_for("no warning", lambda: not node.ports.warnings, SOON)


def test_engine_still_isolates_networks_while_pyswarm_has_no_table(node: FirewallHost) -> None:
    load(node, "iptables-legacy", engine_20())
    resume = node.pause()
    try:
        node.sh("nft flush ruleset")
        assert not node.tasks[FRONT].call(connects, "10.2.0.10", 80)
    finally:
        resume()
    wait_for("the virtual IP", lambda: node.tasks[BACK].call(connects, "10.2.0.2", 80), SOON)


def test_engine_with_nftables_lets_only_clients_of_published_ports_in(node: FirewallHost) -> None:
    node.client.ip("route replace 10.255.0.0/16 via 192.168.55.1")
    for _ in range(2):  # the engine replaces its table when it starts
        node.host.call(run, "nft", engine_nftables())
        wait_for("the port is open", lambda: node.is_open(FORWARDED), SOON)
    node.settle()
    assert node.sh("nft list table ip docker-bridges").count("pyswarm") == 1
    assert not node.is_open(80, "10.255.0.10")
    node.sh("nft delete table ip docker-bridges")


@pytest.mark.parametrize("damage", ["iptables-nft -F", "iptables-nft -t nat -F"])
def test_loss_of_the_engines_rules_is_reported(node: FirewallHost, damage: str, monkeypatch) -> None:
    def is_reported() -> bool:
        return any(
            "systemctl restart docker" in item.message for item in node.host.call(node.kernel.problems, NETWORKS)
        )

    monkeypatch.setattr(engine_firewall, "GRACE", 0)
    load(node, "iptables-nft", engine_20())
    wait_for("no problem", lambda: not is_reported(), SOON)
    node.sh(damage)
    wait_for("the problem", is_reported, SOON)


def test_table_in_the_manual_closes_a_port_for_the_kernel_and_the_relay(node: FirewallHost) -> None:
    (table,) = re.findall(r"table inet office \{\n.*?\n    \}", MANUAL.read_text(), re.DOTALL)
    node.host.call(run, "nft", table.replace("8080", f"{{ {FORWARDED}, {RELAYED} }}"))
    assert [node.is_open(port) for port in (FORWARDED, RELAYED)] == [False, False]
    node.sh("nft delete table inet office")
    assert [node.is_open(port) for port in (FORWARDED, RELAYED)] == [True, True]


@spoils_fixtures
def test_nothing_is_left_in_iptables_after_removal(node: FirewallHost) -> None:
    load(node, "iptables-nft", engine_20(RESET))
    node.settle()
    assert {"PYSWARM-FORWARD", "PYSWARM-INPUT"} <= set(node.sh("iptables-nft -S").split())
    resume = node.pause()
    try:
        node.host.call(remove_from_kernel)
        node.host.call(node.kernel.remove)
        assert "PYSWARM" not in node.sh("iptables-nft -S")
    finally:
        resume()
