"""The arguments `[STACK] [SERVICE...]` of the commands for a deployed stack."""

from collections.abc import Sequence
from typing import NamedTuple

import click

from core.words import shortened
from pyswarm.cli.parsing.completion import complete_stack_or_services
from pyswarm.cli.parsing.short_names import full_name, name_in, short_names, stack_of
from pyswarm.cli.stack.flags import default_stack
from pyswarm.client.connection import Client
from pyswarm.client.lookups import filters_for, name_of, objects_of
from pyswarm.common import api

SELECTION_HELP = (
    "\n\nSTACK defaults to the project in this folder. SERVICE is a name such as web or shop_web. A first name that "
    "both a stack and a service have means the stack."
)
selection_argument = click.argument(
    "names", metavar="[STACK] [SERVICE...]", nargs=-1, shell_complete=complete_stack_or_services
)


class Selection(NamedTuple):
    stack: str
    services: Sequence[api.Service]
    is_whole_stack: bool = True

    @property
    def filters(self) -> dict[str, dict[str, bool]]:
        """The API's filters for the services."""
        if self.is_whole_stack:
            return filters_for(self.stack)
        return {"id": {service["ID"]: True for service in self.services}}

    @property
    def names(self) -> list[str]:
        """The names of the services; empty for the whole stack."""
        return [] if self.is_whole_stack else [name_of(service) for service in self.services]

    def require_services(self) -> None:
        if not self.services:
            raise click.ClickException(f"nothing found in stack: {self.stack}")


def select(client: Client, names: Sequence[str]) -> Selection:
    """Return the stack and the services that `names` mean. An unknown first name counts as an empty stack."""
    stack, *references = names or [default_stack({})]
    services = objects_of(client, "services", stack)
    if names and not services and (first := _service_called(client, names[0])):
        stack = stack_of(first)
        if not stack:
            raise click.ClickException(f"service {name_of(first)} is in no stack: see `pyswarm service --help`")
        references = [name_of(first), *references]
        services = objects_of(client, "services", stack)
    if not (references and services):
        return Selection(stack, services)
    deployed = [name_of(service) for service in services]
    wanted = {name_in(stack, reference, deployed) for reference in references}
    if unknown := wanted.difference(deployed):
        known = shortened(", ".join(sorted(short_names(services, stack))), 200)
        raise click.ClickException(f"stack {stack} has no service {min(unknown)}; it has {known}")
    return Selection(stack, [service for service in services if name_of(service) in wanted], is_whole_stack=False)


def _service_called(client: Client, reference: str) -> api.Service | None:
    """Return the service with this short or full name. The start of an id does not count."""
    name = full_name(client, reference)
    similar = client.get("/services", {"filters": {"name": [name]}})
    return next((service for service in similar if name_of(service) == name), None)
