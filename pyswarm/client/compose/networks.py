"""Converts the networks of a stack, and the services' attachments to them, to the bodies of API calls."""

import re
from collections.abc import Iterator

from core.host_addresses import ANY_IPV4
from core.settings.network_options import ENCRYPTED, MTU, is_encrypted
from core.settings.sidecars import NETWORK
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.fixed_addresses import fixed_address, subnets_in_use
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, labelled, object_name, scoped, service_name, undefined
from pyswarm.client.compose.section import Section
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

DEFAULT_NETWORK = "default"
"""The network of services without the key `networks`."""
HOST_MODE, NO_NETWORK = "host", "none"
MODES = (HOST_MODE, NO_NETWORK)
"""The supported values of `network_mode`. Docker's command ignores this key."""
_BRIDGE, _OVERLAY = "bridge", "overlay"
_BRIDGE_OPTIONS = re.compile(r"com\.docker\.network\.(bridge\.|enable_ipv6)")
"""Only a bridge has these, whichever driver the file names."""
HOST_BINDING = "com.docker.network.bridge.host_binding_ipv4"
HARMLESS_BRIDGE_OPTIONS = (
    *(f"com.docker.network.bridge.{name}" for name in ("name", "default_bridge", "trusted_host_interfaces")),
    *(f"com.docker.network.{name}" for name in ("enable_ipv6", "container_iface_prefix")),
)
_ALWAYS_ON = ("com.docker.network.bridge.enable_icc", "com.docker.network.bridge.enable_ip_masquerade")
_NODE_NETWORKS = (HOST_MODE, _BRIDGE)


def network_bodies(stack: Stack, name: str) -> tuple[list[api.NetworkSpec], list[str]]:
    """Return the bodies for the networks that services use, and the names of networks that must exist already."""
    bodies, external = [], []
    attached = [service for key, service in _services(stack) if not shares_network(stack, key)]
    for key in sorted({key for service in attached for key in networks_of(service)}):
        definition = definition_of(stack, key)
        if is_external(definition):
            external.append(object_name(name, key, definition))
        else:
            bodies.append(network_body(stack, name, key))
    for key, service in _services(stack):
        if service.text("network_mode") == NO_NETWORK:
            isolated: api.NetworkSpec = {"Name": _isolated(name, key), "Driver": _OVERLAY, "Internal": True}
            bodies.append({**isolated, "Labels": labelled(name, {})})
    return bodies, external


def network_body(stack: Stack, name: str, key: str) -> api.NetworkSpec:
    """Return the body for the network `key` of the stack `name`. A bridge network becomes an overlay network."""
    definition = definition_of(stack, key)
    driver, attachable = definition.text("driver") or _OVERLAY, definition.flag("attachable")
    if driver not in (_BRIDGE, _OVERLAY):
        definition.fail("driver", f"{driver} networks do not span nodes: use overlay, or `network_mode: host`")
    if definition.flag("enable_ipv4") is False:
        definition.fail("enable_ipv4", "cannot be false: the cluster's networks use IPv4")
    options = {
        option: value
        for option, value in definition.mapping("driver_opts").items()
        if option not in bridge_options(definition)
    }
    body: api.NetworkSpec = {
        "Name": object_name(name, key, definition),
        "Driver": _OVERLAY,
        "Labels": labelled(name, definition.mapping("labels")),
        "Options": options,
        "Internal": bool(definition.flag("internal")),
        "Attachable": driver == _BRIDGE if attachable is None else attachable,  # any container can join a bridge
        "EnableIPv6": bool(definition.flag("enable_ipv6")),
    }
    ipam = definition.section("ipam")
    configs = [_subnet(item, stack, name, key) for item in subnets_in_use(definition)]
    if configs or ipam.text("driver"):
        body["IPAM"] = {"Driver": ipam.text("driver") or "default", "Config": configs}
    return body


def bridge_options(definition: Section) -> list[str]:
    """Return the driver options of a bridge network that an overlay network lacks."""
    driver = definition.text("driver")
    options = [option for option in definition.mapping("driver_opts") if option not in (MTU, ENCRYPTED)]
    return [option for option in options if driver == _BRIDGE or _BRIDGE_OPTIONS.match(option)]


def is_harmless_to_ignore(options: Section, option: str) -> bool:
    """Return whether a network without this option of a bridge lets no more traffic pass. An unknown option may."""
    if option in _ALWAYS_ON:
        return options.text(option).lower() in ("true", "1")
    return option in HARMLESS_BRIDGE_OPTIONS


def host_binding(service: Section, stack: Stack) -> str:
    """Return the host address that the service's networks set for ports without one; empty if they set none."""
    options = (definition_of(stack, key).section("driver_opts") for key in networks_of(service))
    addresses = {item.host_address(HOST_BINDING) for item in options} - {"", ANY_IPV4}  # Docker's default
    if len(addresses) > 1:
        service.fail("ports", "its networks differ in host_binding_ipv4: write the address, like 127.0.0.1:8080:80")
    return min(addresses, default="")


def _subnet(config: Section, stack: Stack, name: str, network: str) -> api.Subnet:
    """Return an item of `ipam.config`. It reserves fixed addresses, which other services could otherwise get first."""
    reserved = config.mapping("aux_addresses")
    if ":" not in config.text("subnet"):
        for key, service in _services(stack):
            if address := fixed_address(service, network, definition_of(stack, network)):
                reserved = {**reserved, service_name(name, key): address}
    return omit_zero(
        Subnet=config.text("subnet"),
        IPRange=config.text("ip_range"),
        Gateway=config.text("gateway"),
        AuxiliaryAddresses=reserved,
    )


def definition_of(stack: Stack, key: str) -> Section:
    """Return the settings of a network. They are empty if the files do not define it."""
    empty = Table(next(iter(stack.services.values())).place)
    return Section(stack.networks.get(key) or empty, f"networks.{key}")


def networks_of(service: Section) -> list[str]:
    if service.text("network_mode") in MODES:
        return []
    return list(service.table.get("networks") or [DEFAULT_NETWORK])


def shares_network(stack: Stack, key: str) -> bool:
    """Return whether the service `key` is a sidecar in the network namespace of its main service."""
    return key in stack.sidecars and NETWORK in stack.sidecars[key].shares


def is_on_host_network(service: Section, stack: Stack) -> bool:
    """Return whether the service uses the nodes' own network. Such a service needs no published ports."""
    definitions = {key: definition_of(stack, key) for key in networks_of(service)}
    external = {object_name("", key, item) for key, item in definitions.items() if is_external(item)}
    return HOST_MODE in external or service.text("network_mode") == HOST_MODE


def attachments(service: Section, stack: Stack, name: str, key: str) -> list[api.NetworkReference]:
    """Return the network attachments of the service `key` of the stack `name`."""
    if shares_network(stack, key):
        return []
    if service.text("network_mode") == HOST_MODE:
        return [{"Target": HOST_MODE}]
    if service.text("network_mode") == NO_NETWORK:
        if service.table.get("ports"):
            service.fail("ports", f"a service with `network_mode: {NO_NETWORK}` has no ports: remove one of the keys")
        return [{"Target": _isolated(name, key)}]
    found: list[api.NetworkReference] = []
    for network in networks_of(service):
        if network not in stack.networks and network != DEFAULT_NETWORK:
            service.fail("networks", undefined(network, "networks", stack.networks))
        own, definition = service.section("networks").section(network), definition_of(stack, network)
        target = object_name(name, network, definition)
        if target == NO_NETWORK:
            service.fail("networks", f"to isolate the service, use `network_mode: {NO_NETWORK}`")
        aliases = own.texts("aliases")
        if target not in _NODE_NETWORKS:
            aliases = [*aliases, key]
            aliases += [alias for alias in _further_names(stack, key, network) if alias not in aliases]
        address = fixed_address(service, network, definition)
        found.append(
            omit_zero(Target=target, Aliases=aliases, DriverOpts=own.mapping("driver_opts"), IPv4Address=address)
        )
    return sorted(found, key=lambda item: item["Target"])


def links_of(service: Section) -> Iterator[tuple[str, str]]:
    """Yield the other service and the alias of each link that has an alias."""
    for link in service.texts("links"):
        target, _, alias = link.partition(":")
        if alias and alias != target:
            yield target, alias


def is_ambiguous(stack: Stack, target: str, alias: str) -> bool:
    """Return whether `alias` also stands for another service than `target`. All services of a network see an alias."""
    return any(
        (key != target and alias in (key, service.text("container_name")))
        or any(other != target and name == alias for other, name in links_of(service))
        for key, service in _services(stack)
    )


def _further_names(stack: Stack, key: str, network: str) -> list[str]:
    """Return the service's `container_name`, and its aliases in the links of the network's services."""
    names = {
        alias
        for _, service in _services(stack)
        for target, alias in links_of(service)
        if target == key and network in networks_of(service)
    }
    return sorted((names | {stack.services[key].get("container_name", "")}) - {""})


def _isolated(name: str, key: str) -> str:
    """Return the name of the internal network in which a service with `network_mode: none` is alone."""
    return scoped(name, f"{key}_isolated")


def _services(stack: Stack) -> Iterator[tuple[str, Section]]:
    return ((key, Section(table, f"services.{key}")) for key, table in stack.services.items())


def demanded_protections(definition: Section) -> dict[str, str]:
    """Return the keys that an existing network must fulfil, even an external one, each with what it demands."""
    demands = {}
    if definition.flag("internal"):
        demands["internal"] = "internal"
    if is_encrypted(definition.mapping("driver_opts")):
        demands["driver_opts"] = "encrypted"
    return demands
