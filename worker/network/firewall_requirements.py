"""The packets that a node's firewall must accept, and the commands that make a firewall accept them."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from core.model import tunnels
from core.ports import DATA_PATH_PORT, DNS_PORT, RELAY_PORT
from worker.network.plan import BRIDGE_PREFIX
from worker.network.rulesets import FORWARD, INPUT, OUTPUT, Packet, Ruleset, dropping_chain
from worker.network.state import Networks

_IPTABLES = ("iptables", "ip6tables")


class Requirement(NamedTuple):
    packets: Sequence[Packet]
    text: str
    """Continues "the firewall drops". `{ports}` stands for the ports of the dropped packets."""


FORWARDING = Requirement(
    (
        Packet(FORWARD, from_container=True, to_container=True),
        Packet(FORWARD, states=("new", "dnat"), to_container=True),
    ),
    "forwarded packets, which networks and published ports need",
)
_IPV6_FORWARDING = Requirement(
    tuple(packet._replace(version=6) for packet in FORWARDING.packets),
    "forwarded IPv6 packets, which networks with IPv6 need",
)
FORWARDED_QUERIES = Requirement(
    (Packet(OUTPUT, 4, "udp", DNS_PORT),), "outgoing packets to {ports}, so containers resolve no outside names"
)


def between_nodes(data_path_ports: Iterable[int], version: int = 4, encrypts: bool = False) -> Iterator[Requirement]:
    """Yield what every node needs to work with other nodes. `encrypts` adds the port of encrypted networks."""
    for hook, direction in ((INPUT, "incoming"), (OUTPUT, "outgoing")):
        packets = [Packet(hook, version, "udp", port, ("untracked",)) for port in sorted(data_path_ports)]
        if encrypts:
            packets.append(Packet(hook, version, "udp", tunnels.PORT))
        text = f"{direction} packets to {{ports}}, which must be open between all nodes"
        yield Requirement((Packet(hook, version, "tcp", RELAY_PORT), *packets), text)


def with_managers(ports: Collection[int]) -> Iterator[Requirement]:
    """Yield what a manager needs, and what a node needs to reach managers."""
    yield Requirement(
        [Packet(INPUT, port=port) for port in ports], "incoming packets to {ports}, which a manager needs"
    )
    yield Requirement([Packet(OUTPUT, port=port) for port in ports], "outgoing packets to {ports} of the managers")


def for_published(ports: Collection[tuple[str, int]]) -> Iterator[Requirement]:
    """Yield what the relay needs to serve published ports. Each port is a protocol and a number."""
    if ports:
        yield Requirement(
            [Packet(INPUT, 4, protocol, number) for protocol, number in sorted(ports)],
            "incoming packets to the published {ports} from inside the cluster and over IPv6, while the kernel "
            "forwards those of other clients",
        )
        yield Requirement(
            (Packet(OUTPUT, to_container=True),),
            "outgoing packets to containers, so nodes, containers and IPv6 clients cannot use published ports",
        )


def of_networks(networks: Networks, node_id: str) -> Iterator[Requirement]:
    """Yield what a node with these networks needs. The only node of a cluster needs no open port."""
    yield from (FORWARDING, FORWARDED_QUERIES)
    if any(":" in subnet.subnet for network in networks.values() for subnet in network.settings.subnets):
        yield _IPV6_FORWARDING
    peers = (peer for network in networks.values() for peer in network.peers.values())
    if other := next((peer.node_addr for peer in peers if peer.node_id != node_id and peer.node_addr), ""):
        plain = [network for network in networks.values() if not network.is_encrypted]
        ports = {network.settings.data_path_port or DATA_PATH_PORT for network in plain}
        yield from between_nodes(ports, 6 if ":" in other else 4, encrypts=len(plain) < len(networks))


def unmet(requirements: Iterable[Requirement], rulesets: Sequence[Ruleset]) -> Iterator[str]:
    """Yield a message for each need and each firewall that drops some of its packets."""
    for requirement in requirements:
        for ruleset in rulesets:
            # The Docker Engine adds rules for the forwarded packets of each new bridge, also to firewalld.
            has_engine = any("docker" in chain.lower() for chain in ruleset.chains)
            dropped = {
                packet: chain
                for packet in requirement.packets
                if not (has_engine and packet.hook == FORWARD) and (chain := dropping_chain(ruleset, packet))
            }
            if dropped:
                ports = f"port{'s' if len(dropped) > 1 else ''} {', '.join(map(_port, dropped))}"
                commands = dict.fromkeys(_command(ruleset, packet, chain) for packet, chain in dropped.items())
                reload = ("firewall-cmd --reload",) if _program(ruleset) == "firewalld" else ()
                save = "" if _program(ruleset) in ("ufw", "firewalld") else ", and save the rules for the next boot"
                yield (
                    f"{_title(ruleset)} drops {requirement.text.format(ports=ports)}: accept them, for example with "
                    f"`{'; '.join((*commands, *reload))}`{save}"
                )


def _port(packet: Packet) -> str:
    return f"{packet.port}/{packet.protocol}"


def _program(ruleset: Ruleset) -> str:
    """Return the program with which the administrator changes the rules."""
    if ruleset.name == "inet firewalld":
        return "firewalld"
    if ruleset.name not in _IPTABLES:
        return "nft"
    return "ufw" if any(chain.startswith(("ufw-", "ufw6-")) for chain in ruleset.chains) else ruleset.name


def _title(ruleset: Ruleset) -> str:
    program = _program(ruleset)
    return f"the firewall in nftables' table `{ruleset.name}`" if program == "nft" else f"the firewall ({program})"


def _command(ruleset: Ruleset, packet: Packet, chain: str) -> str:
    """Return a command after which `chain` accepts the packet."""
    match _program(ruleset):
        case "ufw":
            return _ufw_command(packet)
        case "firewalld":
            return _firewalld_command(packet)
        case "nft":
            return f"nft 'insert rule {ruleset.name} {chain} {_nft_condition(packet)} accept'"
        case program:
            return f"{program} -I {chain} {_iptables_condition(packet)} -j ACCEPT"


def _ufw_command(packet: Packet) -> str:
    if packet.port:
        action = "allow out" if packet.hook == OUTPUT else "allow"
        return f"ufw {action} {_port(packet)}"
    action = "route allow" if packet.hook == FORWARD else "allow"
    direction = "in" if packet.from_container else "out"
    return f"ufw {action} {direction} on {BRIDGE_PREFIX}+"


def _firewalld_command(packet: Packet) -> str:
    if packet.port:
        policy = "--policy=POLICY " if packet.hook == OUTPUT else ""
        return f"firewall-cmd --permanent {policy}--add-port={_port(packet)}"
    return f"firewall-cmd --permanent --zone=trusted --add-interface={BRIDGE_PREFIX}+"


def _nft_condition(packet: Packet) -> str:
    if packet.port:
        return f"{packet.protocol} dport {packet.port}"
    interface = "iifname" if packet.from_container else "oifname"
    return f'{interface} "{BRIDGE_PREFIX}*"'


def _iptables_condition(packet: Packet) -> str:
    if packet.port:
        return f"-p {packet.protocol} --dport {packet.port}"
    interface = "-i" if packet.from_container else "-o"
    return f"{interface} {BRIDGE_PREFIX}+"
