"""Compares the networks in a stack's files with those in the cluster. The settings of a network cannot change."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Literal

from core.settings.network_options import ENCRYPTED, is_encrypted
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, object_name
from pyswarm.client.compose.networks import demanded_protections, network_body
from pyswarm.client.compose.section import Section
from pyswarm.common import api

_FLAGS: Mapping[str, Literal["Internal", "Attachable", "EnableIPv6"]] = {
    "internal": "Internal",
    "attachable": "Attachable",
    "enable_ipv6": "EnableIPv6",
}


def check_networks(stack: Stack, name: str, existing: Sequence[api.Network]) -> Iterator[str]:
    """Yield a warning for each setting that an existing network does not have.

    Raises StackError if a network must be internal or encrypted, but is not.
    """
    networks = {network["Name"]: network for network in existing if network.get("Scope") == "swarm"}
    for key, table in stack.networks.items():
        definition = Section(table, f"networks.{key}")
        network = networks.get(object_name(name, key, definition))
        if network is None:
            continue
        advice = (
            "a network cannot be changed: give it another name in the file, or remove its services and run "
            f"`pyswarm network rm {network['Name']}`"
        )
        if is_external(definition):
            advice = "remove this key to use the network as it is, or name another one"
        fulfils = {"internal": network["Internal"], "driver_opts": is_encrypted(network["Options"] or {})}
        for setting, demand in demanded_protections(definition).items():
            if not fulfils[setting]:
                definition.fail(setting, f"network {network['Name']} exists and is not {demand}; {advice}")
        if not is_external(definition) and (
            different := ", ".join(_differences(network_body(stack, name, key), network))
        ):
            yield f"{table.place}: {definition.path}: the existing network differs in {different}; {advice}\n"


def _differences(wanted: api.NetworkSpec, network: api.Network) -> Iterator[str]:
    yield from (key for key, field in _FLAGS.items() if wanted[field] != network[field])
    if not _normal(wanted["Options"] or {}).items() <= {ENCRYPTED: False, **_normal(network["Options"] or {})}.items():
        yield "driver_opts"
    subnets = {config.get("Subnet") for config in network["IPAM"]["Config"]}
    stated = {config.get("Subnet", "").lower() for config in wanted.get("IPAM", {}).get("Config", ())}
    if stated - subnets - {""}:
        yield "ipam"


def _normal(options: Mapping[str, str]) -> Mapping[str, object]:
    """Return the options with one value for each meaning of `encrypted`."""
    return {**options, ENCRYPTED: is_encrypted(options)} if ENCRYPTED in options else options
