"""`stack run`."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import redirect_stdout
from itertools import chain

import click

from core.errors import NotFound, PyswarmError
from core.settings.labels import STACK
from pyswarm.cli.output.hints import with_hint_flags
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import FlagValue, command
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import COMMAND, ENV, ENV_FILE
from pyswarm.cli.stack.flags import default_stack, files_options, read_stack, source_options
from pyswarm.cli.task.one_off import OWN_ERROR, run_one_off
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.compose.hidden_values import hiding
from pyswarm.client.compose.names import service_name
from pyswarm.client.connection import Client
from pyswarm.client.deployment.one_offs import serving_spec, spec_from_files
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.stack_images import Headers, image_of, registry_headers
from pyswarm.client.environments import stored_variables
from pyswarm.client.lookups import require_own
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

_READS_FILES = ("build", "no_cache", "pull", "files", "profiles", "env_files", "project_directory")


@command(
    "run",
    "Run a command once in a new container of a service, and remove it. SERVICE is a name such as shop_web, or web in "
    "the project's folder. It has the deployed spec; with --build, -c or --profile, it has that of the files.",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("service", shell_complete=complete_services)
@click.argument("arguments", metavar="[COMMAND] [ARG...]", nargs=-1, type=click.UNPROCESSED)
@click.option("-e", "--env", multiple=True, type=ENV, help="Set environment variables, like KEY=VALUE.")
@click.option("--env-from-file", multiple=True, type=ENV_FILE, help="Read environment variables from a file.")
@click.option("-u", "--user", help="User of the command, like USER or USER:GROUP (names or IDs).")
@click.option("-w", "--workdir", help="Working directory in the container.")
@click.option("--entrypoint", type=COMMAND, help="Overwrite the entry point, and drop the service's command.")
@click.option("-T", "--no-tty", "--no-TTY", is_flag=True, help="Give the command no terminal.")
@click.option("--stack", help="The stack of SERVICE (default: the project's name).")
@click.option("--rm", "-i", "-t", "--no-deps", is_flag=True, hidden=True, expose_value=False)  # Compose's, implied here
@files_options
@source_options
@pass_waiting_client
def run(client: Client, /, service: str, arguments: tuple[str, ...], **given: FlagValue) -> int:
    try:
        with redirect_stdout(sys.stderr):  # standard output belongs to the command
            spec, headers = _find_spec(client, service, given)
        _override(spec["TaskTemplate"]["ContainerSpec"], arguments, given)
        has_terminal = not given["no_tty"] and sys.stdin.isatty() and sys.stdout.isatty()
        return run_one_off(client, spec, headers, bool(arguments) or given["entrypoint"] is not None, has_terminal)
    except (PyswarmError, click.ClickException) as error:
        print_text(with_hint_flags(error.message), err=True)
        return OWN_ERROR


def _find_spec(client: Client, service: str, given: Mapping[str, FlagValue]) -> tuple[api.ServiceSpec, Headers]:
    """Return the spec to run, and the headers with its registry credentials."""
    services = client.get("/services", {"filters": {"label": {STACK: True}}})
    specs = {item["Spec"]["Name"]: item["Spec"] for item in services}
    try:
        stack = given["stack"] or (specs[service]["Labels"][STACK] if service in specs else default_stack(given))
    except click.UsageError as error:
        raise NotFound(f"no deployed service has the name {service}; with --stack, {error.message}") from None
    require_own(client, stack, intent="run")
    names = (service, service_name(stack, service))
    options = DeployOptions(**{name: given[name] for name in DeployOptions._fields if name in given})
    if not any(given[flag] for flag in _READS_FILES):
        for deployed in (specs[name] for name in names if name in specs and specs[name]["Labels"][STACK] == stack):
            spec = serving_spec(client, stack, deployed)
            return spec, registry_headers(client, image_of(spec), options.with_registry_auth, Console())
        raise NotFound(f"the stack {stack} has no deployed service {service}: to run it from the files, add --build")
    source = read_stack(given, stack, wanted=[service], stored=stored_variables(client, stack), client=client)
    for key in (key for key in source.services if service_name(stack, key) in names):
        with hiding(source.hidden):
            return spec_from_files(client, source, key, options, Console())
    raise NotFound(f"the files of {stack} have no service {service}; they have {', '.join(source.services)}")


def _override(container: api.ContainerSpec, arguments: Sequence[str], given: Mapping[str, FlagValue]) -> None:
    if given["entrypoint"] is not None:
        container |= {"Command": given["entrypoint"] or [""], "Args": []}
    variables = chain(container.get("Env") or (), *given["env_from_file"], given["env"])
    container["Env"] = list({text.partition("=")[0]: text for text in variables}.values())
    container |= omit_zero(Args=list(arguments), User=given["user"], Dir=given["workdir"])
