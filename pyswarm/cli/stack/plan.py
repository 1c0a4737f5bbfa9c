"""`stack plan`."""

from collections.abc import Collection, Mapping
from functools import partial

import click

from core.errors import PyswarmError
from core.settings.socket_mounts import service_notes
from pyswarm.cli.output.printing import print_lines, print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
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
from pyswarm.cli.volume.notes import print_plan
from pyswarm.client.compose.hidden_values import hiding
from pyswarm.client.connection import Client
from pyswarm.client.deployment.data_checks import data_reads
from pyswarm.client.deployment.desired import desired_stack, with_placeholder_ids
from pyswarm.client.deployment.first_reads import prefetch_stack
from pyswarm.client.deployment.plan import plan_stack
from pyswarm.client.deployment.promotion import with_promoted_images
from pyswarm.client.deployment.releases import variables_for, with_cluster_settings
from pyswarm.client.deployment.subset import chosen_part
from pyswarm.client.errors import CannotConnect
from pyswarm.common import api

CHANGES = 2
"""The exit code if `deploy` would change anything."""

show_values_option = click.option(
    "--show-values", is_flag=True, help="Also print values that may be passwords: variables, commands, driver options."
)


@command(
    "plan", "Show what `deploy` would change with the same flags. The exit code is 2 if there are changes." + KEYS_HELP
)
@stack_argument
@keys_argument
@files_options
@deploy_options
@show_values_option
@click.pass_context
def plan(ctx: click.Context, /, stack: str, **given: FlagValue) -> None:
    _plan(ctx, stack, given)


@command("plan", "Show what `pyswarm deploy` would change. The exit code is 2 if there are changes." + KEYS_HELP)
@keys_argument
@stack_option
@files_options
@deploy_options
@show_values_option
@click.pass_context
def plan_project(ctx: click.Context, /, stack: str, **given: FlagValue) -> None:
    _plan(ctx, stack, given)


def _plan(ctx: click.Context, stack: str, given: Mapping[str, FlagValue]) -> None:
    client: Client = ctx.obj
    with client.remembering():
        has_changes = _print_plan(client, stack, given)
    if has_changes:
        ctx.exit(CHANGES)


def _print_plan(client: Client, stack: str, given: Mapping[str, FlagValue]) -> bool:
    """Print the plan, and return whether it has changes."""
    options, console = options_of(given), Console()
    piped = read_piped(given)
    try:
        prefetch_stack(client, stack, "dry-run")
        options = with_cluster_settings(client, options, console)
    except CannotConnect:
        _print_errors_of_files(given, stack, options.services, piped)
        raise
    stored = variables_for(client, stack, console, intent="dry-run")
    files = read_stack(given, stack, wanted=options.services, stored=stored, piped=piped, client=client)
    warn_of_mistaken_stack(client, files)
    with hiding(files.hidden):
        desired = desired_stack(client, files, stack, options, console, "dry-run", partial(data_reads, client, options))
        desired = chosen_part(client, desired, options.services, console)
        desired = with_promoted_images(client, desired, options, console)
        lines = plan_stack(client, desired, options, console, given["show_values"])
    print_lines(lines or ["No changes."])
    # Scripts compare standard output with `No changes.`
    print_plan(client, with_placeholder_ids(desired.services), err=not lines)
    for note in desired.notes:
        print_text(note, err=True)
    for service in desired.services:
        _print_socket_notes(service)
    return bool(lines)


def _print_errors_of_files(given: Mapping[str, FlagValue], stack: str, wanted: Collection[str], piped: str) -> None:
    """Print what can be checked without a cluster."""
    try:
        read_stack(given, stack, wanted=wanted, piped=piped)
    except PyswarmError as error:
        print_text(error.message, err=True)
        print_text("The files were read without the variables that the cluster may store.", err=True)


def _print_socket_notes(service: api.ServiceSpec) -> None:
    container = service["TaskTemplate"]["ContainerSpec"]
    sources = [mount["Source"] for mount in container.get("Mounts") or () if mount["Type"] == "bind"]
    for note in service_notes(service["Name"], container.get("Labels") or {}, sources):
        print_text(note, err=True)
