"""Decides where a container's DNS queries go.

A container asks the Docker Engine's resolver, which asks the relay. The relay forwards unknown names from the host's
network namespace. From there, it reaches neither the container's loopback addresses, nor virtual IPs or containers on
other nodes. For such servers it answers SERVFAIL, and the engine then asks them from the container's namespace.
"""

from collections.abc import Collection, Iterable, Sequence
from ipaddress import ip_address, ip_network
from itertools import dropwhile

from core.model import DNSConfig
from core.model.dns import RESOLVER, SEARCH_DOMAIN
from worker.network.rtnetlink import IPAddress
from worker.network.state import KnownNetwork

_NDOTS = "ndots:"


def engine_settings(own: DNSConfig, networks: Sequence[KnownNetwork], defaults: DNSConfig) -> DNSConfig:
    """Return the DNS settings with which the engine creates a container. The relay goes before these servers.

    `own` are the user's settings. The engine uses `defaults` for those that are empty.

    If `ndots` is set, the engine passes on no name without a dot, such as `db`. The container then needs SEARCH_DOMAIN.
    """
    servers = tuple(dropwhile(lambda server: _is_outside(server, networks), _other_servers(own.nameservers, networks)))
    options = own.options or defaults.options
    ndots = [option.removeprefix(_NDOTS) for option in options if option.startswith(_NDOTS)]
    if not ndots:
        return DNSConfig(servers, own.search, own.options)
    search = [domain for domain in own.search or defaults.search if domain not in (".", SEARCH_DOMAIN)]
    if ndots[-1] != "0":
        return DNSConfig(servers, (*search, SEARCH_DOMAIN), own.options)
    # With ndots:0, musl uses no search domain. With ndots:1, the first domain keeps the networks' names first.
    others = (option for option in options if not option.startswith(_NDOTS))
    return DNSConfig(servers, (SEARCH_DOMAIN, *search), (*others, f"{_NDOTS}1"))


def forwarded_servers(
    own: Sequence[str],
    networks: Sequence[KnownNetwork],
    known: Collection[KnownNetwork],
    node_id: str,
    has_external_access: bool,
) -> tuple[str, ...]:
    """Return those of a container's `own` servers to which the relay forwards its queries.

    The list ends before the first server that only the engine reaches, which keeps the order of `own`.
    `networks` are the container's, and `known` all of this node: the relay must not lead into another network.
    """
    peers = (peer for network in networks if not network.settings.ingress for peer in network.peers.values())
    local = {ip_address(address) for peer in peers if peer.node_id == node_id for address in peer.addresses}
    found = []
    for server in _other_servers(own, networks):
        is_local = ip_address(server) in local
        if not (is_local or _is_outside(server, networks)):
            break
        if is_local or (has_external_access and _is_outside(server, known)):
            found.append(server)
    return tuple(found)


def _other_servers(servers: Iterable[str], networks: Iterable[KnownNetwork]) -> list[str]:
    """Return the servers without the container's resolver and the relay, which would forward queries to themselves."""
    gateways = (subnet.gateway for network in networks for subnet in network.settings.subnets)
    resolvers = set(map(_plain, (RESOLVER, *gateways)))
    return [server for server in servers if _plain(server) not in resolvers]


def _plain(server: str) -> IPAddress:
    """Return the server's address, as IPv4 if it is written like `::ffff:192.0.2.1`."""
    address = ip_address(server)
    return getattr(address, "ipv4_mapped", None) or address


def _is_outside(server: str, networks: Iterable[KnownNetwork]) -> bool:
    address = _plain(server)
    subnets = (subnet.subnet for network in networks for subnet in network.settings.subnets)
    return not (address.is_loopback or address.is_unspecified) and not any(
        address in ip_network(subnet) for subnet in subnets
    )
