"""The packet filter's rules for a node's networks.

- A connection to a virtual IP goes to a container of the service. Without containers, the connection is refused.
  The exception is a task that connects to its own service, as its health check may do: it reaches itself.
  During a release, a task that is about to be replaced keeps reaching the service's old containers.
- While a release withdraws a service, the open connections of its other clients are reset at a further request.
- Containers reach only containers and virtual IPs of their own networks.
- Internal networks have no way out. On the node, their containers reach only the DNS server.
- In the ingress network, only nodes and routers reach containers.
- Only nodes with containers in the same networks can send packets to this node's networks.
- At its overlay address, the node offers only its relay.
- In a network that was converted, new TCP connections choose segments that fit into the tunnel.

Most sets and some rules exist twice, for IPv4 and for IPv6.
"""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import product
from string import Template

from core.linux.filter_tables import Table
from core.model.network import NetworkPeer, NetworkService, node_mac_address
from core.model.node_addresses import OVERLAY_ADDRESSES
from core.ports import DATA_PATH_PORT, RELAY_PORT
from worker.network.dns.rules import QUERY
from worker.network.fast_path import CLIENT_PORTS
from worker.network.plan import BRIDGE_PREFIX, DEFAULT_BRIDGE, DEFAULT_LINK, NodeLink, bridge_name, mac_address
from worker.network.state import KnownNetwork, Networks, has_external_access, memberships
from worker.network.withdrawals import withdrawn_pairs

TABLE = "inet pyswarm"
OWN_CHAIN = "from_nodes"
"""TABLE always has this chain, which tells it from a user's table of the same name."""
MARK = 0x70737731
"""The mark of connections to virtual IPs.

When a container is removed, its marked connections are deleted, so that their next packets go to another container. A
TCP connection that was answered cannot continue in another container, so it loses the mark at its first response.
"""
_RESPONDED = MARK + 1
"""The mark of connections on which a withdrawn container has sent data."""
_ENDING = MARK + 2
"""The mark of such connections after their client's next request."""

_Chains = dict[str, tuple[str, ...]]
"""The rules of each chain, by its name."""
_Elements = dict[str, dict[str, str]]
"""The elements of each set and map, by its name. Those of a set have empty values."""
_BRIDGES = f'"{BRIDGE_PREFIX}*"'
_PROTOCOLS = {4: "ip", 6: "ip6"}
_HEADERS = {4: 40, 6: 60}
"""The bytes of the IP and TCP headers."""

_SETS = {
    # Packets between containers of one network.
    "same_bridge": "set { type ifname . ifname; }",
    # Packets from nodes and routers to containers in the ingress network.
    "entries": "set { type ifname . ifname . ether_addr; }",
    "internal": "set { type ifname; }",
    # The IPv6 subnets whose containers reach the outside with the node's address.
    "subnets6": "set { type ipv6_addr; flags interval; }",
}
for _number in _PROTOCOLS:
    _address = f"ipv{_number}_addr"
    _SETS |= {
        # Gateways and virtual IPs of all networks on this node.
        f"addresses{_number}": f"set {{ type {_address}; }}",
        # Each gateway, with the bridge whose containers may use it.
        f"own_addresses{_number}": f"set {{ type ifname . {_address}; }}",
        f"virtual_ips{_number}": f"set {{ type ifname . {_address}; }}",
        f"services{_number}": f"map {{ type ifname . {_address} : verdict; }}",
        # Connections from a container to itself.
        f"itself{_number}": f"set {{ type {_address} . {_address}; }}",
        # The addresses of tasks that are only in internal networks and in the ingress network.
        f"closed{_number}": f"set {{ type {_address}; }}",
        f"nodes{_number}": f"set {{ type {_address}; }}",
        # Clients on this node, each with a container that it may no longer use.
        f"withdrawn{_number}": f"set {{ type {_address} . {_address}; }}",
    }

_HOOKS = {
    # These chains run before the Docker Engine's chains.
    "prerouting": "type nat hook prerouting priority -105;",
    "postrouting": "type nat hook postrouting priority 95;",
    "forward": "type filter hook forward priority -5;",
    "input": "type filter hook input priority -5;",
    # These chains run before connection tracking.
    "receiving": "type filter hook prerouting priority -300;",
    "sending": "type filter hook output priority -300;",
}

# A container's packets can leave through the bridge on which they arrive. Drop the ICMP redirects that the
# kernel then sends.
_NO_REDIRECTS = f"icmp type redirect oifname {_BRIDGES} drop"
# Untracked packets skip NAT. Otherwise, a container that publishes port 53 on the host would get all DNS queries.
_UNTRACKED_QUERIES = f"{QUERY} iifname . ip daddr @own_addresses4 notrack"


def _both(rule: str) -> Iterator[str]:
    """Yield the rule for IPv4 and for IPv6. `$ip` becomes `ip` or `ip6`, and `$n` becomes `4` or `6`."""
    for version, protocol in _PROTOCOLS.items():
        yield Template(rule).substitute(ip=protocol, n=version)


_RULES = {
    "prerouting": (*_both("iifname . $ip daddr vmap @services$n"),),
    "postrouting": (
        *_both(f"ct status dnat ct original $ip daddr @addresses$n ct mark set {MARK}"),
        *_both("ct status dnat $ip saddr . $ip daddr @itself$n masquerade"),
        # If the server's port is in the range of clients' ports, the client's port must be in this range too. With a
        # lower client port, answers would look like requests, and take the requests' fast path (see fast_path.py).
        # After the kernel has forgotten a connection, its first packet can be the server's. So only a SYN counts.
        f"meta nfproto ipv4 oifname {_BRIDGES} tcp flags & (syn | ack) == syn tcp dport >= {CLIENT_PORTS} "
        f"snat to :{CLIENT_PORTS}-65535",
        # The Docker Engine has the same rule for IPv4. Its rule for IPv6 exists only since version 27.
        f"ip6 saddr @subnets6 ip6 daddr != @subnets6 oifname != {_BRIDGES} masquerade",
    ),
    "forward": (
        f"ct mark {MARK} ct direction reply meta l4proto tcp ct mark set 0",
        "ct state established,related accept",
        "iifname . oifname @same_bridge accept",
        f'iifname "{DEFAULT_BRIDGE}" oifname "{DEFAULT_BRIDGE}" accept',
        "iifname . oifname . ether saddr @entries accept",
        "iifname @internal drop",
        *_both(f"iifname {_BRIDGES} $ip saddr @closed$n drop"),
        f"oifname {_BRIDGES} ct status dnat accept",
        f"oifname {_BRIDGES} drop",
    ),
    "input": (
        f"iifname != {_BRIDGES} accept",
        "ct state established,related accept",
        # IPv6 needs these packets to find MAC addresses.
        "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",
        *_both("iifname . $ip daddr @virtual_ips$n meta l4proto tcp reject with tcp reset"),
        *_both("iifname . $ip daddr @virtual_ips$n reject"),
        "iifname @internal drop",
        *_both("$ip saddr @closed$n drop"),
        *_both("iifname . $ip daddr @own_addresses$n accept"),
        *_both("$ip daddr @addresses$n drop"),
        f"ip daddr {OVERLAY_ADDRESSES} tcp dport {RELAY_PORT} accept",
        f"ip daddr {OVERLAY_ADDRESSES} drop",
    ),
}

# Data that a client sends after a response begins a further request, so an open request or an upload can still end.
# Both ends need a reset, or the server would keep the connection and its locks after a revert. But `reject` resets only
# a packet's sender. So the request gets a wrong sequence number: the server discards it and responds with an ACK, and
# the client sends it again.
_HAS_DATA = "tcp flags & psh == psh"
_WITHDRAWALS = (
    f"ct mark {_ENDING} meta l4proto tcp reject with tcp reset",
    *_both(f"$ip daddr . $ip saddr @withdrawn$n ct direction reply {_HAS_DATA} ct mark set {_RESPONDED}"),
    *_both(
        f"$ip saddr . $ip daddr @withdrawn$n ct direction original {_HAS_DATA} ct mark {_RESPONDED} "
        f"ct mark set {_ENDING} tcp sequence set 0"
    ),
)


def rules(networks: Networks, node_id: str, link: NodeLink = DEFAULT_LINK, foreign_ids: Container[int] = ()) -> Table:
    """Return the table that the node `node_id` needs. Other programs' devices have the VXLAN ids `foreign_ids`."""
    chains = {**_RULES, **_vxlan_chains(networks, foreign_ids)}
    elements: _Elements = {name: {} for name in _SETS}
    for network in networks.values():
        local = [peer for peer in network.peers.values() if peer.node_id == node_id]
        _add_isolation(elements, network)
        _add_subnets(elements, network)
        _add_virtual_ips(elements, chains, network, local)
        _add_nodes(elements, network)
        _add_local_containers(elements, local)
        _add_withdrawals(elements, network, local)
    if elements["withdrawn4"] or elements["withdrawn6"]:
        chains["forward"] = (*_WITHDRAWALS, *chains["forward"])
    if clamping := tuple(_clamping(networks, link)):
        chains["clamping"] = clamping
        for hook in ("forward", "input"):
            chains[hook] = ("tcp flags & syn == syn jump clamping", *chains[hook])
    for address in _closed_addresses(networks, node_id):
        elements[f"closed{_version(address)}"][address] = ""
    return Table(TABLE, _SETS, _HOOKS, chains, elements)


def backends(networks: Networks) -> Mapping[str, frozenset[str]]:
    """Map network ids to the addresses to which virtual IPs forward new connections."""
    return {
        network.id: frozenset(
            address
            for service in network.services.values()
            if service.virtual_ips
            for peer in (*network.backends(service.service_id), *network.old_backends(service))
            for address in peer.addresses
        )
        for network in networks.values()
    }


def _vxlan_chains(networks: Networks, foreign_ids: Container[int]) -> _Chains:
    """Return the chains that depend on the networks' VXLAN ports and identifiers."""
    chains: _Chains = {
        # Without `notrack`, the kernel would track each connection between containers twice.
        OWN_CHAIN: (*_both("$ip saddr @nodes$n notrack accept"), *_from_others(networks, foreign_ids)),
        "to_nodes": tuple(_both("$ip daddr @nodes$n notrack accept")),
        "receiving": (),
        "sending": (_NO_REDIRECTS,),
    }
    ports = {str(network.settings.data_path_port or DATA_PATH_PORT) for network in networks.values()}
    if ports:
        is_vxlan = f"udp dport {{ {', '.join(sorted(ports))} }}"
        chains["receiving"] = (f"{is_vxlan} jump {OWN_CHAIN}", _UNTRACKED_QUERIES)
        chains["sending"] = (f"{is_vxlan} jump to_nodes", _NO_REDIRECTS)
    return chains


def _clamping(networks: Networks, link: NodeLink) -> Iterator[str]:
    """Yield the rules that lower the maximum segment size. The tunnel would have to fragment larger segments."""
    if bridges := ", ".join(_quoted_bridge(network) for network in networks.values() if network.settings.is_converted):
        for side, (version, headers) in product(("iifname", "oifname"), _HEADERS.items()):
            size = link.encrypted_mtu - headers
            yield f"{side} {{ {bridges} }} meta nfproto ipv{version} tcp option maxseg size set {size}"


def _add_isolation(elements: _Elements, network: KnownNetwork) -> None:
    """Add the elements that decide who reaches the network's containers, and whether these reach the outside."""
    bridge = _quoted_bridge(network)
    if network.settings.ingress:
        nodes = [node_mac_address(peer.node_id) for peer in network.peers.values() if not peer.addresses]
        routers = [mac_address(peer.addresses) for peer in network.peers.values() if peer.is_router]
        for mac in nodes + routers:
            elements["entries"][f"{bridge} . {bridge} . {mac}"] = ""
    else:
        elements["same_bridge"][f"{bridge} . {bridge}"] = ""
    if network.settings.internal:
        elements["internal"][bridge] = ""


def _add_subnets(elements: _Elements, network: KnownNetwork) -> None:
    bridge = _quoted_bridge(network)
    for subnet in network.settings.subnets:
        version = _version(subnet.gateway)
        elements[f"addresses{version}"][subnet.gateway] = ""
        elements[f"own_addresses{version}"][f"{bridge} . {subnet.gateway}"] = ""
        if version == 6:
            elements["subnets6"][subnet.subnet] = ""


def _add_virtual_ips(elements: _Elements, chains: _Chains, network: KnownNetwork, local: Sequence[NetworkPeer]) -> None:
    """Add a chain for each virtual IP, and the elements that lead to it. `local` has the peers on this node."""
    bridge = _quoted_bridge(network)
    in_releases = [peer for peer in local if peer.release_id]
    for service in network.services.values():
        peers = () if network.settings.ingress else network.backends(service.service_id)
        for virtual_ip in service.virtual_ips:
            version = _version(virtual_ip)
            forwarding = _forward_to(_addresses(peers, version) or (virtual_ip,))
            if not peers and not network.settings.ingress:
                forwarding = (*_to_itself(local, service.service_id, version), *forwarding)
            chain = _chain(virtual_ip)
            chains[chain] = (
                *_to_old_backends(network, service, local, version),
                *_to_new_backends(network, service, in_releases, version),
                *forwarding,
            )
            elements[f"addresses{version}"][virtual_ip] = ""
            elements[f"virtual_ips{version}"][f"{bridge} . {virtual_ip}"] = ""
            elements[f"services{version}"][f"{bridge} . {virtual_ip}"] = f"jump {chain}"


def _add_nodes(elements: _Elements, network: KnownNetwork) -> None:
    """Add the nodes that may send VXLAN packets to this node."""
    if not network.accepts_plain:  # the tunnel has its own filter
        return
    addresses = {peer.node_addr for peer in network.peers.values() if peer.node_addr}
    for address in addresses:
        elements[f"nodes{_version(address)}"][address] = ""


def _add_local_containers(elements: _Elements, local: Iterable[NetworkPeer]) -> None:
    """Add the elements that match a container's connections to itself."""
    for peer in local:
        for address in peer.addresses:
            elements[f"itself{_version(address)}"][f"{address} . {address}"] = ""


def _add_withdrawals(elements: _Elements, network: KnownNetwork, local: Sequence[NetworkPeer]) -> None:
    for client, backend in withdrawn_pairs(network, local):
        for version in _PROTOCOLS:
            for source, destination in product(_addresses([client], version), _addresses([backend], version)):
                elements[f"withdrawn{version}"][f"{source} . {destination}"] = ""


def _quoted_bridge(network: KnownNetwork) -> str:
    return f'"{bridge_name(network.id)}"'


def _closed_addresses(networks: Networks, node_id: str) -> Iterator[str]:
    for task_id, own in memberships(networks, node_id).items():
        if not has_external_access(own) and any(network.settings.ingress for network in own):
            yield from (address for network in own for address in network.peers[task_id].addresses)


def _to_itself(local: Iterable[NetworkPeer], service_id: str, version: int) -> Iterator[str]:
    """Yield rules that send a connection from a container of the service back to this container."""
    own = [peer for peer in local if peer.service_id == service_id]
    protocol = _PROTOCOLS[version]
    for address in _addresses(own, version):
        yield f"{protocol} saddr {address} dnat {protocol} to {address}"


def _to_old_backends(
    network: KnownNetwork, service: NetworkService, local: Iterable[NetworkPeer], version: int
) -> Iterator[str]:
    """Yield rules that send the connections of the service's old clients on this node to its old containers."""
    targets = _addresses(network.old_backends(service), version)
    if not targets:
        return
    clients = [peer for peer in local if peer.task_id in service.old_clients]
    for address in _addresses(clients, version):
        for rule in _forward_to(targets):
            yield f"{_PROTOCOLS[version]} saddr {address} {rule}"


def _to_new_backends(
    network: KnownNetwork, service: NetworkService, clients: Iterable[NetworkPeer], version: int
) -> Iterator[str]:
    """Yield rules that send the connections of a release's tasks to the containers that wait for its smoke tests."""
    for client in clients:
        if targets := _addresses(network.backends_in_release(service.service_id, client), version):
            for address, rule in product(_addresses([client], version), _forward_to(targets)):
                yield f"{_PROTOCOLS[version]} saddr {address} {rule}"


def _addresses(peers: Iterable[NetworkPeer], version: int) -> tuple[str, ...]:
    found = {address for peer in peers for address in peer.addresses}
    return tuple(sorted(address for address in found if _version(address) == version))


def _version(address: str) -> int:
    return 6 if ":" in address else 4


def _chain(virtual_ip: str) -> str:
    return f"to_{virtual_ip.replace(':', '_')}"


@lru_cache(4096)
def _forward_to(backends: tuple[str, ...]) -> tuple[str, ...]:
    """Return rules that choose a backend at random.

    For a service without containers, `backends` has only the service's virtual IP. The rule then keeps the connection's
    destination. Without this rule, the Docker Engine's rules could send the connection to a container that publishes
    the same port on the host.
    """
    protocol = _PROTOCOLS[_version(backends[0])]
    last = f"dnat {protocol} to {backends[0]}"
    if len(backends) == 1:
        return (last,)
    choices = ", ".join(f"{number} : {address}" for number, address in enumerate(backends))
    # While the kernel replaces the map, the map can lack a match. Then `last` applies.
    return f"dnat {protocol} to numgen random mod {len(backends)} map {{ {choices} }}", last


def _from_others(networks: Networks, foreign_ids: Container[int]) -> Iterator[str]:
    """Yield rules that drop packets from unknown nodes to this node's networks.

    Other programs can use the same port, so the rules check the VXLAN identifier. The rules do not drop packets that
    this node only forwards, because those belong to other clusters. Encrypted networks have no device on this port.
    """
    by_port: dict[int, list[KnownNetwork]] = {}
    for network in networks.values():
        if network.accepts_plain and network.settings.vni not in foreign_ids:
            by_port.setdefault(network.settings.data_path_port or DATA_PATH_PORT, []).append(network)
    for port, members in sorted(by_port.items()):
        identifiers = ", ".join(str(vni) for vni in sorted({network.settings.vni for network in members}))
        yield f"udp dport {port} @th,96,24 {{ {identifiers} }} fib daddr type local drop"
