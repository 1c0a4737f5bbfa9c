"""Creates and removes networks, and finds the services and containers that use them."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument
from core.model import Network, NetworkSpec, PublishMode, Service, ServiceSpec
from core.settings.network_options import is_encrypted
from core.settings.service import settings_of
from manager.networks.overlaps import overlapping
from manager.orchestrator.update_status import is_under_way
from manager.rules.encryption import can_encrypt, encryption_problem, with_default_encryption
from manager.rules.nodes import hostname_of
from manager.rules.teams import shown_beside
from manager.state.store import Transaction, View, lookup
from manager.teams import policy
from manager.teams.quota import within_quota
from manager.transactions import objects


def create_network(tx: Transaction, network_id: str, spec: NetworkSpec) -> None:
    """Create a network.

    `network_id` is derived from the request's id. If a network with this id and name exists, the request was
    repeated, and nothing changes.

    Raise AlreadyExists for a name in use or a second ingress network, and InvalidArgument for a subnet in use. Raise
    FailedPrecondition for an encrypted network if no node supports it.
    """
    policy.check_object(tx, spec)
    with within_quota(tx, spec.name):
        objects.create(tx, Network, network_id, with_default_encryption(tx, spec), check_new_network)


def check_new_network(view: View, spec: NetworkSpec) -> None:
    """Raise the errors of `create_network`."""
    policy.check_object(view, spec)
    if view.network_by_name(spec.name) is not None:
        raise AlreadyExists(f"network with name {spec.name} already exists")
    if spec.ingress:
        for other in view.networks():
            if other.spec.ingress and not other.removed:
                raise AlreadyExists(f"ingress network ({other.spec.name}) is already present: remove it first")
    if is_encrypted(with_default_encryption(view, spec).options):
        _check_encryption(view)
    for subnet in spec.subnets:
        if subnet.subnet:
            _check_overlaps(view, ip_network(subnet.subnet))


def remove_network(tx: Transaction, ref: str) -> None:
    """Mark a network as removed. The allocator deletes the network when all its tasks have ended.

    Raise NotFound for an unknown network. Raise FailedPrecondition while a service or an attached container uses the
    network.
    """
    network = lookup(tx, Network, ref)
    users = list(_users(tx, network))
    if users and network.spec.ingress:
        raise FailedPrecondition(
            f"ingress network cannot be removed because {users[0]} depends on it: "
            "remove the published ports and the routes of all services first"
        )
    if users:
        raise FailedPrecondition(f"network {network.spec.name} is in use by {', '.join(users)}")
    tx.update(replace(network, removed=True))


def is_used(view: View, network: Network) -> bool:
    return any(_users(view, network))


def uses(spec: ServiceSpec, network: Network) -> bool:
    """Return whether the tasks of a service with this spec are connected to the network."""
    if network.spec.ingress:
        return _publishes_on_all_nodes(spec) or bool(settings_of(spec).routes)
    return any(reference.network_id == network.id for reference in spec.task.networks)


def with_network_ids(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return `spec` with each network's name or shortened id replaced by its full id.

    Raise NotFound for an unknown network. Raise InvalidArgument if `spec` contains the ingress network, or contains a
    network twice.
    """
    references = []
    found: set[str] = set()
    for reference in spec.task.networks:
        network = lookup(view, Network, reference.network_id)
        if network.spec.ingress:
            raise InvalidArgument(
                f'Service cannot be explicitly attached to the ingress network "{network.spec.name}": '
                "publish a port instead"
            )
        if network.id in found:
            raise InvalidArgument(f"the service names network {network.spec.name} twice: name it once")
        found.add(network.id)
        references.append(replace(reference, network_id=network.id))
    return replace(spec, task=replace(spec.task, networks=tuple(references))) if references else spec


def _users(view: View, network: Network) -> Iterator[str]:
    """Yield the services and attached containers that use the network, such as `container web on node w1`."""
    shown = partial(shown_beside, view, network.spec.name)
    yield from (f"service {shown(service.spec.name)}" for service in view.services() if _needs(view, service, network))
    for container in view.attached_containers():
        if network.id in container.network_ids:
            node = view.node(container.node_id)
            host = node.description.hostname if node is not None and node.description is not None else container.node_id
            yield f"container {shown(container.name or container.id)} on node {host}"


def _needs(view: View, service: Service, network: Network) -> bool:
    """Return whether the service uses the network.

    Until an update has finished, the previous spec counts too, because a rollback needs its networks.
    """
    if uses(service.spec, network):
        return True
    former = service.previous_spec
    return former is not None and uses(former, network) and is_under_way(view, service)


def _publishes_on_all_nodes(spec: ServiceSpec) -> bool:
    return spec.endpoint is not None and any(port.publish_mode is PublishMode.INGRESS for port in spec.endpoint.ports)


def _check_encryption(view: View) -> None:
    advice = "For a network without encryption, set its option encrypted=false"
    if not any(map(can_encrypt, view.nodes())):
        example = min((f" ({hostname_of(node)}: {encryption_problem(node)})" for node in view.nodes()), default="")
        raise FailedPrecondition(f"no node of the cluster supports encrypted networks{example}. {advice}")


def _check_overlaps(view: View, wanted: IPv4Network | IPv6Network) -> None:
    """Raise InvalidArgument if `wanted` overlaps with another network, a host's subnet or a node's address."""
    for network in view.networks():
        for held in network.subnets or network.spec.subnets:
            if held.subnet and wanted.overlaps(ip_network(held.subnet)):
                raise InvalidArgument(
                    f"invalid subnet {wanted}: Pool overlaps with other one on this address space: network "
                    f"{network.spec.name} has {held.subnet}"
                )
    for node in view.nodes():
        description = node.description
        if description is not None and (found := overlapping(str(wanted), description.host_subnets)):
            raise InvalidArgument(
                f"invalid subnet {wanted}: the host of node {description.hostname or node.id} is connected to {found}, "
                "which overlaps with this subnet: choose another subnet, or omit the subnet to get a free one"
            )
        for address in (node.status.addr, node.description.data_path_addr if node.description else ""):
            if _is_inside(address, wanted):
                raise InvalidArgument(
                    f"invalid subnet {wanted}: it contains the address {address} of a node, so the other nodes "
                    "could not reach that node any more: choose another subnet"
                )


def _is_inside(address: str, subnet: IPv4Network | IPv6Network) -> bool:
    try:
        return ip_address(address) in subnet
    except ValueError:
        return False  # an empty address
