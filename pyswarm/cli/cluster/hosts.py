"""`pyswarm init --ssh` and `pyswarm node add`: turn other hosts into nodes."""

import re
import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path

import click
from click.core import ParameterSource

from core.errors import AlreadyExists, InvalidArgument
from core.model.tunnels import ENCRYPT_COMMAND
from core.units import format_duration
from pyswarm.cli.cluster.options import (
    advertise_option,
    availability_option,
    data_path_option,
    executor_option,
    listen_option,
    packages_option,
)
from pyswarm.cli.context import select_context
from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.host import context_name, has_host_flag
from pyswarm.cli.parsing.options import PERIOD, Choice
from pyswarm.client.connection import Client
from pyswarm.client.contexts import Context, Contexts, checked_name
from pyswarm.client.hosts.install import package_for, read_package
from pyswarm.client.hosts.membership import NewNode, network_flags
from pyswarm.client.hosts.shell import root_shell
from pyswarm.client.ssh.address import SshAddress, parse_address

_report = partial(print_text, err=True)


def init_through_ssh(ctx: click.Context, host: str, package: Path | None, name: str | None) -> None:
    """Run the command `init` of `ctx` on `host`. Then select a context for the host, by default named after it."""
    address = parse_address(host)
    name = name_of_context(ctx, address, name)
    with ExitStack() as logins:
        (node,) = log_in(logins, [address], [package] if package else [], ctx.params["executor"])
        flags = _given_flags(ctx, but=("ssh", "package", "context_name"))
        checked = network_flags(ctx.params["encrypt_networks"] is not False, ctx.params["data_path_port"])
        is_new = node.init(flags, checked, ctx.params["force_new_cluster"])
        if is_new and ctx.params["autolock"]:
            print_text(node.unlock_key_text())
        if not is_new and ctx.params["encrypt_networks"]:
            print_warnings([f"--encrypt-networks is for a new cluster: `{ENCRYPT_COMMAND}` converts a running one"])
        node.let_user_open_socket()
    use_host(ctx, name, address, is_new)
    click.echo("To add hosts, run `pyswarm node add root@HOST`.")


def use_host(ctx: click.Context, name: str, address: SshAddress, is_new: bool) -> None:
    """Select the context `name` for a manager, and create it if necessary. `is_new` says whether its cluster is."""
    contexts = Contexts()
    if name not in contexts.names():
        contexts.save(Context(name, (str(address),)))
    elif is_new:
        contexts.save(contexts.get(name))  # the context forgets the host's former cluster
    select_context(ctx, name)
    click.echo(f"{address.host} is a manager, and commands now use it through the context {name}.")


def name_of_context(ctx: click.Context, address: SshAddress, wanted: str | None) -> str:
    """Return the name of a context that has `address`, or else a free name. Raises AlreadyExists."""
    if has_host_flag(ctx):
        raise InvalidArgument("--ssh names the host: leave out --host and --context")
    contexts = Contexts()
    names = contexts.names_with(address)
    if wanted is None and names:
        return contexts.current() if contexts.current() in names else names[0]
    name = checked_name(re.sub("[:%]", "-", address.host).lstrip("-_") if wanted is None else wanted)
    if name in contexts.names() and name not in names:
        raise AlreadyExists(f"context {name} exists and has other hosts: choose another name with --context-name")
    return name


@command(
    "add",
    "Add hosts to the cluster through SSH: install the Docker Engine and pyswarm if they are missing, check the host, "
    "join it, and wait until it is ready. USER is root or may use sudo. Hosts that are nodes already are not changed.",
)
@click.argument("hosts", metavar="[USER@]HOST[:PORT]...", nargs=-1, required=True)
@click.option("--role", type=Choice(["worker", "manager"]), default="worker", show_default=True)
@packages_option
@advertise_option
@listen_option
@data_path_option
@availability_option
@executor_option
@click.pass_context
def add(ctx: click.Context, /, hosts: tuple[str, ...], role: str, packages: tuple[Path, ...], **_: str) -> None:
    client: Client = ctx.obj
    addresses = list(dict.fromkeys(map(parse_address, hosts)))
    client.get("/swarm")  # only a manager can add nodes
    with ExitStack() as logins:
        nodes = log_in(logins, addresses, packages, ctx.params["executor"])
        for node in nodes:
            node.check_may_join(client, role)
        for node in nodes:
            node.join(client, role, _given_flags(ctx, but=("hosts", "role", "packages")))
            name = context_name(ctx) if role == "manager" and client.is_remote else ""
            if name and node.let_user_open_socket() and Contexts().add_host(name, node.address):
                _report(f"{node.address.host}: added to the context {name}")
            click.echo(node.address.host)


def log_in(
    logins: ExitStack, addresses: list[SshAddress], packages: Sequence[Path], executor: str | None
) -> list[NewNode]:
    """Log in to all hosts, so that prompts and failed logins come before any change."""
    contents = list(map(read_package, packages))
    nodes = []
    for address in addresses:
        _report(f"{address.host}: logging in")
        shell = logins.enter_context(root_shell(address, ask_password))
        nodes.append(NewNode(shell, package_for(shell, contents), _report, executor))
    return nodes


@cache
def ask_password(prompt: str) -> str | None:
    return str(click.prompt(prompt, hide_input=True, err=True)) if sys.stdin.isatty() else None


def _given_flags(ctx: click.Context, but: Collection[str]) -> list[str]:
    """Return the flags that the user gave, for the same command on a host. `but` has the parameters to leave out."""
    flags = []
    for option in ctx.command.params:
        name = option.name or ""
        if name in but or ctx.get_parameter_source(name) is not ParameterSource.COMMANDLINE:
            continue
        value, flag = ctx.params[name], option.opts[0]
        if isinstance(value, bool):
            flags += [flag] if value else option.secondary_opts
        elif option.multiple:
            flags += [f"{flag}={','.join(items)}" for items in value]
        else:
            flags.append(f"{flag}={format_duration(value) if option.type is PERIOD else value}")
    return flags
