"""The entry point of the `pyswarm` command."""

import io
import os
import sys
from typing import NoReturn

import click

from core.errors import PyswarmError
from core.text import printable
from pyswarm.cli.output.hints import set_hint_flags, with_hint_flags
from pyswarm.cli.parsing.commands import Group, Lazy
from pyswarm.cli.parsing.usage import ERROR, explain
from pyswarm.common.socket_path import CONTEXT_VARIABLE, DEFAULT_SOCKET, HOST_VARIABLE

INTERRUPTED = 130
"""The exit code after Ctrl-C."""

COMMANDS: Lazy = {
    "check": ("pyswarm.cli.machine.check", "check", "Check whether this machine can join a cluster"),
    "init": ("pyswarm.cli.cluster.swarm", "init", "Initialize a cluster"),
    "join": ("pyswarm.cli.cluster.swarm", "join", "Join a cluster as a worker or manager"),
    "leave": ("pyswarm.cli.cluster.swarm", "leave", "Leave the cluster"),
    "update": ("pyswarm.cli.cluster.swarm", "update", "Update the cluster's settings"),
    "join-token": ("pyswarm.cli.cluster.swarm", "join_token", "Manage join tokens"),
    "ca": ("pyswarm.cli.cluster.ca", "authority", "Display and rotate the root certificate"),
    "unlock": ("pyswarm.cli.cluster.unlock", "unlock", "Unlock this manager"),
    "unlock-key": ("pyswarm.cli.cluster.unlock", "unlock_key", "Manage the unlock key"),
    "swarm": ("pyswarm.cli.cluster.swarm", "swarm", "Manage the cluster (init, join, leave, update, ca and more)"),
    "migrate": ("pyswarm.cli.migrate", "migrate", "Migrate from a Docker Swarm on the same machines"),
    "context": ("pyswarm.cli.context", "context", "Manage contexts, which name remote clusters"),
    "node": ("pyswarm.cli.node", "node", "Manage nodes"),
    "network": ("pyswarm.cli.network", "network", "Manage networks"),
    "volume": ("pyswarm.cli.volume", "volume", "Manage the volumes of services"),
    "image": ("pyswarm.cli.image", "image", "Manage the images that the cluster stores"),
    "path": ("pyswarm.cli.volume.paths", "path", "Manage the paths on the nodes that services mount"),
    "cert": ("pyswarm.cli.cert", "cert", "Manage the certificates of routes"),
    "secret": ("pyswarm.cli.secrets_configs", "secret", "Manage secrets"),
    "config": ("pyswarm.cli.secrets_configs", "config", "Manage configs"),
    "service": ("pyswarm.cli.service", "service", "Manage services"),
    "route": ("pyswarm.cli.route", "route", "Show the routes of services"),
    "router": ("pyswarm.cli.router", "router", "Manage the router, which serves the routes of services"),
    "exec": ("pyswarm.cli.task.exec", "execute", "Run a command in a task's container on any node"),
    "cp": ("pyswarm.cli.task.copy", "copy", "Copy files to or from a task's container on any node"),
    "stack": ("pyswarm.cli.stack", "stack", "Manage stacks"),
    "task": ("pyswarm.cli.service.explain", "task", "Show why tasks are pending"),
    "port-forward": ("pyswarm.cli.task.port_forward", "port_forward", "Forward local ports to a task on any node"),
    "backup": ("pyswarm.cli.cluster.backup", "backup", "Write the cluster's state to an encrypted file"),
    "restore": ("pyswarm.cli.cluster.backup", "restore", "Start a cluster from a backup"),
    "dashboard": ("pyswarm.cli.monitoring.dashboard", "dashboard", "Show and change the cluster in a browser"),
    "explain": ("pyswarm.cli.monitoring.explain", "explain", "Show what needs attention in the cluster"),
    "events": ("pyswarm.cli.monitoring.events", "events", "Show events of the cluster and of this node"),
    "stats": ("pyswarm.cli.monitoring.stats", "stats", "Show the live resource use of services, tasks and nodes"),
    "metrics": (
        "pyswarm.cli.monitoring.metrics",
        "metrics",
        "Print a dashboard for Grafana, or alert rules for Prometheus",
    ),
    "system": ("pyswarm.cli.monitoring.system", "system", "Show events and information"),
    "info": ("pyswarm.cli.monitoring.system", "info", "Show this node and its cluster"),
    "version": ("pyswarm.cli.monitoring.system", "version", "Show the versions of the command and the daemon"),
    "daemon": ("pyswarm.cli.machine.daemon", "daemon", "Run the daemon in the foreground"),
    "raft": ("pyswarm.cli.cluster.raft", "raft", "Inspect the Raft log of a stopped manager"),
    "dev": ("pyswarm.cli.machine.dev", "dev", "Run several test hosts on this machine"),
    "completion": ("pyswarm.cli.parsing.completion", "completion", "Print a shell's completion script"),
}
_LOCAL_COMMANDS = ("check", "daemon", "dev", "raft")
"""They act on this machine."""
_COMMANDS_WITHOUT_DAEMON = ("completion", "context", "metrics")


@click.pass_context
def _connect(ctx: click.Context, /, host: str, context: str | None) -> None:
    """Give the subcommand its client. A remote client logs in at its first call."""
    from pyswarm.cli.parsing.host import has_host_flag, local_client, selected_client

    name = ctx.invoked_subcommand or ""
    if name not in _COMMANDS_WITHOUT_DAEMON:
        ctx.obj = local_client(ctx, name) if name in _LOCAL_COMMANDS else selected_client(ctx)
        ctx.call_on_close(ctx.obj.close)
        if context:
            set_hint_flags("--context", context)
        elif ctx.obj.is_remote and has_host_flag(ctx):
            set_hint_flags("-H", host)


def _print_version(ctx: click.Context, param: click.Parameter, requested: bool) -> None:
    if requested and not ctx.resilient_parsing:
        from importlib.metadata import version

        click.echo(f"pyswarm version {version('pyswarm-orchestrator')}")
        ctx.exit()


host_option = click.option(
    "-H",
    "--host",
    envvar=HOST_VARIABLE,
    default=f"unix://{DEFAULT_SOCKET}",
    metavar="URL",
    help=f"The daemon, like ssh://USER@HOST or unix://PATH (default: {HOST_VARIABLE} in the environment, or else the "
    f"context's hosts, or else unix://{DEFAULT_SOCKET}).",
)
context_option = click.option(
    "-c",
    "--context",
    metavar="NAME",
    help=f"The context (default: {CONTEXT_VARIABLE} in the environment, or else that of `pyswarm context use`).",
)
version_option = click.option(
    "-v",
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Print the version and exit.",
)
cli = Group(
    "pyswarm",
    COMMANDS,
    callback=_connect,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    help="A container orchestrator with Docker Swarm's simplicity.",
)
host_option(cli)
context_option(cli)
version_option(cli)


def main() -> NoReturn:
    """Run the command and exit with the same code as Docker's command."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        # On terminals without UTF-8, the `…` of a shortened error is written as `\u2026`.
        sys.stdout.reconfigure(errors="backslashreplace")
    set_hint_flags()
    try:
        status = cli.main(prog_name="pyswarm", standalone_mode=False)
    except click.ClickException as error:
        message, code = explain(error)
        _fail(message, code)
    except click.exceptions.Abort:
        sys.exit(INTERRUPTED)
    except PyswarmError as error:
        _fail(error.message, ERROR)
    except OSError as error:
        # For example, standard output is a file on a full disk. The interpreter writes the rest of the output at its
        # exit. Send it to /dev/null, so that the exit does not fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        _fail(str(error), ERROR)
    sys.exit(status if isinstance(status, int) else 0)


def _fail(message: str, status: int) -> NoReturn:
    click.echo(printable(with_hint_flags(message)), err=True)
    sys.exit(status)
