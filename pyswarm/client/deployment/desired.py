"""Reads compose files, and looks up a stack's objects in the cluster."""

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from typing import Any, NamedTuple, TypeVar

import click

from core.errors import InvalidArgument
from core.host_addresses import PortHolders, with_address
from core.labels import STACK
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.cli.service.checks import check_services
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.load import Stack, load
from pyswarm.client.compose.names import is_external, object_name, scoped
from pyswarm.client.compose.objects import file_bodies, network_bodies
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.services import is_on_host_network, service_body
from pyswarm.client.compose.unsupported import check
from pyswarm.client.connection import Client, Json
from pyswarm.client.deployment.existing_networks import check_networks
from pyswarm.client.deployment.port_order import port_holders, published_ports
from pyswarm.client.deployment.service_calls import check_host_addresses
from pyswarm.client.inputs.files import read_all

F = TypeVar("F", bound=Callable[..., Any])

NOUNS = ("secret", "config")
complete_stacks = complete_names(
    "/services", lambda service: filter(None, [(service["Spec"]["Labels"] or {}).get(STACK)])
)
stack_argument = click.argument("stack", shell_complete=complete_stacks)


def files_options(command: F) -> F:
    files = click.option(
        "-c",
        "--compose-file",
        "files",
        multiple=True,
        type=click.Path(),
        help='Path to a Compose file, or "-" for stdin.',
    )
    profiles = click.option("--profile", "profiles", multiple=True, help="Include services with this profile.")
    return files(profiles(command))


def read_stack(files: tuple[str, ...], profiles: tuple[str, ...], interpolate: bool = True) -> Stack:
    """Return the stack that the Compose files describe. Print warnings to standard error."""
    paths = [path for text in files for path in text.split(",")]
    if not paths:
        raise click.ClickException("specify a Compose file (with --compose-file)")
    given = read_all(sys.stdin.buffer, "the compose file") if "-" in paths else ""
    stack = load(paths, os.environ, given, profiles, interpolate)
    for warning in (*stack.warnings, *check(stack)):
        print_text(warning, err=True)
    return stack


class Wanted(NamedTuple):
    """The bodies of the API calls that create a stack's objects."""

    networks: list[Json]
    external_networks: list[str]
    files: dict[str, list[Json]]
    services: list[Json]


def wanted_objects(client: Client, stack: Stack, name: str, prune: bool) -> Wanted:
    """Return the stack's objects, or raise an error for the first mistake in the files. The cluster is not changed.

    Warnings go to standard error.

    `prune` is true if services that are no longer in the files will be removed.
    """
    if not name.strip() or name != name.strip("'\""):
        raise InvalidArgument(f"invalid stack name: {name!r}")
    if not stack.services:
        raise InvalidArgument("the files describe no services: add the section `services`")
    networks, external = network_bodies(stack, name)
    files = {noun: file_bodies(stack, name, f"{noun}s") for noun in NOUNS}
    wanted = Wanted(networks, external, files, [service_body(stack, name, key) for key in stack.services])
    for service in wanted.services:
        check_host_addresses(client, service)
    _check_external(client, stack, wanted, name)
    for warning in check_networks(stack, name, client.get("/networks") if stack.networks else ()):
        print_text(warning, err=True)
    existing = client.get("/services")
    _check_existing(stack, wanted, name, existing)
    _check_ports(stack, name, prune, existing)
    port_holders(wanted.services, {service["Spec"]["Name"]: service for service in existing})  # raises InvalidArgument
    check_services(client, with_placeholder_ids(wanted.services))
    return wanted


def add_ids(service: Json, id_of: Callable[[str, str], str]) -> None:
    """Add the ids of the service's secrets and configs.

    `id_of` gets a noun (`secret` or `config`) and a name. It returns the id.
    """
    for noun in NOUNS:
        kind = noun.capitalize()
        for reference in service["TaskTemplate"]["ContainerSpec"].get(f"{kind}s") or ():
            reference[f"{kind}ID"] = id_of(noun, reference[f"{kind}Name"])


def with_placeholder_ids(services: Sequence[Json]) -> Sequence[Json]:
    """Return copies for API calls that change nothing. New secrets and configs have no ids yet, so use their names."""
    copies = deepcopy(services)
    for service in copies:
        add_ids(service, lambda noun, item: item)
    return copies


def filters_for(stack: str) -> dict[str, dict[str, bool]]:
    return {"label": {f"{STACK}={stack}": True}}


def objects_of(client: Client, collection: str, stack: str) -> list[Json]:
    """`collection` is `services`, `tasks`, `networks`, `secrets` or `configs`."""
    found: list[Json] = client.get(f"/{collection}", {"filters": filters_for(stack)})
    return found


def services_of(client: Client, stack: str) -> list[Json]:
    """Raise click.ClickException if there are none."""
    found = objects_of(client, "services", stack)
    if not found:
        raise click.ClickException(f"nothing found in stack: {stack}")
    return found


def _check_external(client: Client, stack: Stack, wanted: Wanted, name: str) -> None:
    needed = _external(stack.networks, "networks", name)
    if used := needed.keys() & set(wanted.external_networks) - {"host", "bridge"}:
        scopes = {network["Name"]: network["Scope"] for network in client.get("/networks")}
        for network in sorted(used):
            if scopes.get(network) != "swarm":
                needed[network].fail(
                    "external",
                    f'network "{network}" is declared as external, but could not be found. You need to create a '
                    f"swarm-scoped network before the stack is deployed: pyswarm network create {network}",
                )
    for noun in NOUNS:
        needed = _external(getattr(stack, f"{noun}s"), f"{noun}s", name)
        if needed and (missing := needed.keys() - {item["Spec"]["Name"] for item in client.get(f"/{noun}s")}):
            needed[min(missing)].fail(
                "external",
                f"{noun} {min(missing)} is declared as external, but could not be found: "
                f"create it with `pyswarm {noun} create`",
            )


def _external(definitions: Mapping[str, Table], section: str, stack: str) -> dict[str, Section]:
    """Return the sections of external objects. The keys are the objects' names in the cluster."""
    found = [(key, Section(item, f"{section}.{key}")) for key, item in definitions.items()]
    return {object_name(stack, key, item): item for key, item in found if is_external(item)}


def _check_existing(stack: Stack, wanted: Wanted, name: str, existing: Sequence[Json]) -> None:
    """Raise StackError if a service's name is taken outside the stack, or if a service's mode would change."""
    specs = {service["Spec"]["Name"]: service["Spec"] for service in existing}
    for key, body in zip(stack.services, wanted.services, strict=True):
        spec, section = specs.get(body["Name"]), Section(stack.services[key], f"services.{key}")
        if spec is None:
            continue
        remove = f"remove it first: pyswarm service rm {body['Name']}"
        if (spec.get("Labels") or {}).get(STACK) != name:
            section.fail("", f"service {body['Name']} exists already and does not belong to the stack {name}; {remove}")
        if spec["Mode"].keys() != body["Mode"].keys():
            section.fail("deploy", f"the mode of service {body['Name']} cannot be changed; {remove}")


def _check_ports(stack: Stack, name: str, prune: bool, existing: Sequence[Json]) -> None:
    """Raise StackError if a service of the stack publishes the same port as another service.

    Several services may publish the same port in host mode. If `prune` is true, the stack's services that are no longer
    in the files do not count.
    """
    own = {scoped(name, key) for key in stack.services}
    held = PortHolders[tuple[str, str]]()
    for other in existing:
        spec = other["Spec"]
        if spec["Name"] in own or (prune and (spec.get("Labels") or {}).get(STACK) == name):
            continue
        for binding, mode in published_ports(other.get("Endpoint")).items():
            held.add(binding, (mode, spec["Name"]))
    for service, table in stack.services.items():
        section = Section(table, f"services.{service}")
        ports = [] if is_on_host_network(section, stack) else list(section.sections("ports"))
        numbered = [
            (port, (port.text("protocol").lower(), number, port.host_address("host_ip")))
            for port in ports
            if (number := port.whole("published"))
        ]
        for port, binding in numbered:
            for mode, holder in held.of(binding):
                if "ingress" in (mode, port.text("mode")):
                    shown = with_address(binding[2], binding[1])
                    port.fail("", f"port {shown} is already in use by service {holder}: publish another port")
        for port, binding in numbered:
            held.add(binding, (port.text("mode"), scoped(name, service)))
