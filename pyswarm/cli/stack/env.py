"""`pyswarm env`: the variables that the cluster stores for a stack."""

import os
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import click

from core.errors import InvalidArgument
from core.settings.stacks import VARIABLE_NAME, check_size
from core.words import pluralize, shortened
from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.stack.flags import stack_option
from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.dotenv import Assignment, assignments, line_for
from pyswarm.client.compose.interpolation import PROJECT_NAME
from pyswarm.client.compose.project import read_file, with_dot_env
from pyswarm.client.compose.reader import shown
from pyswarm.client.connection import Client
from pyswarm.client.environments import change_variables, environment_of, stored_variables, undeployed_text
from pyswarm.client.inputs.files import MAX_PROJECT_FILE, read_all

env = Group(
    "env",
    {
        "export": (__name__, "export", "Print the variables with their values, as a .env file"),
        "import": (__name__, "import_file", "Store the variables of a .env file"),
        "ls": (__name__, "list_names", "List the names of the variables"),
        "set": (__name__, "set_values", "Add or change variables"),
        "unset": (__name__, "unset", "Remove variables"),
    },
    help="Keep a stack's variables in the cluster. Deployments then use them instead of the project's .env.",
)


@command("import", "Store the variables of FILE, or of standard input for -. Other stored variables stay.")
@click.argument("file", type=click.Path(allow_dash=True))
@stack_option
@click.option("--overwrite", is_flag=True, help="Also replace stored variables that have other values.")
@click.pass_obj
def import_file(client: Client, file: str, stack: str, overwrite: bool) -> None:
    text = read_all(sys.stdin.buffer, "the variables", MAX_PROJECT_FILE) if file == "-" else read_file(file)
    found = assignments(text, shown(file), {}, os.environ)
    values = {item.name: _complete_value(item) for item in found}
    if not values:
        raise click.ClickException(f"{shown(file)} has no variables: write lines like KEY=VALUE")
    _store(client, stack, values, overwrite)
    if derived := _listed([item.name for item in found if item.has_variables]):
        print_warnings([f"the variables in {derived} were replaced now: when one of them changes, set these again too"])


@command(
    "set",
    "Add or change variables.\n\nFor a NAME alone, the value is standard input without its last line end, or is asked "
    "for at a terminal. This keeps it out of the process list and the shell's history.",
)
@click.argument("arguments", metavar="NAME[=VALUE]...", nargs=-1, required=True)
@stack_option
@click.pass_obj
def set_values(client: Client, arguments: tuple[str, ...], stack: str) -> None:
    values = {}
    for argument in arguments:
        name, separator, value = argument.partition("=")
        if not re.fullmatch(VARIABLE_NAME, name) or (not separator and len(arguments) > 1):
            raise click.UsageError("write each variable like NAME=VALUE, or one NAME alone for standard input")
        values[name] = value if separator else _read_value(name)
    _store(client, stack, values, overwrites=True)


@command("unset", "Remove variables. Without any variable, deployments read the project's .env again.")
@click.argument("names", metavar="[NAME...]", nargs=-1)
@stack_option
@click.option("--all", "removes_all", is_flag=True, help="Remove all variables of the stack.")
@click.pass_obj
def unset(client: Client, names: Sequence[str], stack: str, removes_all: bool) -> None:
    if removes_all == bool(names):
        raise click.UsageError("name the variables, or use --all")
    stored = _required_variables(client, stack)
    if unknown := [name.partition("=")[0] for name in names if name not in stored]:
        raise click.ClickException(
            f"nothing was changed, because stack {stack} has no variable {_listed(unknown)}: "
            f"`pyswarm env ls --stack {stack}` lists the names"
        )
    removed = sorted(set(names or stored))
    change_variables(client, stack, {}, removed)
    _report(f"Removed {_listed(removed)} from stack {stack}.")
    if len(removed) == len(stored):
        print_text(f"Deployments of {stack} now read the project's .env again.")


@command("ls", "List the names of the stack's variables, and say which are not deployed yet.")
@stack_option
@click.pass_obj
def list_names(client: Client, stack: str) -> None:
    environment = environment_of(client, stack)
    for name in environment["Variables"]:
        print_text(name)
    if not environment["Variables"]:
        print_text(_has_none(stack), err=True)
    if text := undeployed_text(environment):
        print_text(f"note: {text}. `pyswarm plan` shows what a deployment changes", err=True)


@command("export", "Print the stack's variables with their values, in the format of .env.")
@stack_option
@click.pass_obj
def export(client: Client, stack: str) -> None:
    for name, value in _required_variables(client, stack).items():
        click.echo(line_for(name, value).encode())  # UTF-8 in every locale


def _store(client: Client, stack: str, values: Mapping[str, str], overwrites: bool) -> None:
    check_size(values)
    before = stored_variables(client, stack)
    changed = {name: value for name, value in values.items() if before.get(name) != value}
    if not changed:
        print_text("No changes.")
        return
    change_variables(client, stack, changed, overwrites=overwrites)
    _report(
        f"Stored {len(changed)} {pluralize(len(changed), 'variable')} for stack {stack}: {_listed(sorted(changed))}."
    )
    if not before:
        print_text(f"Deployments of {stack} now use only the stored variables, and no longer the project's .env.")
        _warn_of_unstored(values)
    if PROJECT_NAME in changed:
        print_warnings(
            [f"a stored {PROJECT_NAME} does not select the stack: write `name: {stack}` in the compose file"]
        )


def _warn_of_unstored(values: Mapping[str, str]) -> None:
    with suppress(InvalidArgument):  # an unreadable file gave deployments nothing
        if missing := sorted(with_dot_env({}, Path(), []).keys() - values.keys()):
            print_warnings([f"your .env also has {_listed(missing)}: store those that the stack needs"])


def _report(change: str) -> None:
    print_text(f"{change}\nThis takes effect with the next `pyswarm deploy`, not with `restart` or `start`.")


def _complete_value(item: Assignment) -> str:
    """Return the value. Raise StackError if a part of it seems to be lost."""
    if item.value is None:  # the line may be a part of a secret, so its text is not shown
        raise StackError(item.place, "", "the value is missing: write the line like KEY=VALUE")
    if item.has_unset_variable:
        advice = "for a dollar sign, put the value in single quotes. Compose leaves that part out"
        raise StackError(item.place, item.name, f"the value uses a variable that is not set: {advice}")
    if "-----BEGIN" in item.value and "-----END" not in item.value:
        raise StackError(item.place, item.name, "the key has no end: put a value of several lines in quotes")
    return item.value


def _read_value(name: str) -> str:
    if sys.stdin.isatty():
        return str(click.prompt(name, hide_input=True, err=True))
    value = read_all(sys.stdin.buffer, "the value").removesuffix("\n")
    if not value:
        raise click.ClickException(f"standard input is empty: for an empty value, write {name}=")
    return value


def _required_variables(client: Client, stack: str) -> Mapping[str, str]:
    stored = stored_variables(client, stack)
    if not stored:
        raise click.ClickException(_has_none(stack))
    return stored


def _has_none(stack: str) -> str:
    return f"stack {stack} has no stored variables: `pyswarm env import FILE` stores some"


def _listed(names: Sequence[str]) -> str:
    return shortened(", ".join(names), 500)
