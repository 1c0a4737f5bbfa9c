"""Short names of services: in the folder of the project shop, `web` means `shop_web`.

The loader of compose files takes long to import, so it is imported only for a name that no service has.
"""

import os
from collections.abc import Iterable, Sequence
from functools import cache

import click

from core.errors import InvalidArgument
from core.settings.labels import STACK
from core.text import printable
from pyswarm.client.compose.discovery import NoProject, may_be_in_project
from pyswarm.client.connection import Client
from pyswarm.client.lookups import name_of, services_by_name
from pyswarm.common import api
lazy from pyswarm.client.compose.load import project_name
lazy from pyswarm.client.compose.names import service_name


def full_name(client: Client, reference: str) -> str:
    """Return the full name for the short name of a service or task (`web.3`), and any other reference unchanged."""
    (name,) = full_names(client, [reference])
    return name


def full_names(client: Client, references: Sequence[str]) -> tuple[str, ...]:
    """Like `full_name`, for several references. The exact name of a service wins over a short name."""
    if not references or not may_be_in_project(os.environ):
        return tuple(references)
    similar = client.get("/services", {"filters": {"name": [_service_part(item) for item in references]}})
    exact = {name_of(service).lower() for service in similar}
    others = [item for item in references if _service_part(item).lower() not in exact]
    if not others:
        return tuple(references)
    try:
        stack = project_stack()
    except InvalidArgument as error:  # the reference may be an id, which needs no project
        _note_once(f"note: short names of services do not work here: {error.message}")
        return tuple(references)
    deployed = list(services_by_name(client, stack)) if stack else []
    return tuple(name_in(stack, item, deployed) if item in others else item for item in references)


def with_full_names(client: Client, filters: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the values of --filter, with full names for the key `service`."""
    return [(key, full_name(client, value) if key == "service" else value) for key, value in filters]


def name_in(stack: str, reference: str, deployed: Sequence[str]) -> str:
    """Return the full name if `reference` is short for one of the stack's `deployed` services, or for its task."""
    if reference in deployed:
        return reference
    parts = reference.split(".")
    for length in range(len(parts), 0, -1):  # a key in a compose file can have dots too
        name = service_name(stack, ".".join(parts[:length]))
        if name in deployed:
            return ".".join([name, *parts[length:]])
    return reference


def short_names(services: Iterable[api.Service], stack: str) -> list[str]:
    """Return the short names of those of `services` that belong to the stack."""
    own = (service for service in services if stack_of(service) == stack)
    return [name_of(service).removeprefix(f"{stack}_") for service in own]


def stack_of(service: api.Service) -> str:
    return (service["Spec"].get("Labels") or {}).get(STACK, "")


def project_stack() -> str:
    """Return the name of the working directory's project; empty if there is none. Raises InvalidArgument."""
    if not may_be_in_project(os.environ):
        return ""
    try:
        return project_name([], os.environ, "", ())
    except NoProject:
        return ""


def _service_part(reference: str) -> str:
    return reference.partition(".")[0]


@cache
def _note_once(text: str) -> None:
    click.echo(printable(text), err=True)
