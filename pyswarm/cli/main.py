"""The entry point of the `pyswarm` command."""

import io
import os
import sys
from typing import NoReturn
lazy from importlib.metadata import version

import click

from core.errors import PyswarmError
from core.text import printable
from pyswarm.cli.output.hints import set_hint_flags, with_hint_flags
from pyswarm.cli.parsing.commands import Group, Lazy
from pyswarm.cli.parsing.help_pages import FIRST_EXAMPLES, write_examples
from pyswarm.cli.parsing.usage import ERROR, explain
from pyswarm.common.socket_path import CONTEXT_VARIABLE, DEFAULT_SOCKET, HOST_VARIABLE
lazy from pyswarm.cli.parsing.host import has_host_flag, local_client, selected_client

INTERRUPTED = 130
"""The exit code after Ctrl-C."""

_SECTIONS: dict[str, Lazy] = {
    "In a project's folder": {
        "deploy": ("pyswarm.cli.stack.deploy", "deploy_project", "Deploy the compose file, or some of its services"),
        "plan": ("pyswarm.cli.stack.plan", "plan_project", "Show what `deploy` would change"),
        "releases": ("pyswarm.cli.stack.releases", "releases", "List the releases, with their results"),
        "rollback": ("pyswarm.cli.stack.rollback", "rollback", "Return to an earlier release"),
        "scale": ("pyswarm.cli.service.simple", "scale", "Change the number of replicas, until the next deployment"),
        "ps": ("pyswarm.cli.stack.overview", "overview", "List the services with their states"),
        "logs": ("pyswarm.cli.stack.logs", "logs", "Fetch the logs of all services, or of some"),
        "restart": ("pyswarm.cli.stack.restart", "restart", "Restart all services or some, like a deployment"),
        "stop": ("pyswarm.cli.stack.stop_and_start", "stop", "Stop all services or some, and keep their data"),
        "start": ("pyswarm.cli.stack.stop_and_start", "start", "Start stopped services again"),
        "run": ("pyswarm.cli.stack.run", "run", "Run a command once in a new container of a service"),
    },
    "Deploy": {
        "stack": ("pyswarm.cli.stack", "stack", "Deploy compose files, and manage their releases"),
        "service": ("pyswarm.cli.service", "service", "Manage, scale and debug single services"),
        "env": ("pyswarm.cli.stack.env", "env", "Keep a stack's variables in the cluster, instead of in .env"),
        "secret": ("pyswarm.cli.secrets_configs", "secret", "Manage secrets"),
        "config": ("pyswarm.cli.secrets_configs", "config", "Manage configs"),
        "route": ("pyswarm.cli.route", "route", "Show the host names of services"),
        "maintenance": ("pyswarm.cli.maintenance", "maintenance", "Show a maintenance page on a stack's routes"),
        "cert": ("pyswarm.cli.cert", "cert", "Manage the HTTPS certificates of routes"),
        "image": ("pyswarm.cli.image", "image", "Manage the images that the cluster stores"),
        "network": ("pyswarm.cli.network", "network", "Manage networks"),
    },
    "Inspect and debug": {
        "status": ("pyswarm.cli.monitoring.explain", "status", "Show what is wrong, and what a failure would cost"),
        "explain": ("pyswarm.cli.monitoring.explain", "explain", "Show what needs attention in the cluster"),
        "dashboard": ("pyswarm.cli.monitoring.dashboard", "dashboard", "Show and change the cluster in a browser"),
        "stats": ("pyswarm.cli.monitoring.stats", "stats", "Show the live resource use of services, tasks and nodes"),
        "exec": ("pyswarm.cli.task.exec", "execute", "Run a command in a task's container on any node"),
        "cp": ("pyswarm.cli.task.copy", "copy", "Copy files to or from a task's container on any node"),
        "port-forward": ("pyswarm.cli.task.port_forward", "port_forward", "Forward local ports to a task on any node"),
        "events": ("pyswarm.cli.monitoring.events", "events", "Show events of the cluster and of this node"),
        "audit": ("pyswarm.cli.monitoring.audit", "audit", "Show who has changed what, and who was refused"),
        "info": ("pyswarm.cli.monitoring.system", "info", "Show this node and its cluster"),
    },
    "Data": {
        "volume": ("pyswarm.cli.volume", "volume", "Manage, move and back up volumes"),
        "path": ("pyswarm.cli.volume.paths", "path", "Manage the paths on the nodes that services mount"),
        "backup": ("pyswarm.cli.cluster.backup", "backup", "Back up the cluster's state, without the volumes' data"),
        "restore": ("pyswarm.cli.cluster.backup", "restore", "Start a cluster from a backup's file"),
        "recover": (
            "pyswarm.cli.cluster.recover",
            "recover",
            "Bring back a lost cluster and its volumes from a target",
        ),
    },
    "Cluster": {
        "init": ("pyswarm.cli.cluster.swarm", "init", "Create a cluster, here or through SSH"),
        "node": ("pyswarm.cli.node", "node", "Add, drain, upgrade and remove nodes"),
        "context": ("pyswarm.cli.context", "context", "Manage contexts, which name remote clusters"),
        "join": ("pyswarm.cli.cluster.swarm", "join", "Join a cluster as a worker or manager"),
        "join-token": ("pyswarm.cli.cluster.swarm", "join_token", "Manage join tokens"),
        "leave": ("pyswarm.cli.cluster.swarm", "leave", "Leave the cluster"),
        "update": ("pyswarm.cli.cluster.swarm", "update", "Change the cluster's settings"),
        "notify": ("pyswarm.cli.monitoring.notify", "notify", "Manage who gets messages about problems"),
        "router": ("pyswarm.cli.router", "router", "Configure the router, and Let's Encrypt"),
        "migrate": ("pyswarm.cli.migrate", "migrate", "Migrate from a Docker Swarm on the same machines"),
    },
    "Teams": {
        "login": ("pyswarm.cli.access.login", "login", "Log in to a cluster with an invitation"),
        "whoami": ("pyswarm.cli.access.login", "whoami", "Show your user and roles"),
        "connect": ("pyswarm.cli.access.login", "connect", "Run `docker` or another tool with your login"),
        "logout": ("pyswarm.cli.access.login", "logout", "Revoke this machine's token"),
        "gateway": ("pyswarm.cli.access.gateway", "gateway", "Manage the HTTPS port at which users log in"),
        "team": ("pyswarm.cli.team", "team", "Manage teams, with their policy and quota"),
        "user": ("pyswarm.cli.access.user", "user", "Invite and remove users"),
    },
    "This machine": {
        "check": ("pyswarm.cli.machine.check", "check", "Check whether this machine can join a cluster"),
        "daemon": ("pyswarm.cli.machine.daemon", "daemon", "Run the daemon in the foreground"),
        "dev": ("pyswarm.cli.machine.dev", "dev", "Run several test hosts on this machine"),
        "completion": ("pyswarm.cli.parsing.completion", "completion", "Print a shell's completion script"),
        "version": ("pyswarm.cli.monitoring.system", "version", "Show the versions of the command and the daemon"),
    },
    "Rarely needed": {
        "ca": ("pyswarm.cli.cluster.ca", "authority", "Show and rotate the root certificate of the nodes"),
        "reconnect": ("pyswarm.cli.cluster.reconnect", "reconnect", "Give this node or its managers new addresses"),
        "unlock": ("pyswarm.cli.cluster.unlock", "unlock", "Unlock this manager"),
        "unlock-key": ("pyswarm.cli.cluster.unlock", "unlock_key", "Manage the unlock key"),
        "metrics": ("pyswarm.cli.monitoring.metrics", "metrics", "Print a Grafana dashboard, or Prometheus alerts"),
        "task": ("pyswarm.cli.service.explain", "task", "Show why tasks are pending"),
        "raft": ("pyswarm.cli.cluster.raft", "raft", "Inspect the Raft log of a stopped manager"),
        "swarm": ("pyswarm.cli.cluster.swarm", "swarm", "Docker's names for init, join, leave, update, ca and more"),
        "system": ("pyswarm.cli.monitoring.system", "system", "Docker's names for events and info"),
    },
}
COMMANDS: Lazy = {name: entry for section in _SECTIONS.values() for name, entry in section.items()}
_LOCAL_COMMANDS = ("check", "daemon", "dev", "raft")
"""They act on this machine."""
_COMMANDS_WITHOUT_DAEMON = ("completion", "context", "login", "metrics")


class _MainGroup(Group):
    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the first examples, the commands in their sections, and the options."""
        write_examples(formatter, FIRST_EXAMPLES)
        width = max(map(len, COMMANDS))
        for heading, commands in _SECTIONS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), text) for name, (_, _, text) in commands.items()])
        click.Command.format_options(self, ctx, formatter)


@click.pass_context
def _connect(ctx: click.Context, /, host: str, context: str | None) -> None:
    """Give the subcommand its client. A remote client logs in at its first call."""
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
cli = _MainGroup(
    "pyswarm",
    COMMANDS,
    callback=_connect,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    help="A container orchestrator with Docker Swarm's simplicity.",
    epilog="In a project's folder, commands take short names of services: web for shop_web.\n\n"
    "`pyswarm COMMAND --help` shows a command's flags and examples.",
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
