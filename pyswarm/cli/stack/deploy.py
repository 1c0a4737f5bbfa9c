"""`stack deploy`, and its short form `deploy`."""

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
    read_piped,
    read_stack,
    stack_argument,
    stack_option,
    warn_of_mistaken_stack,
)
from pyswarm.cli.volume.notes import print_problems_of
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.compose.hidden_values import hiding
from pyswarm.client.compose.load import Stack
from pyswarm.client.connection import Client
from pyswarm.client.deployment.data_checks import data_reads
from pyswarm.client.deployment.deploy import deploy_stack, prepare_deployment
from pyswarm.client.deployment.desired import DesiredStack, desired_stack
from pyswarm.client.deployment.first_reads import prefetch_stack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.promotion import with_promoted_images
from pyswarm.client.deployment.releases import NOTHING_CHANGED, variables_for, with_cluster_settings
from pyswarm.client.deployment.routes import has_routes
from pyswarm.client.deployment.subset import chosen_part
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.lookups import objects_of, objects_read
from pyswarm.client.retry import across_restarts
from pyswarm.client.volumes import problem_reads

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
    piped = read_piped(given)
    with client.remembering():
        prefetch_stack(client, stack, "deploy")
        options = with_cluster_settings(client, options, console)
        stored = variables_for(client, stack, console, intent="deploy")
        files = read_stack(given, stack, wanted=options.services, stored=stored, piped=piped, client=client)
        with hiding(files.hidden):
            desired = _checked_stack(client, stack, files, options, console)
            offer_consent(client, desired.services)
            options = _with_defaults(options, desired, given["detach"])
            prepared = prepare_deployment(client, desired, options, console)
    deploy_stack(client, prepared, options, console)
    if not options.wait and any(map(named_volumes, desired.services)):
        with client.remembering():
            client.prefetch([objects_read("services", stack), *problem_reads(desired.services)])
            print_problems_of(client, objects_of(client, "services", stack))


def _checked_stack(client: Client, stack: str, files: Stack, options: DeployOptions, console: Console) -> DesiredStack:
    warn_of_mistaken_stack(client, files)
    next_reads = partial(data_reads, client, options)
    desired = across_restarts(
        lambda: desired_stack(client, files, stack, options, console, "deploy", next_reads),
        NOTHING_CHANGED,
        console.warn,
    )
    desired = chosen_part(client, desired, options.services, console)
    return with_promoted_images(client, desired, options, console)


def _with_defaults(options: DeployOptions, desired: DesiredStack, detach: bool | None) -> DeployOptions:
    """Return `options` with the decision whether the command waits."""
    if detach is None and (options.is_safe or has_routes(desired.services)):
        options = options._replace(wait=True)
    if not options.wait and detach is None:
        click.echo(_IN_BACKGROUND, err=True)
    return options
