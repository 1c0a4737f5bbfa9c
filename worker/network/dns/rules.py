"""Plans the rules that carry DNS packets between the networks' bridges and the DNS server.

Containers send their queries to the gateway of a network. The server listens in a network namespace of the relay. The
rules move its packets from link to link, before the host routes them. So neither the host's firewall nor a program on
port 53 of the host sees these packets.
"""

from collections.abc import Mapping

from core.linux.dns_link import DNS_LINK, DNS_MAC
from core.linux.filter_tables import Table
from core.ports import DNS_PORT
from worker.network.dns.zones import gateway
from worker.network.plan import bridge_name
from worker.network.state import Networks

QUERIES = "netdev pyswarm_names"
QUERY = f"meta l4proto {{ tcp, udp }} th dport {DNS_PORT}"


def queries(networks: Networks, indexes: Mapping[str, int]) -> Table:
    """Return the table. `indexes` maps the host's links to their interface indexes, and must contain DNS_LINK."""
    server = indexes[DNS_LINK]
    rules = {DNS_LINK: "fwd ip to ip daddr device ip saddr map @bridges"}
    bridges = {}
    for network in networks.values():
        bridge, address = bridge_name(network.id), gateway(network)
        if bridge in indexes:
            rules[bridge] = f"ip daddr {address} {QUERY} ether daddr set {DNS_MAC} fwd to {server}"
            bridges[address] = str(indexes[bridge])
    # The kernel can remove the chain of a removed link. So a new link with the same name needs a new chain.
    chains = {link: f"from_{indexes[link]}" for link in rules}
    return Table(
        name=QUERIES,
        sets={"bridges": "map { type ipv4_addr : iface_index; }"},
        hooks={chain: f'type filter hook ingress device "{link}" priority -10;' for link, chain in chains.items()},
        chains={chain: (rules[link],) for link, chain in chains.items()},
        elements={"bridges": bridges},
    )
