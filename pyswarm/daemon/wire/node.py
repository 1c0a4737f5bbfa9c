"""Nodes and their specs."""

from base64 import b64encode

from core.errors import InvalidArgument
from core.model import ManagerStatus, Node, NodeDescription, NodeSpec
from core.model.tunnels import USERSPACE, WIREGUARD
from core.settings.port_handover import Takeover
from manager.rules.impairments import impairment_text
from manager.rules.nodes import NO_HANDSHAKE, awaits_handshake
from manager.rules.pressure import shortages_of
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, sorted_by_key
from pyswarm.daemon.wire.names import AVAILABILITIES, ROLES, api_name
from pyswarm.daemon.wire.resources import show_resources
from pyswarm.daemon.wire.task_spec import show_platform
from pyswarm.daemon.wire.tls import Roots, show_node_tls

_PUBLISHED_PORTS = "published-ports"
"""The network feature of nodes whose kernel forwards published ports."""


def read_node_spec(body: object) -> NodeSpec:
    """Return the spec. Raise InvalidArgument if role or availability is missing.

    There are no defaults, so that an update without these fields cannot change the node.
    """
    fields = Fields(body)
    role, availability = fields.text("Role"), fields.text("Availability")
    if role.lower() not in ROLES:
        raise InvalidArgument(f"invalid Role: {role!r} ({', '.join(ROLES)})")
    if availability.lower() not in AVAILABILITIES:
        raise InvalidArgument(f"invalid Availability: {availability!r} ({', '.join(AVAILABILITIES)})")
    return NodeSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        role=ROLES[role.lower()],
        availability=AVAILABILITIES[availability.lower()],
    )


def show_node_spec(spec: NodeSpec) -> api.NodeSpec:
    return {
        **omit_zero(Name=spec.name),
        "Labels": sorted_by_key(spec.labels),
        "Role": api_name(spec.role),
        "Availability": api_name(spec.availability),
    }


def show_node(node: Node, roots: Roots) -> api.Node:
    """Return the node. `roots` are the cluster's root certificates."""
    return {
        **show_meta(node.id, node.meta),
        "Spec": show_node_spec(node.spec),
        "Description": {
            **_show_description(node.description or NodeDescription()),
            **omit_zero(Shortages=list(shortages_of(node))),
            "TLSInfo": show_node_tls(node, roots),
        },
        "Status": {"State": api_name(node.status.state), **omit_zero(Message=_message(node), Addr=node.status.addr)},
        **omit_none(ManagerStatus=_show_manager(node.manager) if node.manager else None, Tunnel=_show_tunnel(node)),
        **omit_zero(PortTakeovers=_show_takeovers(node), Clones=list(node.clones), NatAddress=node.nat_address),
        **omit_zero(AwaitsHandshake=awaits_handshake(node)),
    }


def _show_takeovers(node: Node) -> list[api.PortTakeover]:
    """Return one port of each service whose ports the node takes over from Docker Swarm."""
    return [
        {
            "PublishedPort": item.published_port,
            "Protocol": api_name(item.protocol),
            "IsFree": item.takeover == Takeover.DONE,
        }
        for item in node.port_errors
        if item.takeover
    ]


def _show_description(description: NodeDescription) -> api.NodeDescription:
    """Return the description. Only pyswarm has `PyswarmVersion`, `NetworkProblems`, `FarNodes` and `DataPlane`.

    `DataPlane` is left out if the node's kernel forwards published ports. Otherwise it is `relay`, and tasks do not see
    the clients' addresses.
    """
    plugins = [api.Plugin(Type=plugin.type, Name=plugin.name) for plugin in description.plugins]
    return {
        "Hostname": description.hostname,
        "Platform": show_platform(description.platform),
        "Resources": show_resources(description.resources),
        "Engine": omit_zero(
            EngineVersion=description.engine_version,
            Labels=sorted_by_key(description.engine_labels),
            Plugins=plugins,
        ),
        **omit_zero(PyswarmVersion=description.version, NetworkProblems=list(description.network_problems)),
        **omit_zero(FarNodes=dict(sorted(description.far_nodes.items()))),
        **omit_zero(DataPlane="" if _PUBLISHED_PORTS in description.network_features else "relay"),
    }


def _show_tunnel(node: Node) -> api.Tunnel | None:
    """Return the node's tunnel for encrypted networks, if it has one. Only pyswarm has this field."""
    features = node.description.network_features if node.description else ()
    if node.tunnel is None or WIREGUARD not in features:
        return None
    return {
        "Implementation": USERSPACE if USERSPACE in features else "kernel",
        "PublicKey": b64encode(node.tunnel.key).decode(),
        **omit_zero(NextPublicKey=b64encode(node.tunnel.next_key).decode()),
        **omit_zero(UnreachablePeers=list(node.unreachable_peers)),
    }


def _message(node: Node) -> str:
    """Return all errors of the node as one text, because Docker's API has only one field for errors."""
    reasons = [node.status.message]
    if node.description:
        reasons.append(node.description.engine_error)
        reasons += node.description.daemon_errors
    if impairment := impairment_text(node):
        reasons.append(f"the node {impairment}")
    if awaits_handshake(node):
        reasons.append(NO_HANDSHAKE)
    reasons += [error.message for error in node.port_errors]
    reasons += [error.message for error in node.network_errors]
    return "; ".join(dict.fromkeys(reason for reason in reasons if reason))


def _show_manager(manager: ManagerStatus) -> api.ManagerStatus:
    return {
        **omit_zero(Leader=manager.leader),
        "Reachability": api_name(manager.reachability),
        **omit_zero(Addr=manager.addr),
    }
