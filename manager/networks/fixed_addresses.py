"""Checks the fixed addresses in a service's spec against the cluster."""

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network

from core.errors import InvalidArgument
from core.model import Network, NetworkAddress, ServiceSpec
from manager.rules.tasks import is_live
from manager.state.store import View


def check_fixed_addresses(view: View, spec: ServiceSpec) -> None:
    """Raise InvalidArgument for an address that is in use, or not in its network's subnet.

    `spec` may name networks by id or by name. Networks that do not exist yet are not checked.
    """
    for reference in spec.task.networks:
        for network in view.networks() if reference.address else ():
            if reference.network_id in (network.id, network.spec.name) and network.subnets and not network.removed:
                _check(view, spec.name, network, reference.address)


def _check(view: View, name: str, network: Network, address: str) -> None:
    subnet = IPv4Network(network.subnets[0].subnet)
    subject = f"service {name} cannot have the address {address} in network {network.spec.name}"
    if IPv4Address(address) not in subnet or address in (str(subnet[0]), str(subnet[-1]), network.subnets[0].gateway):
        raise InvalidArgument(f"{subject}: choose an address in {subnet} that is not the gateway's")
    if user := next(_users(view, name, NetworkAddress(network.id, f"{address}/{subnet.prefixlen}")), ""):
        raise InvalidArgument(f"{subject}, because {user}: choose another address, or remove this user first")


def _users(view: View, name: str, wanted: NetworkAddress) -> Iterator[str]:
    """Yield what uses the address, other than the tasks of the service `name`."""
    fixed = (wanted.network_id, wanted.address.partition("/")[0])
    for service in view.services():
        if wanted in service.endpoint.virtual_ips:
            yield f"it is the virtual IP of service {service.spec.name}"
        if service.spec.name != name and (
            any((item.network_id, item.address) == fixed for item in service.spec.task.networks)
            or any(wanted in task.addresses and is_live(task) for task in view.tasks_of_service(service.id))
        ):
            yield f"service {service.spec.name} has it"
    for container in view.attached_containers():
        if wanted in container.addresses:
            yield f"container {container.name or container.id} has it"
