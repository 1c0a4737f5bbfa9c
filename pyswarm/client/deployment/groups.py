"""Divides the services of a stack into groups. The services of one group can be sent at the same time."""

import time
from collections.abc import Iterator, Mapping, Sequence

from pyswarm.client.compose.start_order import independent_groups
from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.deployment.port_order import has_released_ports, port_holders

_MAX_POLLS = 50
_POLL = 0.1
"""Seconds between two polls."""


def groups_to_send(
    client: Client, services: Sequence[Json], existing: Mapping[str, Json], size: int
) -> Iterator[list[Json]]:
    """Yield groups of at most `size` services. The caller sends a group before it requests the next one.

    Services that give up a published port to another service come first, one at a time. `services` are the
    new specs. `existing` maps names to the stack's services in the cluster.
    """
    by_name = {service["Name"]: service for service in services}
    holders = port_holders(services, existing)
    for name in holders:
        yield [by_name[name]]
        _wait_for_release(client, existing[name])
    yield from independent_groups((service for name, service in by_name.items() if name not in holders), size)


def _wait_for_release(client: Client, before: Json) -> None:
    """Wait until other services can publish the ports that a service has given up.

    `before` is the service before its update. Stop waiting after some seconds. If the managers have not released a port
    by then, they refuse the other service, and their error names the port.
    """
    for _ in range(_MAX_POLLS):
        if has_released_ports(before, client.get(path_to("/services", before["ID"]))):
            return
        time.sleep(_POLL)
