"""`stack ls`, `ps`, `services` and `config`."""

from collections import Counter

import click

from core.settings.labels import STACK
from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.task_list import print_tasks, task_flags
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.options import filters_of, listing_flags
from pyswarm.cli.service.listing import print_services
from pyswarm.cli.stack.flags import files_options, read_stack, stack_argument
from pyswarm.cli.stack.selection import SELECTION_HELP, select, selection_argument
from pyswarm.client.compose.output import compose_file
from pyswarm.client.connection import Client
from pyswarm.client.deployment.explanations import ttl_notes
from pyswarm.client.environments import stored_variables
from pyswarm.client.formatting import natural_sort_key
from pyswarm.client.lookups import resolve_node

LISTING = Listing(headings={"Name": "NAME", "Services": "SERVICES"}, raw={})


@command("ls", "List stacks.")
@click.option("--format", "template", default="", help="Format output using a Go template, or `json`.")
@click.pass_obj
def list_stacks(client: Client, template: str) -> None:
    services = client.get("/services", {"filters": {"label": {STACK: True}}})
    counts = Counter(service["Spec"]["Labels"][STACK] for service in services)
    rows = [Row(Name=name, Services=str(counts[name])) for name in sorted(counts, key=natural_sort_key)]
    print_listing(LISTING, rows, template, quiet=False)
    for line in ttl_notes(client) if LISTING.is_table(template, quiet=False) else ():
        print_text(line, err=True)


@command("services", "List the services in the stack.")
@stack_argument
@listing_flags
@click.pass_obj
def services(client: Client, stack: str, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    query = filters_of(filters)
    query.setdefault("label", {})[f"{STACK}={stack}"] = True
    found = client.get("/services", {"status": True, "filters": query})
    if found:
        print_services(found, template, quiet)
    else:
        print_text(f"Nothing found in stack: {stack}", err=True)


@command("ps", "List the tasks in the stack." + SELECTION_HELP)
@selection_argument
@task_flags
@click.pass_obj
def ps(client: Client, /, names: tuple[str, ...], filters: tuple[tuple[str, str], ...], **shown: FlagValue) -> None:
    query = filters_of(filters)
    if "node" in query:
        query["node"] = {resolve_node(client, reference): True for reference in query["node"]}
    selection = select(client, names)
    ids = {service["ID"]: True for service in selection.services}
    tasks = client.get("/tasks", {"filters": {**query, "service": ids}}) if ids else []
    if not tasks:
        raise click.ClickException(f"nothing found in stack: {selection.stack}")
    print_tasks(client, tasks, **shown)


@command("config", "Output the final config file, after doing merges and interpolations.")
@files_options
@click.option("--skip-interpolation", is_flag=True, help="Skip interpolation and output only merged config.")
@click.option("--stack", "name", default="", help="Use this stack's stored variables, and its release's files.")
@click.pass_obj
def config(client: Client, /, name: str, skip_interpolation: bool, **given: FlagValue) -> None:
    stored = stored_variables(client, name) if name else None
    stack = read_stack(given, name, interpolate=not skip_interpolation, stored=stored, client=client if name else None)
    click.echo(compose_file(stack, escape=not skip_interpolation), nl=False)
