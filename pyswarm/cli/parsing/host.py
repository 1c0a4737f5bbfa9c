"""Selects the daemon that a command uses, from the global flags, the environment and the stored contexts."""

import os
import sys
from contextlib import suppress

import click
from click.core import ParameterSource

from core.errors import FailedPrecondition, InvalidArgument, PyswarmError
from pyswarm.client.connection import Client
from pyswarm.client.contexts import DEFAULT, Contexts
from pyswarm.common.socket_path import CONTEXT_VARIABLE, DEFAULT_SOCKET, TOKEN_VARIABLE
lazy from pyswarm.client.gateway.dialer import Dialer
lazy from pyswarm.client.gateway.tunnel import GatewayTunnel
lazy from pyswarm.common.gateway import TOKEN, parse_link


def context_name(ctx: click.Context) -> str:
    """Return the name of the selected context, or an empty string if --host or a variable takes precedence.

    The order is: flags, the variables of the host, the token and the context, and the stored name.
    """
    root = ctx.find_root()
    source = root.get_parameter_source("host")
    if (name := root.params.get("context")) is not None:
        if source is ParameterSource.COMMANDLINE:
            raise InvalidArgument("--host and --context exclude each other: leave one out")
        return str(name) or DEFAULT
    if source is not ParameterSource.DEFAULT or os.environ.get(TOKEN_VARIABLE):
        return ""
    return os.environ.get(CONTEXT_VARIABLE) or Contexts().current()


def has_host_flag(ctx: click.Context) -> bool:
    """Return whether --host or --context is on the command line."""
    return ParameterSource.COMMANDLINE in map(ctx.find_root().get_parameter_source, ("host", "context"))


def selected_client(ctx: click.Context, may_prompt: bool = True) -> Client:
    """Return a client of the selected daemon. The caller closes it."""
    if name := context_name(ctx):
        contexts = Contexts()
        return contexts.client(contexts.get(name), may_prompt)
    if ctx.find_root().get_parameter_source("host") is ParameterSource.DEFAULT:
        return _client_for(os.environ[TOKEN_VARIABLE])
    return Client(ctx.find_root().params["host"], may_prompt=may_prompt)


def name_cluster(ctx: click.Context) -> None:
    """Print which cluster the command changes, if the user has several."""
    contexts = Contexts()
    names = [name for name in contexts.names() if name != DEFAULT or os.path.exists(DEFAULT_SOCKET)]
    if len(names) < 2 or not isinstance(ctx.obj, Client):
        return
    name = context_name(ctx)
    cluster = f"{name} ({contexts.get(name).hosts[0]})" if name else ctx.obj.host
    click.echo(f"Cluster: {cluster}", err=True)


def _client_for(text: str) -> Client:
    with suppress(InvalidArgument):
        if (link := parse_link(text)).secret.startswith(TOKEN):
            return Client(GatewayTunnel(Dialer(link)))
    raise InvalidArgument(f"{TOKEN_VARIABLE} must have the whole line from `pyswarm user token`, and no invitation")


def local_client(ctx: click.Context, command: str) -> Client:
    """Return a client for a command that acts on this machine, whichever daemon is selected.

    Raises FailedPrecondition if a flag selects another machine. A variable or a stored context only causes a note,
    because it must not stop this machine's daemon from starting.
    """
    require_linux(f"`pyswarm {command}`")
    has_flag = has_host_flag(ctx)
    remote = None
    with suppress(*(() if has_flag else (PyswarmError, OSError))):
        client = selected_client(ctx)
        if not client.is_remote:
            return client
        remote = client
    if remote is not None:
        # The remote host may be one that `dev` simulates on this machine.
        ssh = next(iter(remote.remote_addresses), None)
        advice = f" To run it there, use `{ssh.ssh_command} pyswarm {command} ...`." if ssh and command != "dev" else ""
        if has_flag:
            raise FailedPrecondition(f"`pyswarm {command}` acts only on the machine on which it runs.{advice}")
        click.echo(f"NOTE: `pyswarm {command}` acts on this machine, not on {(ssh or remote).host}.{advice}", err=True)
    return Client(f"unix://{DEFAULT_SOCKET}")


def require_linux(what: str) -> None:
    """Raise FailedPrecondition on other systems, which lack the daemon's libraries."""
    if sys.platform != "linux":
        raise FailedPrecondition(
            f"{what} needs Linux. From this machine, use a Linux host through SSH: `pyswarm init --ssh root@HOST` "
            "creates a cluster, and `-H ssh://root@HOST` selects one."
        )


def require_one_node(client: Client, command: str) -> None:
    """Raise FailedPrecondition if a command for a single node would reach any one of several."""
    if client.is_remote and not client.remote_addresses:
        raise FailedPrecondition(f"`pyswarm {command}` acts on one node, but a gateway leads to any manager: use SSH")
    if len(addresses := client.remote_addresses) > 1:
        raise FailedPrecondition(
            f"`pyswarm {command}` acts on one node, but the context has several hosts: name the node, as in "
            f"`pyswarm -H {addresses[0]} {command}`"
        )
