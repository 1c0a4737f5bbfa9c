"""Converts the networks, secrets and configs of a stack to the bodies of API calls."""

import base64
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from core.limits import MAX_DATA
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, labelled, object_name
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.services import networks_of

Json = dict[str, Any]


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


def file_bodies(stack: Stack, name: str, kind: str) -> list[Json]:
    """Return the bodies for the stack's own secrets or configs (`kind`), with their data.

    The data comes from a file, from the compose file itself or from a variable. Raises StackError.
    """
    bodies = []
    for key, table in getattr(stack, kind).items():
        definition = Section(table, f"{kind}.{key}")
        if is_external(definition):
            continue
        data, limit = _data(definition, stack.variables), MAX_DATA[kind.removesuffix("s")]
        if not 0 < len(data) < limit:
            definition.fail("", f"the data has {len(data)} bytes: it needs at least 1, and less than {limit}")
        body: Json = {
            "Name": object_name(name, key, definition),
            "Labels": labelled(name, definition.mapping("labels")),
            "Data": base64.b64encode(data).decode(),
        }
        if definition.text("template_driver"):
            body["Templating"] = {"Name": definition.text("template_driver")}
        if definition.text("driver"):
            definition.fail("driver", "pyswarm has no drivers for secrets: use `file`")
        bodies.append(body)
    return bodies


def _data(definition: Section, environment: Mapping[str, str]) -> bytes:
    if "content" in definition:
        return definition.text("content").encode()
    if variable := definition.text("environment"):
        if variable not in environment:
            definition.fail("environment", f"the variable {variable} is not set")
        return environment[variable].encode()
    if not definition.text("file"):
        definition.fail("", "the data is missing: add `file:`, or `external: true` if the cluster has it already")
    try:
        return Path(definition.text("file")).read_bytes()
    except OSError as error:
        definition.fail("file", f"cannot read {definition.text('file')}: {error.strerror or error}")
