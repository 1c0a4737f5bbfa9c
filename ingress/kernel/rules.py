"""The packet filter's rules for published ports.

A client can connect to any node. This node is the connection's entry node, and forwards the connection to a task. The
task's node stores the entry node in the connection's mark, because the responses have to return through the entry node.

Connections from nodes and containers of the cluster go to the relay process instead. If such a client is on the task's
node, the kernel would send the responses directly to the client, not through the entry node.
"""

import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, ip_address
from typing import Literal, NamedTuple

from core.host_addresses import ANY_IPV4, ANY_IPV6, is_loopback, is_wildcard
from core.linux.filter_tables import Table
from core.model import Binding, IngressNetwork, Protocol
from core.model.network import DEVICE_PREFIX, node_mac_address
from ingress.plan import Target, Targets

TABLES = ("inet pyswarm_ports", "bridge pyswarm_ports")
FAST_PATH = "netdev pyswarm_ports"

ANSWERS, ANSWERS_MASK = 0x70730000, 0xFFFF0000
"""The upper half of the mark of packets that return to the client through another node. The lower half is the
node's number."""

_SETS = {
    "services": "map { type inet_proto . inet_service : verdict; }",
    "addressed_services": "map { type ipv4_addr . inet_proto . inet_service : verdict; }",
    "nodes": "set { type ipv4_addr; }",
    "starting": "set { type ipv4_addr; }",
    "node_marks": "map { type ether_addr : mark; }",
    "answer_marks": "map { type mark : mark; }",
    "node_zones": "map { typeof ether saddr : ct zone; }",
}
_HOOKS = {
    # Chains with a lower priority run first. The Docker Engine's NAT rules have -100.
    "entry": "type nat hook prerouting priority -110;",
    "separating": "type filter hook prerouting priority -300;",
    "returning": "type filter hook prerouting priority -150;",
    "leaving": "type nat hook postrouting priority 80;",
    "refusing": "type filter hook prerouting priority -290;",
    "departing": "type filter hook output priority -10;",
    "arriving": "type filter hook input priority -10;",
}
_BRIDGE_SETS = {"node_addresses": "map { type mark : ether_addr; }"}
_BRIDGE_HOOKS = {
    "sending": "type filter hook output priority 0;",
    "receiving": "type filter hook prerouting priority -300;",
}

_MASQUERADED = "169.254.77.2"
"""The source of a masqueraded client's datagrams between the nodes. The host's masquerading, for example of the Docker
Engine's containers, gives them the address of the network's bridge. Every node has this address, so the task's node
would keep the responses."""

_CONTAINERS = 'iifname "psw*"'
_DEVICES = f'"{DEVICE_PREFIX}*"'
"""While the ingress network is being encrypted, it has two VXLAN devices."""
_WILDCARDS = {"": "", ANY_IPV4: "meta nfproto ipv4 ", ANY_IPV6: "meta nfproto ipv6 "}
_ANSWERED = 0x80000000
"""The bit of a TCP or SCTP connection's mark that changes with the task's first response."""


class Bridge(NamedTuple):
    """The bridge of the ingress network."""

    number: int
    addresses: Sequence[str]


def tables(
    targets: Targets, network: IngressNetwork, bridge: Bridge, node_id: str, starting: Collection[str], address: str
) -> tuple[Table, Table]:
    """Return the tables that forward connections to `targets`.

    `starting` contains the addresses of new tasks, which may still refuse connections. `address` limits the ports
    without a host address to one address of this node.
    """
    macs = [node_mac_address(node) for node in network.nodes if node != node_id]
    marks = {mac: _mark_of_node(mac) for mac in macs}
    responses = _marks_of_responses(network, node_id)
    served = {port: tasks for port, tasks in targets.items() if tasks and _is_forwarded(port)}
    clients = [item for item in network.nodes.values() if isinstance(ip_address(item), IPv4Address)]
    # Only UDP ports, because the relay refuses connections to TCP ports without tasks.
    refused = [port for port, tasks in targets.items() if port.protocol is Protocol.UDP and not tasks]
    datagrams = forwarded_udp_ports(targets)
    replacing, restoring = _for_masqueraded_clients(bridge.addresses if datagrams else ())
    filtering = Table(
        name=TABLES[0],
        sets=_SETS,
        hooks=_HOOKS,
        chains={
            **_fixed_chains(network.bridge, bridge.number, address),
            **dict(_temporary_chains(refused, datagrams, starting)),
            **{_chain(port): _forward_to(port.protocol, tasks) for port, tasks in served.items()},
        },
        elements={
            "services": dict(_verdict(port) for port in served if is_wildcard(port.host_ip)),
            "addressed_services": dict(_verdict(port) for port in served if not is_wildcard(port.host_ip)),
            "nodes": dict.fromkeys(clients, ""),
            "starting": dict.fromkeys(starting, ""),
            "node_marks": marks,
            "answer_marks": {marks[mac]: response for mac, response in responses.items()},
            "node_zones": {mac: _zone_of_node(mac) for mac in macs},
        },
    )
    bridging = Table(
        name=TABLES[1],
        sets=_BRIDGE_SETS,
        hooks=_BRIDGE_HOOKS,
        chains={
            **({"receiving": restoring} if restoring else {}),
            "sending": (
                *replacing,
                "meta mark 0 accept",
                f"oifname {_DEVICES} ether daddr set meta mark map @node_addresses meta mark set 0 accept",
                # Drop responses to an unknown entry node. Otherwise, another node would get them, and the client
                # would reset the connection.
                f"oifname {_DEVICES} meta mark & {ANSWERS_MASK:#x} == {ANSWERS:#x} drop",
            ),
        },
        elements={"node_addresses": {mark: mac for mac, mark in responses.items()}},
    )
    return filtering, bridging


def forwarded_udp_ports(targets: Targets) -> frozenset[Binding]:
    return frozenset(
        port for port, tasks in targets.items() if tasks and port.protocol is Protocol.UDP and _is_forwarded(port)
    )


def _for_masqueraded_clients(addresses: Sequence[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the rules that replace the bridge's address with _MASQUERADED, and the rules that restore it.

    TCP needs no such rules, because its responses take the fast path, which skips the host's routing.
    """
    if not addresses:
        return (), ()
    return (
        (f"ip saddr {addresses[0]} ip protocol udp oifname {_DEVICES} ip saddr set {_MASQUERADED}",),
        (f"ip daddr {_MASQUERADED} iifname {_DEVICES} ip daddr set {addresses[0]}",),
    )


def _is_forwarded(port: Binding) -> bool:
    """Return whether the kernel forwards connections to the port's host address. It forwards only IPv4.

    A rule for a loopback address would open the port to other hosts: the kernel drops their packets to such an
    address only after the translation.
    """
    return ":" not in port.host_ip and not is_loopback(port.host_ip)


def fast_path_table(network: IngressNetwork, node_id: str, device: int, bridges: Mapping[str, int]) -> Table:
    """Return a table that sends the tasks' responses to their entry nodes without the host's routing.

    `device` is the interface index of the network's VXLAN device. `bridges` maps the names of all bridges with
    containers to their interface indexes. The numbers change if another program replaces an interface.
    """
    # Only TCP: the kernel has joined fragmented UDP packets, and this rule skips the routing that splits them.
    send = (
        f"meta mark != 0 ip protocol tcp ether daddr set meta mark map @node_addresses meta mark set 0 fwd to {device}"
    )
    chains = {f"from_{number}": name for name, number in bridges.items()}
    return Table(
        name=FAST_PATH,
        sets=_BRIDGE_SETS,
        hooks={chain: f'type filter hook ingress device "{name}" priority 0;' for chain, name in chains.items()},
        chains=dict.fromkeys(chains, (send,)),
        elements={"node_addresses": {mark: mac for mac, mark in _marks_of_responses(network, node_id).items()}},
    )


def marks_of_task(address: str) -> tuple[int, int]:
    """Return the marks of connections to the task: before the task's first response, and after it."""
    number = int(IPv4Address(address))
    first, second = (item.to_bytes(4, "big") for item in (number, number ^ _ANSWERED))
    return int.from_bytes(first, sys.byteorder), int.from_bytes(second, sys.byteorder)


def _marks_of_responses(network: IngressNetwork, node_id: str) -> Mapping[str, str]:
    """Map the MAC addresses of the other nodes to the marks of the packets that return through them.

    When nodes join or leave, the others almost always keep their marks.
    """
    numbers: dict[int, str] = {}
    for mac in sorted(node_mac_address(node) for node in network.nodes if node != node_id):
        number = _last_digits(mac)
        while number in numbers:
            number = (number + 1) & ~ANSWERS_MASK
        numbers[number] = mac
    return {mac: f"{ANSWERS | number:#x}" for number, mac in numbers.items()}


def _mark_of_node(mac: str) -> str:
    return "0x" + mac.replace(":", "")[4:]


def _zone_of_node(mac: str) -> str:
    return str(_last_digits(mac) or 1)


def _last_digits(mac: str) -> int:
    return int(mac.replace(":", "")[-4:], 16)


@lru_cache(maxsize=10_000)
def _chain(port: Binding) -> str:
    name = f"{port.protocol.name.lower()}_{port.port}"
    return name if is_wildcard(port.host_ip) else f"{name}_{port.host_ip}"


@lru_cache(maxsize=10_000)
def _verdict(port: Binding) -> tuple[str, str]:
    """Return the port's element of the map `services` or `addressed_services`."""
    key = f"{port.protocol.name.lower()} . {port.port}"
    return key if is_wildcard(port.host_ip) else f"{port.host_ip} . {key}", f"goto {_chain(port)}"


def _udp_matches(ports: Collection[Binding], side: Literal["s", "d"]) -> Iterator[str]:
    """Yield conditions for the datagrams with the ports as source or as destination, one for each host address."""
    numbers: dict[str, list[str]] = {}
    for port in sorted(ports):
        numbers.setdefault(port.host_ip, []).append(str(port.port))
    for address, found in numbers.items():
        version = "ip6" if ":" in address else "ip"
        where = _WILDCARDS.get(address, f"{version} {side}addr {address} ")
        yield f"{where}udp {side}port {{ {', '.join(found)} }}"


def _temporary_chains(
    refused: Collection[Binding], datagrams: Collection[Binding], starting: Collection[str]
) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield the chains that exist only while they have an effect, because every packet passes them."""
    if refused:
        yield "arriving", tuple(f"ct state new {match} reject" for match in _udp_matches(refused, "d"))
    if datagrams:
        # When the kernel takes over a UDP flow from the relay, a late response of the relay would create the flow
        # again, in the opposite direction and without the translation.
        outside = 'ct state new ip daddr != @nodes oifname != "lo" oifname != "psw*"'
        yield "departing", tuple(f"{match} {outside} drop" for match in _udp_matches(datagrams, "s"))
    if starting:
        # Drop refusals from new tasks, so that the client's kernel tries again.
        refusal = "tcp flags & (rst | ack) == rst | ack tcp sequence 0 ip saddr @starting"
        yield "refusing", (f"{refusal} {_CONTAINERS} fib daddr type != local drop",)


def _fixed_chains(bridge: str, number: int, address: str) -> Mapping[str, tuple[str, ...]]:
    """Return the chains that are the same for all published ports.

    Every packet of every container passes `separating` and `returning`, so their rules begin with cheap conditions.
    `number` is the interface index of the bridge, which is cheaper to compare than its name. The kernel calls
    chains of the type `nat` only for the first packet of a connection.
    """
    published = f"ip daddr {address} " if address else ""
    return {
        "entry": (
            # On the task's node, the connection's mark is the entry node.
            f'iifname "{bridge}" ct mark set ether saddr map @node_marks',
            f"{_CONTAINERS} return",
            "ip saddr @nodes return",
            f"{published}fib daddr type local meta l4proto . th dport vmap @services",
            "fib daddr type local ip daddr . meta l4proto . th dport vmap @addressed_services",
        ),
        # Two entry nodes can forward connections with the same client, source port and task. Zones keep
        # these connections apart.
        "separating": (f"iif {number} ct original zone set ether saddr map @node_zones",),
        "returning": ("ct direction reply jump answers",),
        "answers": (
            # Until the connection is assured, answers set its mark to the task's address with the bit _ANSWERED
            # inverted.
            "ct status & (dnat | assured) == dnat meta l4proto { tcp, sctp } "
            f"{_CONTAINERS} ct mark set @nh,96,32 ^ {_ANSWERED:#x}",
            f"ct mark != 0 ct status & dnat == 0 {_CONTAINERS} meta mark set ct mark map @answer_marks",
        ),
        # On the entry node, the connection's mark is the task's address. With it, the task's connections can be found
        # after the task is removed.
        "leaving": (f'ct status dnat oifname "{bridge}" ct mark set @nh,128,32',),
    }


@lru_cache(maxsize=10_000)
def _forward_to(protocol: Protocol, tasks: tuple[Target, ...]) -> tuple[str, ...]:
    match = f"meta l4proto {protocol.name.lower()} dnat ip to"
    rules = []
    if len(tasks) > 1:
        choices = ", ".join(f"{number} : {address} . {port}" for number, (address, port) in enumerate(tasks))
        rules.append(f"{match} numgen random mod {len(tasks)} map {{ {choices} }}")
    # While the kernel replaces the map above, an entry can be missing. Then this rule applies.
    return (*rules, f"{match} {tasks[0][0]}:{tasks[0][1]}")
