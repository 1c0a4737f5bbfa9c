"""Converts the networks of a stack, and the services' attachments to them, to the bodies of API calls."""

from typing import Any

from pyswarm.client.compose.document import Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, labelled, object_name, undefined
from pyswarm.client.compose.section import Section

Json = dict[str, Any]

DEFAULT_NETWORK = "default"
"""The network of services without the key `networks`."""
HOST_MODE = "host"
"""The only supported value of `network_mode`. Docker's command ignores this key."""
_NODE_NETWORKS = ("host", "bridge")
_NO_NETWORK = "none"
_NETWORK_NEEDED = "a service needs a network: to isolate it, use a network with `internal: true`"


def network_bodies(stack: Stack, name: str) -> tuple[list[Json], list[str]]:
    """Return the bodies for the networks that services use, and the names of networks that must exist already."""
    used = {key for service in stack.services.values() for key in networks_of(Section(service, ""))}
    bodies, external = [], []
    for key in sorted(used):
        place = next(iter(stack.services.values())).place
        definition = Section(stack.networks.get(key) or Table(place), f"networks.{key}")
        if is_external(definition):
            external.append(object_name(name, key, definition))
        else:
            bodies.append(_network(definition, object_name(name, key, definition), name))
    return bodies, external


def _network(definition: Section, full_name: str, stack: str) -> Json:
    if definition.flag("enable_ipv4") is False:
        definition.fail("enable_ipv4", "cannot be false: the cluster's networks use IPv4")
    body: Json = {
        "Name": full_name,
        "Driver": definition.text("driver") or "overlay",
        "Labels": labelled(stack, definition.mapping("labels")),
        "Options": definition.mapping("driver_opts"),
        "Internal": bool(definition.flag("internal")),
        "Attachable": bool(definition.flag("attachable")),
        "EnableIPv6": bool(definition.flag("enable_ipv6")),
    }
    ipam = definition.section("ipam")
    configs = [
        {
            "Subnet": item.text("subnet"),
            "IPRange": item.text("ip_range"),
            "Gateway": item.text("gateway"),
            "AuxiliaryAddresses": item.mapping("aux_addresses"),
        }
        for item in ipam.sections("config")
    ]
    if configs or ipam.text("driver"):
        present = [{key: value for key, value in config.items() if value} for config in configs]
        body["IPAM"] = {"Driver": ipam.text("driver") or "default", "Config": present}
    return body


def networks_of(service: Section) -> list[str]:
    if service.text("network_mode") == HOST_MODE:
        return []
    return list(service.table.get("networks") or [DEFAULT_NETWORK])


def is_on_host_network(service: Section, stack: Stack) -> bool:
    """Return whether the service uses the nodes' own network. Such a service needs no published ports."""
    definitions = {key: Section(stack.networks[key], "") for key in networks_of(service) if key in stack.networks}
    external = {object_name("", key, item) for key, item in definitions.items() if is_external(item)}
    return "host" in external or service.text("network_mode") == HOST_MODE


def attachments(service: Section, stack: Stack, name: str, key: str) -> list[Json]:
    """Return the network attachments of the service `key` of the stack `name`."""
    if service.text("network_mode") == HOST_MODE:
        return [{"Target": HOST_MODE}]
    if service.text("network_mode") == _NO_NETWORK:
        service.fail("network_mode", _NETWORK_NEEDED)
    found = []
    for network in networks_of(service):
        if network not in stack.networks and network != DEFAULT_NETWORK:
            service.fail("networks", undefined(network, "networks", stack.networks))
        own = service.section("networks").section(network)
        definition = Section(stack.networks.get(network) or type(own.table)(own.table.place), f"networks.{network}")
        target = object_name(name, network, definition)
        if target == _NO_NETWORK:
            service.fail("networks", _NETWORK_NEEDED)
        aliases = own.texts("aliases") + ([] if target in _NODE_NETWORKS else [key])
        fields = {"Target": target, "Aliases": aliases, "DriverOpts": own.mapping("driver_opts")}
        found.append({field: value for field, value in fields.items() if value})
    return sorted(found, key=lambda item: str(item["Target"]))
