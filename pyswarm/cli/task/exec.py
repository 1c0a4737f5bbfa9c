"""`pyswarm exec`: runs a command in the container of a task on any node."""

import sys
import time
from collections.abc import Mapping
from contextlib import ExitStack

import click

from core.docker.log_frames import END_MARKS_HEADER
from core.errors import PyswarmError
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import ENV, ENV_FILE
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.cli.task.standard_input import has_unread_input, is_redirected
from pyswarm.cli.task.terminal import exchange, on_terminal, terminal_size
from pyswarm.client.connection import ApiPath, Client, path_to, running_tasks_path
from pyswarm.client.default_shell import SHELL
from pyswarm.client.errors import CONFLICT, ApiError, unless_not_found
from pyswarm.client.lookups import full_name_of
from pyswarm.client.retry import INTERVAL, SHORT_TIMEOUT
from pyswarm.common import api

_UNKNOWN = 255
"""The exit code of `pyswarm exec` if its stream was cut, or the command's exit code is unknown."""
_DETACH_SECONDS = 1.0
"""If a command still runs this long after its terminal's output has ended, its user has detached from it."""
_PAUSE = 0.05


@command(
    "exec",
    "Run a command in a task's container on any node. TARGET is a service, a task such as web.3, or a container. "
    "Without COMMAND, open a shell.",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("target", shell_complete=complete_services)
@click.argument("arguments", metavar="[COMMAND] [ARG...]", nargs=-1, type=click.UNPROCESSED)
@click.option("-i", "-T", "--interactive", is_flag=True, help="Pass standard input on even if it is a terminal.")
@click.option("-t", "--tty", is_flag=True, help="Give the command a terminal.")
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the command.")
@click.option("-e", "--env", multiple=True, type=ENV, help="Set environment variables, like KEY=VALUE.")
@click.option("--env-file", multiple=True, type=ENV_FILE, help="Read environment variables from a file.")
@click.option("-u", "--user", default="", help="User of the command, like USER or USER:GROUP (names or IDs).")
@click.option("-w", "--workdir", default="", help="Working directory in the container.")
@click.option("--privileged", is_flag=True, help="Give the command extended privileges.")
@click.pass_obj
def execute(client: Client, /, target: str, arguments: tuple[str, ...], **given: FlagValue) -> int:
    if not arguments:
        given["interactive"], given["tty"] = True, sys.stdin.isatty()
    elif given["tty"] and given["interactive"] and not sys.stdin.isatty():
        raise click.ClickException("standard input is not a terminal: leave out --tty")
    attached = not given["detach"]
    if attached and not given["tty"]:
        given["interactive"] = given["interactive"] or is_redirected()
    elif has_unread_input():
        raise click.ClickException(
            "--tty and --detach cannot pass a pipe or file on: leave out the flag, or add </dev/null"
        )
    options = {
        "Cmd": arguments or SHELL,
        "AttachStdin": given["interactive"] and attached,
        "AttachStdout": attached,
        "AttachStderr": attached,
        "Tty": given["tty"],
        "Env": [*(variable for file in given["env_file"] for variable in file), *given["env"]],
        "User": given["user"],
        "WorkingDir": given["workdir"],
        "Privileged": given["privileged"],
    }
    if attached and given["tty"] and sys.stdin.isatty():
        options["ConsoleSize"] = terminal_size()
    exec_id = _create(client, container_of(client, target), options)
    if not attached:
        client.post(f"/exec/{exec_id}/start", {"Detach": True, "Tty": given["tty"]})
        return 0
    return _run(client, exec_id, given["tty"], given["interactive"])


def _create(client: Client, container: str, options: Mapping[str, object]) -> str:
    """Return the id of the new command. Wait while the container is paused, as during a backup."""
    path, end = path_to("/containers", container), time.monotonic() + SHORT_TIMEOUT
    while True:
        try:
            return client.post(ApiPath[api.Identified](f"{path}/exec"), options)["Id"]
        except ApiError as error:
            if error.status != CONFLICT or time.monotonic() > end:
                raise
            if not client.get(ApiPath[api.ContainerDetails](f"{path}/json"))["State"]["Running"]:
                raise
        time.sleep(INTERVAL)


def _run(client: Client, exec_id: str, has_terminal: bool, is_interactive: bool) -> int:
    """Run the command until it ends, and return its exit code."""
    options: dict[str, object] = {"Detach": False, "Tty": has_terminal}
    with ExitStack() as terminal:
        if has_terminal and sys.stdin.isatty():
            options["ConsoleSize"] = terminal_size()
            terminal.enter_context(on_terminal(client, f"/exec/{exec_id}/resize", is_raw=is_interactive))
        connection = client.upgrade(f"/exec/{exec_id}/start", options, {END_MARKS_HEADER: "1"})
        try:
            with client.explaining_cuts(), terminal.pop_all():  # restores the terminal before an error is printed
                exchange(connection, is_interactive, is_framed=True)
            return _exit_code(client, exec_id, has_terminal)
        except PyswarmError as error:
            click.echo(f"{error.message}\nThe command's exit code is unknown, and it may still run.", err=True)
            return _UNKNOWN
        except KeyboardInterrupt:
            click.echo("Interrupted. The command may still run in the container.", err=True)
            raise


def _exit_code(client: Client, exec_id: str, has_terminal: bool) -> int:
    """Return the exit code, or 0 if the user has detached from the command's terminal."""
    end = time.monotonic() + _DETACH_SECONDS
    while (description := client.get(ApiPath[api.Exec](f"/exec/{exec_id}/json")))["Running"]:
        if has_terminal and time.monotonic() > end:
            return 0
        time.sleep(_PAUSE)
    return _UNKNOWN if description["ExitCode"] is None else description["ExitCode"]


def container_of(client: Client, target: str) -> str:
    """Return the id of the first running task if `target` is a service, else `target`. Raises ApiError."""
    name = full_name(client, target)
    if name != target and not _is_container_name(client, target):
        target = name
    if service := unless_not_found(lambda: client.get(path_to("/services", target))):
        return str(client.get(running_tasks_path(service["Spec"]["Name"]))[0]["ID"])
    container = unless_not_found(lambda: client.get(ApiPath[api.Identified](f"{path_to('/containers', target)}/json")))
    # The engine takes `db` for the start of a container's id, while the user means a service such as shop_db.
    if container is None or (container["Id"].startswith(target) and full_name_of(client, target)):
        client.get(running_tasks_path(target))  # unless it names a task, this fails and suggests a similar name
    return target


def _is_container_name(client: Client, name: str) -> bool:
    """Return whether a container has exactly this name. A team's user reaches only the containers of tasks."""
    if not client.is_admin:
        return False
    container = unless_not_found(lambda: client.get(ApiPath[api.Identified](f"{path_to('/containers', name)}/json")))
    return container is not None and container.get("Name") == f"/{name}"
