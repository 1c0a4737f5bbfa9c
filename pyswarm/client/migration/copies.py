"""Translates Swarm's services and networks into their copies in pyswarm."""

import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from ipaddress import ip_network

from pyswarm.client.migration.nodes import matching_nodes
from pyswarm.client.migration.pins import unpinned
from pyswarm.client.migration.state import ClusterState, Phase, State
from pyswarm.client.stopping import origin_of, resumed
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none
from pyswarm.common.references import ID_KEY, NAME_KEY, file_references
from pyswarm.common.spec_changes import changes

SOURCE_LABEL = "pyswarm.copy-of"
"""On a copied secret or config: the id of the original. Swarm never changes the data that belongs to an id."""
_NODE_ID = re.compile(r"\s*node\.id\s*(==|!=)\s*(\S+)\s*", re.IGNORECASE)
_VXLAN_IDS = "com.docker.network.driver.overlay.vxlanid_list"
_NO_SPEC: api.ServiceSpec = {"Mode": {}, "TaskTemplate": {"ContainerSpec": {}}}


def original(state: State, name: str) -> api.ServiceSpec:
    """Return the spec of Swarm's service with its assigned ports, and without what `move` and `back` have changed."""
    service = state.swarm.services[name]
    return with_assigned_ports({**service, "Spec": unpinned(resumed(service["Spec"]))})


def origin(state: State, name: str) -> str:
    """Return a digest of the spec of Swarm's service. Scaling, restarting, stopping and pinning do not change it."""
    spec = original(state, name)
    spec["Mode"] = {"Replicated": {}} if "Replicated" in spec["Mode"] else spec["Mode"]
    fields = changes(_NO_SPEC, spec, state.swarm.network_names)
    versions = sorted(reference[ID_KEY[noun]] for noun, reference in file_references(spec))
    return hashlib.sha256(json.dumps([fields, versions], sort_keys=True).encode()).hexdigest()[:16]


def is_outdated(state: State, name: str) -> bool:
    """Return whether Swarm's service is active and has changed since its stopped copy was made."""
    return state.phase(name) is Phase.COPIED and origin_of(state.own.services[name]["Spec"]) != origin(state, name)


def translated(state: State, name: str) -> api.ServiceSpec:
    """Return the spec with which pyswarm runs Swarm's service. Objects that pyswarm lacks have their names as ids."""
    spec = original(state, name)
    names = state.swarm.network_names
    for network in network_references(spec):
        network["Target"] = names.get(network["Target"], network["Target"])
    for noun, reference in file_references(spec):
        copy = files_of(state.own, noun).get(reference[NAME_KEY[noun]])
        reference[ID_KEY[noun]] = copy["ID"] if copy else reference[NAME_KEY[noun]]
    placement = spec["TaskTemplate"].get("Placement") or {}
    if any(map(_NODE_ID.fullmatch, placement.get("Constraints") or ())):
        nodes = matching_nodes(state)
        placement["Constraints"] = [_with_node_id(constraint, nodes) for constraint in placement["Constraints"]]
    return spec


def node_id_constraints(spec: api.ServiceSpec) -> Iterator[re.Match[str]]:
    """Yield the spec's constraints on node.id. Their groups are the operator and the id."""
    return filter(None, map(_NODE_ID.fullmatch, (spec["TaskTemplate"].get("Placement") or {}).get("Constraints") or ()))


def _with_node_id(constraint: str, nodes: Mapping[str, api.Node]) -> str:
    match = _NODE_ID.fullmatch(constraint)
    return constraint.replace(match[2], nodes[match[2]]["ID"]) if match and match[2] in nodes else constraint


def with_assigned_ports(service: api.Service) -> api.ServiceSpec:
    """Return the service's spec with the numbers that Swarm has chosen for published ports, which clients know."""
    spec = deepcopy(service["Spec"])
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    stated = {(port.get("Protocol"), port.get("PublishedPort")) for port in ports}
    assigned = [
        port
        for port in (service.get("Endpoint") or {}).get("Ports") or ()
        if (port.get("Protocol"), port.get("PublishedPort")) not in stated
    ]
    for port in ports:
        for other in assigned if not port.get("PublishedPort") else ():
            if all(other.get(key) == value for key, value in port.items() if value):
                port["PublishedPort"] = other["PublishedPort"]
                assigned.remove(other)
                break
    return spec


def files_of(cluster: ClusterState, noun: str) -> Mapping[str, api.Secret]:
    """Return the cluster's secrets or configs."""
    return cluster.secrets if noun == "secret" else cluster.configs


def network_references(spec: api.ServiceSpec) -> list[api.NetworkReference]:
    """Return the service's references to networks. Old clients have put them outside the task template."""
    return spec["TaskTemplate"].get("Networks") or spec.get("Networks") or []


def network_body(network: api.Network) -> api.NetworkSpec:
    """Return the request that creates a network like Swarm's, but with subnets and a VXLAN id of its own."""
    ipam = network.get("IPAM") or {}
    return omit_none(
        Name=network["Name"],
        Driver=network.get("Driver"),
        Scope=network.get("Scope"),
        Labels=network.get("Labels"),
        Internal=network.get("Internal"),
        Attachable=network.get("Attachable"),
        EnableIPv4=network.get("EnableIPv4"),
        EnableIPv6=network.get("EnableIPv6"),
        ConfigFrom=network.get("ConfigFrom"),
        Options={key: value for key, value in (network.get("Options") or {}).items() if key != _VXLAN_IDS},
        IPAM={"Driver": ipam.get("Driver"), "Options": ipam.get("Options")},
    )


def fixed_subnets(swarm: ClusterState, network: api.Network) -> list[str]:
    """Return the subnets that a user has chosen for Swarm's network.

    Only tasks show the spec of a network. Without a task, a subnet counts as chosen if Swarm's pools cannot yield it.
    """
    for task in swarm.tasks:
        for attachment in task.get("NetworksAttachments") or ():
            if attachment["Network"]["ID"] == network["Id"]:
                return _subnets((attachment["Network"]["Spec"].get("IPAMOptions") or {}).get("Configs"))
    settings = swarm.settings
    stated, size = (settings.get("DefaultAddrPool"), settings.get("SubnetSize")) if settings else (None, 0)
    pools = [ip_network(pool, strict=False) for pool in stated or ["10.0.0.0/8"]]
    return [
        str(subnet)
        for subnet in (ip_network(text, strict=False) for text in _subnets((network.get("IPAM") or {}).get("Config")))
        if subnet.prefixlen != (size or 24) or not any(map(subnet.overlaps, pools))
    ]


def _subnets(configs: Sequence[api.Subnet | api.AttachedSubnet] | None) -> list[str]:
    return [config["Subnet"] for config in configs or () if config.get("Subnet")]
