"""`pyswarm context`: named lists of managers that commands reach through SSH."""

from dataclasses import replace

import click
from click.shell_completion import CompletionItem

from core.errors import AlreadyExists, FailedPrecondition, PyswarmError
from pyswarm.cli.output.printing import Listing, print_inspected, print_listing, print_text
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import Completions, Decorator, Group, command
from pyswarm.cli.parsing.host import context_name
from pyswarm.cli.parsing.options import format_option, inspect_format_option, quiet_option
from pyswarm.client.contexts import DEFAULT, Context, Contexts, checked_hosts
from pyswarm.client.errors import fail_if
from pyswarm.common.socket_path import CONTEXT_VARIABLE, HOST_VARIABLE

context = Group(
    "context",
    {
        "create": (__name__, "create", "Create a context"),
        "inspect": (__name__, "inspect", "Display detailed information on one or more contexts"),
        "ls": (__name__, "list_contexts", "List contexts"),
        "rm": (__name__, "remove", "Remove one or more contexts"),
        "show": (__name__, "show", "Print the name of the current context"),
        "update": (__name__, "update", "Update a context"),
        "use": (__name__, "use", "Set the current context"),
    },
    help="Manage contexts. A context names the managers of a cluster; commands use one that works.",
)
_CONTEXTS = Listing(
    headings={"Name": "NAME", "Description": "DESCRIPTION", "Hosts": "HOSTS", "Current": "CURRENT"},
    raw={"name": "Name", "description": "Description", "hosts": "Hosts", "current": "Current"},
    table="{{.Name}}\t{{.Current}}\t{{.Hosts}}\t{{.Description}}",
    quiet="{{.Name}}",
)


def _complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    return [CompletionItem(name) for name in Contexts().names() if name.startswith(incomplete)]


def _names(required: bool) -> Decorator:
    metavar = "CONTEXT [CONTEXT...]" if required else "[CONTEXT...]"
    return click.argument("names", metavar=metavar, nargs=-1, required=required, shell_complete=_complete)


_name = click.argument("name", metavar="CONTEXT", shell_complete=_complete)


@command("create", "Create a context. Each HOST is a manager of the same cluster, like ssh://root@192.0.2.1.")
@click.argument("name", metavar="CONTEXT")
@click.argument("hosts", metavar="HOST [HOST...]", nargs=-1, required=True)
@click.option("--description", default="", help="Description of the context.")
def create(name: str, hosts: tuple[str, ...], description: str) -> None:
    contexts = Contexts()
    if name in contexts.names():
        raise AlreadyExists(f"context {name} exists: choose another name, or change it with `pyswarm context update`")
    contexts.save(Context(name, checked_hosts(list(hosts)), description))
    click.echo(name)


@command("update", "Update a context. It also forgets which cluster its hosts belonged to.")
@_name
@click.option("--host-add", multiple=True, metavar="HOST", help="Add a manager.")
@click.option("--host-rm", multiple=True, metavar="HOST", help="Remove a manager.")
@click.option("--description", help="Description of the context.")
def update(name: str, host_add: tuple[str, ...], host_rm: tuple[str, ...], description: str | None) -> None:
    contexts = Contexts()
    stored = contexts.get(name)
    removed = [host for text in host_rm for host in checked_hosts([text])]
    fail_if(
        [
            f"context {name} has no host {host}, only {', '.join(stored.hosts)}"
            for host in removed
            if host not in stored.hosts
        ]
    )
    hosts = checked_hosts([*(host for host in stored.hosts if host not in removed), *host_add])
    contexts.save(replace(stored, hosts=hosts, description=stored.description if description is None else description))
    click.echo(name)


@command("use", f"Set the context of later commands. The context `{DEFAULT}` is this machine's daemon.")
@_name
@click.pass_context
def use(ctx: click.Context, name: str) -> None:
    select_context(ctx, name)
    click.echo(name)


def select_context(ctx: click.Context, name: str) -> None:
    """Make `name` the current context, and warn if the environment overrides it."""
    Contexts().use(name)
    if context_name(ctx) != name:
        click.echo(
            f"WARNING: the context {name} is not used while {HOST_VARIABLE}, {CONTEXT_VARIABLE} or a flag selects "
            "another daemon.",
            err=True,
        )


@command("show", "Print the name of the current context.")
@click.pass_context
def show(ctx: click.Context) -> None:
    print_text(context_name(ctx) or DEFAULT)


@command("ls", "List contexts.")
@format_option
@quiet_option
@click.pass_context
def list_contexts(ctx: click.Context, template: str, quiet: bool) -> None:
    contexts, current, rows = Contexts(), context_name(ctx), []
    for name in contexts.names():
        try:
            found = contexts.get(name)
        except PyswarmError as error:
            found = Context(name, (), error.message)
        mark = "*" if name == current else ""
        rows.append(Row(Name=name, Current=mark, Hosts=",".join(found.hosts), Description=found.description))
    print_listing(_CONTEXTS, rows, template, quiet)


@command("inspect", "Display detailed information on one or more contexts (default: the current one).")
@_names(required=False)
@inspect_format_option
@click.pass_context
def inspect(ctx: click.Context, names: tuple[str, ...], template: str) -> None:
    found = map(Contexts().get, names or [context_name(ctx) or DEFAULT])
    shown = [{"Name": each.name, "Description": each.description, "Hosts": list(each.hosts)} for each in found]
    print_inspected(shown, template)


@command("rm", "Remove one or more contexts. Their clusters are not changed.")
@_names(required=True)
@click.option("-f", "--force", is_flag=True, help="Remove the current context too.")
def remove(names: tuple[str, ...], force: bool) -> None:
    contexts, errors = Contexts(), []
    for name in names:
        try:
            if name == contexts.current() != DEFAULT and not force:
                raise FailedPrecondition(f"context {name} is in use: add --force, or first use another one")
            contexts.remove(name)
            click.echo(name)
        except PyswarmError as error:
            errors.append(error.message)
    fail_if(errors)
