"""Reads and shows the networks in a service's spec.

A service can use networks of the cluster, and the networks `host` and `bridge`, which exist on every node.
"""

from core.model import NetworkReference, TaskSpec
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.common.node_networks import NODE_NETWORKS, network_id
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import sorted_by_key


def read_networks(fields: list[Fields]) -> tuple[tuple[str, ...], tuple[NetworkReference, ...]]:
    """Return two tuples: the requested networks from NODE_NETWORKS, and references to the other requested networks.

    Each reference has the name or id that the client sent. The leader replaces a name with the network's id.
    """
    node_networks: list[str] = []
    references: list[NetworkReference] = []
    for network in fields:
        target = network.text("Target")
        name = next((name for name in NODE_NETWORKS if target in (name, network_id(name))), "")
        if name:
            network.refuse("Aliases", "DriverOpts", "IPv4Address")
            node_networks.append(name)
        else:
            aliases, options = network.texts("Aliases"), network.labels("DriverOpts")
            references.append(NetworkReference(target, aliases, options, network.text("IPv4Address")))
    return tuple(node_networks), tuple(references)


def show_networks(spec: TaskSpec) -> list[api.NetworkReference]:
    """Return the networks with their ids instead of their names, because `docker service update` compares ids."""
    return [{"Target": network_id(name)} for name in spec.node_networks] + [
        omit_zero(
            Target=reference.network_id,
            Aliases=list(reference.aliases),
            DriverOpts=sorted_by_key(reference.driver_options),
            IPv4Address=reference.address,
        )
        for reference in spec.networks
    ]
