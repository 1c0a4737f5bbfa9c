"""`stack deploy`, and its short form `deploy`."""

import os
import sys
from collections.abc import Mapping
from functools import partial

import click

from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.service.consent import offer_consent
from pyswarm.cli.stack.flags import (
    KEYS_HELP,
    deploy_options,
    files_options,
    keys_argument,
    options_of,
    read_stack,
    stack_argument,
    stack_option,
    warn_of_mistaken_stack,
)
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.deployment.checkout import is_in_ci
from pyswarm.client.deployment.deploy import deploy_stack
from pyswarm.client.deployment.desired import desired_stack
from pyswarm.client.deployment.releases import NOTHING_CHANGED, variables_for, with_cluster_settings
from pyswarm.client.deployment.routes import has_routes
from pyswarm.client.deployment.subset import chosen_part
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.lookups import objects_of
from pyswarm.client.retry import across_restarts

_IN_BACKGROUND = (
    "Since --detach=false was not specified, tasks will be created in the background.\n"
    "Under the release policy safe, which new clusters have, --detach=false is the default."
)


@command("deploy", "Deploy a new stack or update an existing stack." + KEYS_HELP)
@stack_argument
@keys_argument
@files_options
@deploy_options
@pass_waiting_client
def deploy(client: Client, /, stack: str, **given: FlagValue) -> None:
    _deploy(client, stack, given)


@command("deploy", "Deploy the project in this folder, like `pyswarm stack deploy`." + KEYS_HELP)
@keys_argument
@stack_option
@files_options
@deploy_options
@pass_waiting_client
def deploy_project(client: Client, /, stack: str, **given: FlagValue) -> None:
    _deploy(client, stack, given)


def _deploy(client: Client, stack: str, given: Mapping[str, FlagValue]) -> None:
    options, console = options_of(given), Console(given["quiet"])
    if given["detach"] and options.wait:
        raise click.UsageError("--timeout and --rollback-on-failure cannot be used with --detach")
    options = with_cluster_settings(client, options, console)
    stored = variables_for(client, stack, options, console, intent="deploy")
    files = read_stack(given, stack, wanted=options.services, stored=stored)
    warn_of_mistaken_stack(client, files)
    desired = across_restarts(
        lambda: desired_stack(client, files, stack, options, console), NOTHING_CHANGED, console.warn
    )
    desired = chosen_part(client, desired, options.services, console)
    offer_consent(client, desired.services)
    if given["detach"] is None and (options.is_safe or has_routes(desired.services)):
        options = options._replace(wait=True)
    if not options.wait and given["detach"] is None:
        click.echo(_IN_BACKGROUND, err=True)
    if sys.stdin.isatty() and sys.stderr.isatty() and not is_in_ci(os.environ):
        options = options._replace(ask=partial(click.confirm, default=True, err=True))
    deploy_stack(client, desired, options, console)
    if not options.wait and any(map(named_volumes, desired.services)):
        print_problems_of(client, objects_of(client, "services", stack))
