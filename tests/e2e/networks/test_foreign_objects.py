"""Other programs have pyswarm's names and numbers. pyswarm chooses others or names the owner, and changes nothing."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import NetworkPeer, NetworkSettings, Subnet
from ingress.kernel.links import is_prepared
from ingress.kernel.ports import KernelPorts, remove_from_kernel
from pyswarm.daemon.node.shared_host import conflicts
from tests.support.system.namespaces import Hosts, Namespace, run
from worker.executor.native.network.host import HostNetwork
from worker.network.kernel import Kernel
from worker.network.links import Links, remove_bridges
from worker.network.plan import EMPTY, bridge_name, ingress_network
from worker.network.state import KnownNetwork

pytestmark = [pytest.mark.lab, pytest.mark.release]

ID = "ingress000000000"
NODES = {f"node{n}": NetworkPeer(f"node{n}", (), f"node{n}", f"192.168.55.{n}") for n in (1, 2)}
SETTINGS = NetworkSettings("ingress", 4096, (Subnet("10.255.0.0/16", "10.255.0.1"),), ingress=True)
NETWORKS = {ID: KnownNetwork(ID, SETTINGS, NODES)}
STATE = (
    "ip -oneline -details link | sed 's/gc_timer *[0-9.]*//'; ip -4 route show table all; ip rule; "
    "nft --stateless list ruleset"
)
CALICO = "ip link add vxlan.calico up type vxlan id 4096 dstport 4789"
CASES = {
    # The command of the other program, and a part of the message that names it. Without one, all must work.
    "VXLAN id": (CALICO, "the device vxlan.calico of another program"),
    "VXLAN id on another port": ("ip link add other up type vxlan id 4096 dstport 8472", ""),
    "VXLAN id 1": ("ip link add flannel.1 up type vxlan id 1 dstport 4789", ""),
    "VXLAN port": ("ip link add switch up type vxlan external dstport 4789", "the device switch uses the UDP port"),
    "name of a bridge": (
        "ip link add pswitch type bridge; ip link add guest master pswitch type veth",
        "the interface pswitch belongs to another program",
    ),
    "name of a device": ("ip link add pvxlan type vxlan id 7 dstport 4789", "the interface pvxlan belongs"),
    "name of the default bridge": ("ip link add psw0 type veth", "the interface psw0 belongs"),
    "routing table": ("ip route add default via 192.168.55.9 table 7077", ""),
    "empty routing table with a rule": ("ip rule add priority 50 from 192.0.2.1 lookup 7077", ""),
    "rule's priority": ("ip rule add priority 7077 from 192.0.2.1 lookup 9", ""),
    "rule's priority with a mark": ("ip rule add priority 7077 fwmark 0x9 lookup 9", ""),
    "mark": ("ip rule add priority 9 fwmark 0x10000000/0x10000000 lookup 9", "routing rule with the priority 9"),
    "other marks": ("ip rule add priority 5210 fwmark 0x80000/0xff0000 lookup main", ""),
    "overlay addresses": ("ip route add 250.0.0.0/8 dev eth0", "the route to 250.0.0.0/8 of eth0"),
    "nftables table": ("nft 'table inet pyswarm { chain open { tcp dport 2377 accept; }; }'", "the chain `open`"),
}


@pytest.fixture
def host() -> Iterator[Namespace]:
    with ExitStack() as stack:
        yield Hosts(stack).host(1)


def state() -> set[str]:
    """Return the links, routes and rules. The kernel changes a link's state and flags by itself."""
    return set(re.sub(r"<.*?>|state \w+", "", run("sh", "-c", STATE)).splitlines())


def run_node() -> tuple[list[str], set[str]]:
    """Set up the ingress network, and remove it. Return the problems, and the state while it existed."""
    problems = list(conflicts())
    try:
        kernel = Kernel("node1")
    except FailedPrecondition as error:
        return [*problems, error.message], state()
    with closing(kernel):
        run("ip", "link", "add", bridge_name(ID), "up", "type", "bridge")
        if errors := kernel.apply(NETWORKS):
            problems += errors.values()
        else:
            network = ingress_network(NETWORKS)
            KernelPorts("node1").change({}, network)
            assert is_prepared(network, "node1")
        meanwhile = state()
        remove_from_kernel()
        kernel.remove()
        remove_bridges(())
    return problems, meanwhile


@pytest.mark.parametrize(("command", "named"), CASES.values(), ids=CASES)
def test_foreign_object_is_avoided_or_named_and_stays_as_it_is(host: Namespace, command: str, named: str) -> None:
    host.call(run, "sh", "-c", command)
    before = host.call(state)
    problems, meanwhile = host.call(run_node)
    assert [named in problem for problem in problems] == ([True] if named else []), problems
    assert before - meanwhile == set()
    assert host.call(state) == before


def test_table_of_the_responses_has_no_route_of_another_program(host: Namespace) -> None:
    host.ip("route add 192.0.2.0/24 via 192.168.55.9 table 7077")
    _, meanwhile = host.call(run_node)
    assert "7077:\tfrom all fwmark 0x70730000/0xffff0000 lookup 7078" in meanwhile


@pytest.mark.parametrize("options", [{}, {"encrypted": ""}], ids=["plain", "encrypted"])
def test_packets_of_a_foreign_device_with_the_same_id_are_not_dropped(host: Namespace, options: dict[str, str]) -> None:
    host.call(run, "sh", "-c", f"{CALICO}; ip link add {bridge_name(ID)} up type bridge")
    with closing(host.call(Kernel, "node1")) as kernel:
        host.call(kernel.apply, {ID: KnownNetwork(ID, replace(SETTINGS, options=frozendict(options)), NODES)})
    assert "drop" not in host.call(run, "nft", "list", "chain", "inet", "pyswarm", "from_nodes")


def test_foreign_route_to_the_overlay_addresses_stays(host: Namespace) -> None:
    host.ip("route add 250.0.0.0/8 dev eth0")
    host.ip(f"link add {bridge_name(ID)} up type bridge")
    wanted = EMPTY._replace(
        virtual_ips=frozenset({("lo", "250.0.0.1")}), overlay_routes=frozenset({(bridge_name(ID), "250.0.0.1")})
    )
    for plan in (wanted, EMPTY):
        assert host.call(Links().apply, plan) == {}
        assert "dev eth0" in host.call(run, "ip", "route", "get", "250.0.0.9")


def test_program_on_the_vxlan_port_is_named(host: Namespace) -> None:
    program = "import socket, sys; s = socket.socket(type=2); s.bind(('', 4789)); print(flush=True); sys.stdin.read()"
    command = ("ip", "netns", "exec", host.name, sys.executable, "-c", program)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        (problem,), _ = host.call(run_node)
    assert f"(process {holder.pid}) uses the UDP port 4789" in problem


def test_node_without_an_engine_leaves_a_foreign_default_bridge_alone(host: Namespace) -> None:
    host.ip("link add psw0 type veth")
    with pytest.raises(FailedPrecondition, match="the interface psw0 belongs to another program"):
        host.call(HostNetwork().prepare)
