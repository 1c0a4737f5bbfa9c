"""Decides how a task's container is connected to its networks."""

from collections.abc import Iterable

from core.model import DNSConfig, Protocol, PublishMode, Task
from worker.network import Attachment
from worker.network.dns.container_settings import engine_settings
from worker.network.dns.zones import gateway
from worker.network.engine import engine_name
from worker.network.plan import bridge_name, mac_address
from worker.network.state import KnownNetwork


def attachments_of(task: Task, networks: Iterable[KnownNetwork], dns_defaults: DNSConfig) -> tuple[Attachment, ...]:
    """Return an attachment for each of the task's `networks`."""
    # The container's default route uses the first network, so internal networks come last. Most UDP servers respond
    # from the address of the default route, and clients of a published port accept only the one in the ingress network.
    has_udp = any(port.protocol == Protocol.UDP and port.publish_mode == PublishMode.INGRESS for port in task.ports)
    by_priority = sorted(networks, key=lambda item: (item.settings.internal, item.settings.ingress != has_udp, item.id))
    options = {reference.network_id: reference.driver_options for reference in task.spec.networks}
    dns = engine_settings(task.spec.container.dns or DNSConfig(), by_priority, dns_defaults)
    found = []
    for network in by_priority:
        addresses = tuple(item.address.partition("/")[0] for item in task.addresses if item.network_id == network.id)
        found.append(
            Attachment(
                network=engine_name(network),
                addresses=addresses,
                mac=mac_address(addresses),
                nameserver=gateway(network),
                internal=network.settings.internal,
                ingress=network.settings.ingress,
                driver_options=options.get(network.id, {}),
                dns=dns,
                bridge=bridge_name(network.id),
                subnets=network.settings.subnets,
            )
        )
    return tuple(found)
