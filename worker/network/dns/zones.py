"""The names that the containers of this node can look up.

A container searches its own zone first, then the zones of its stack, and then those of its networks.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from ipaddress import ip_address

from core.model import DNSClient, DNSZone, NetworkPeer, NetworkService
from worker.network import Standalone
from worker.network.dns.container_settings import forwarded_servers
from worker.network.state import KnownNetwork, Networks, has_external_access, memberships

_Records = dict[str, tuple[str, ...]]
"""Maps names in lower case to addresses."""


def zones(networks: Networks, node_id: str) -> tuple[DNSZone, ...]:
    """Return the zones of the networks, and those of the stacks and tasks on this node.

    Each name exists as NAME and as NAME.NETWORK. The name of a service resolves to the service's virtual IPs. If there
    are none, the name resolves to the service's containers that receive new connections. `tasks.NAME` always resolves
    to these containers.
    """
    by_stack = {network.id: _records_by_stack(network) for network in networks.values()}
    uses = Counter(name for stacks in by_stack.values() for records in stacks.values() for name in records)
    found = []
    for network in networks.values():
        stacks = by_stack[network.id]
        merged: _Records = {}
        private = _private_keys(network)
        for stack, records in stacks.items():
            hidden = private.get(stack)
            _add(merged, {name: records[name] for name in records.keys() - hidden} if hidden else records)
        found.append(DNSZone(network.id, gateway(network), frozendict(merged | _pointers(network))))
        local = [peer for peer in network.peers.values() if peer.node_id == node_id]
        for stack in {_stack(network, peer) for peer in local} - {""}:
            hidden = private.get(stack, set())
            if shared := {name: value for name, value in stacks[stack].items() if uses[name] > 1 or name in hidden}:
                found.append(DNSZone(f"{network.id}/stack/{stack}", records=frozendict(shared)))
        for peer in local:
            of_stack = stacks[_stack(network, peer)]
            if own := _records_in_release(network, peer) | _own_records(network, peer, of_stack):
                found.append(DNSZone(f"{network.id}/task/{peer.task_id}", records=frozendict(own)))
    return tuple(found)


def dns_clients(
    networks: Networks,
    node_id: str,
    nameservers: Mapping[str, Sequence[str]],
    standalone: Mapping[str, Standalone],
    default_servers: tuple[str, ...] = (),
) -> tuple[DNSClient, ...]:
    """Return the containers on this node.

    `nameservers` maps task ids to the tasks' own DNS servers. The keys of `standalone` are addresses. Other
    containers use `default_servers`, or else the host's servers.
    """
    found = []
    for task_id, own in memberships(networks, node_id).items():
        peers = [network.peers[task_id] for network in own]
        addresses = [address for peer in peers for address in peer.addresses]
        servers, external_access = nameservers.get(task_id, ()), has_external_access(own)
        described = next(filter(None, map(standalone.get, addresses)), None)
        if described is not None and not peers[0].service_id:
            servers, external_access = described.nameservers, external_access or described.has_external_access
        zone_ids = tuple(_search_order(own, task_id))
        default = (default_servers or None) if external_access else ()
        forwarded = forwarded_servers(servers, own, networks.values(), node_id, external_access) if servers else default
        found += [DNSClient(address, zone_ids, forwarded) for address in addresses]
    return tuple(found)


def gateway(network: KnownNetwork) -> str:
    """Return the address of the network's DNS server, which is the gateway of its first subnet."""
    return next((subnet.gateway for subnet in network.settings.subnets), "")


def _search_order(own: Iterable[KnownNetwork], task_id: str) -> Iterator[str]:
    """Yield the ids of a container's zones. As in Docker, networks are ordered by name, internal networks last."""
    named = [network for network in own if not network.settings.ingress]
    named.sort(key=lambda network: (network.settings.internal, network.settings.name))
    for network in named:
        peer = network.peers[task_id]
        service = network.services.get(peer.service_id)
        if not peer.serving or peer.release_id or (service is not None and service.resolves_to_self):
            yield f"{network.id}/task/{task_id}"
        if stack := _stack(network, peer):
            yield f"{network.id}/stack/{stack}"
    yield from (network.id for network in named)


def _stack(network: KnownNetwork, peer: NetworkPeer) -> str:
    service = network.services.get(peer.service_id)
    return service.stack if service is not None else ""


def _keys(network: KnownNetwork, names: Iterable[str]) -> list[str]:
    return [key.lower() for name in names for key in (name, f"{name}.{network.settings.name}")]


def _names(service: NetworkService) -> tuple[str, ...]:
    return service.names + service.private_names


def _private_keys(network: KnownNetwork) -> dict[str, set[str]]:
    """Return the names that resolve only for the tasks of one stack, by stack."""
    found: dict[str, set[str]] = {}
    for service in network.services.values():
        for key in _keys(network, service.private_names):
            found.setdefault(service.stack, set()).update((key, f"tasks.{key}"))
    return found


def _records_by_stack(network: KnownNetwork) -> dict[str, _Records]:
    """Return the network's names. The keys are the names of stacks; empty for what belongs to no stack."""
    found: dict[str, _Records] = {"": {}}

    def add(stack: str, keys: Iterable[str], addresses: Sequence[str]) -> None:
        _add(found.setdefault(stack, {}), dict.fromkeys(keys, tuple(sorted(addresses))))

    reserved = {service.service_id: _keys(network, _names(service)) for service in network.services.values()}
    for service in network.services.values():
        keys = reserved[service.service_id]
        add(service.stack, keys, _addresses_of(network, service))
        add(service.stack, (f"tasks.{key}" for key in keys), _serving_addresses(network, service))
    for peer in network.peers.values():
        # A hostname that equals the service's name must not lead clients to a task that is not healthy.
        taken = reserved.get(peer.service_id, ())
        add(_stack(network, peer), [key for key in _keys(network, peer.names) if key not in taken], peer.addresses)
    return found


def _own_records(network: KnownNetwork, peer: NetworkPeer, of_stack: _Records) -> _Records:
    """Return the names of the task's service that lead to the task itself.

    Those without an address do, for its health check. With `resolves_to_self`, so do those that no other service has.
    """
    service = network.services.get(peer.service_id)
    if service is None or (peer.serving and not service.resolves_to_self):
        return {}
    replaced = set(_addresses_of(network, service)) if service.resolves_to_self else set()
    return {key: peer.addresses for key in _keys(network, _names(service)) if replaced.issuperset(of_stack[key])}


def _records_in_release(network: KnownNetwork, peer: NetworkPeer) -> _Records:
    """Return the names that lead the task to containers which wait for the smoke tests of its release."""
    records: _Records = {}
    for service in network.services.values() if peer.release_id else ():
        backends = network.backends_in_release(service.service_id, peer)
        if addresses := tuple(sorted(address for backend in backends for address in backend.addresses)):
            keys = _keys(network, _names(service))
            _add(records, dict.fromkeys(keys, service.virtual_ips or addresses))
            _add(records, {f"tasks.{key}": addresses for key in keys})
    return records


def _addresses_of(network: KnownNetwork, service: NetworkService) -> Sequence[str]:
    return service.virtual_ips or _serving_addresses(network, service)


def _serving_addresses(network: KnownNetwork, service: NetworkService) -> list[str]:
    return [address for peer in network.backends(service.service_id) for address in peer.addresses]


def _pointers(network: KnownNetwork) -> _Records:
    """Return the records for reverse lookups. The first name of a container is its unique name."""
    return {
        _reverse_name(address): (f"{peer.names[0]}.{network.settings.name}".removesuffix(".") + ".",)
        for peer in network.peers.values()
        if peer.names
        for address in peer.addresses
    }


@lru_cache(maxsize=10_000)
def _reverse_name(address: str) -> str:
    return ip_address(address).reverse_pointer


def _add(records: _Records, more: _Records) -> None:
    """Add `more` to `records`. A name in both gets the addresses of both."""
    for name, addresses in more.items():
        records[name] = tuple(sorted({*records[name], *addresses})) if name in records else addresses
