"""The arguments that name services."""

import click

from pyswarm.cli.parsing.completion import complete_services

service_argument = click.argument("service", shell_complete=complete_services)
services_argument = click.argument(
    "services", metavar="SERVICE [SERVICE...]", nargs=-1, required=True, shell_complete=complete_services
)
