"""The arguments and flags that the commands for stacks share."""

import os
import sys
from collections.abc import Collection, Mapping

import click

from core.errors import PyswarmError
from core.settings.labels import STACK
from core.settings.releases import SAFE, SWARM
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import CommandFunction, Completions, FlagValue
from pyswarm.cli.parsing.completion import complete_names, matching
from pyswarm.cli.parsing.options import POSITIVE_DURATION, Choice, Switch
from pyswarm.cli.parsing.short_names import full_name
from pyswarm.cli.service.flags import quiet_progress_option
from pyswarm.client.compose.discovery import NoProject
from pyswarm.client.compose.hidden_values import hidden_in_warning, hiding
from pyswarm.client.compose.load import Stack, load, project_name
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.repeats import once_each
from pyswarm.client.compose.unsupported import check
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.last_inputs import FileChoice, check_same_inputs, with_last_inputs
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.overwrites import release_with_inputs
from pyswarm.client.deployment.releases import releases_read
from pyswarm.client.inputs.files import MAX_PROJECT_FILE, read_all
from pyswarm.client.lookups import objects_of
from pyswarm.client.texts.releases import inputs_text
from pyswarm.common import api

complete_stacks = complete_names(
    ApiPath[list[api.Service]]("/services"),
    lambda service: filter(None, [(service["Spec"]["Labels"] or {}).get(STACK)]),
)


def default_stack(given: Mapping[str, FlagValue]) -> str:
    """Return the project's name as Compose finds it. `given` may have the values of the flags of `files_options`."""
    paths = _paths(given)
    if "-" in paths:
        raise click.UsageError("name the stack: it has no default if the compose file is standard input")
    try:
        name = project_name(paths, os.environ, given.get("project_directory") or "", given.get("env_files", ()))
    except NoProject:
        raise click.UsageError("name the stack, or run the command in a folder that has a compose.yaml") from None
    if not name:
        raise click.UsageError("name the stack: the folder's name has no letter from a to z and no digit")
    return name


def _stack_or_default(ctx: click.Context, param: click.Parameter, stack: str | None) -> str | None:
    # Click has already processed the flags that the command line has.
    return default_stack(ctx.params) if stack is None and not ctx.resilient_parsing else stack


stack_argument = click.argument("stack", required=False, callback=_stack_or_default, shell_complete=complete_stacks)
stack_option = click.option(
    "--stack",
    callback=_stack_or_default,
    shell_complete=complete_stacks,
    help="The stack (default: the project's name).",
)


def _complete_keys(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    try:
        return matching(load(_paths(ctx.params), os.environ, profiles=["*"]).services, incomplete)
    except PyswarmError:
        return []


keys_argument = click.argument("services", metavar="[SERVICE...]", nargs=-1, shell_complete=_complete_keys)
KEYS_HELP = (
    "\n\nWith SERVICE, such as web, only the named services change, with the migrations that they wait for and the "
    "dependencies that are not deployed yet."
)


def _paths(given: Mapping[str, FlagValue]) -> list[str]:
    return [path for text in given.get("files") or () for path in text.split(",")]


def files_options[F: CommandFunction](command: F) -> F:
    files = click.option(
        "-c",
        "--compose-file",
        "files",
        multiple=True,
        type=click.Path(),
        help='Path to a Compose file, or "-" for stdin (default: $COMPOSE_FILE, else the files that the last release '
        "named, else compose.yaml and its override).",
    )
    profiles = click.option("--profile", "profiles", multiple=True, help="Include services with this profile.")
    env_files = click.option(
        "--env-file",
        "env_files",
        multiple=True,
        type=click.Path(),
        help="Read the variables for the Compose files from this file instead of `.env`.",
    )
    directory = click.option(
        "--project-directory",
        type=click.Path(),
        help="Folder at which relative paths begin (default: that of the first Compose file).",
    )
    return files(profiles(env_files(directory(command))))


def read_stack(
    given: Mapping[str, FlagValue],
    name: str = "",
    interpolate: bool = True,
    wanted: Collection[str] = (),
    stored: Mapping[str, str] | None = None,
    piped: str | None = None,
    client: Client | None = None,
) -> Stack:
    """Return the stack for the values of the flags that `files_options` adds. Print warnings to standard error.

    The services `wanted`, with short or full names, activate their profiles. `stored` has the cluster's variables.
    `piped` is the result of `read_piped`, if the caller has it already. With `client`, the stack's last release fills
    in the files and profiles that are not named.
    """
    named = FileChoice(_paths(given), given["profiles"], given["env_files"], given["project_directory"] or "")
    last = None
    if client is not None:
        last = release_with_inputs(client.ask(releases_read(name)))
    chosen = with_last_inputs(named, last, os.environ, stored or {}) if last else named
    standard_input = read_piped(given) if piped is None else piped
    wanted_names = {*wanted, *(service_name(name, key) for key in wanted)}
    stack = load(
        chosen.paths,
        os.environ,
        standard_input,
        chosen.profiles,
        interpolate,
        name=name,
        directory=chosen.directory,
        env_files=chosen.env_files,
        wanted=wanted_names,
        stored=stored,
        shows_values=bool(given.get("show_values")),
    )
    if last:
        check_same_inputs(chosen, stack.inputs, last, os.environ)
    if last and chosen != named:
        print_text(f"note: following release {last['Number']}: {inputs_text(stack.inputs)}", err=True)
    _print_warnings(stack, checks_values=interpolate)  # a variable could stand for any value
    return stack


def _print_warnings(stack: Stack, checks_values: bool) -> None:
    """Print the warnings about the files, without stored values. Raises StackError if a checked value is refused."""
    with hiding(stack.hidden):
        of_values = check(stack) if checks_values else ()
        warnings = [hidden_in_warning(warning, stack.hidden) for warning in (*stack.warnings, *of_values)]
    for warning in once_each(warnings):
        print_text(warning, err=True)


def read_piped(given: Mapping[str, FlagValue]) -> str:
    """Return the file on standard input, if a flag names it. That may take long, so read the cluster's state later."""
    return read_all(sys.stdin.buffer, "the compose file", MAX_PROJECT_FILE) if "-" in _paths(given) else ""


def warn_of_mistaken_stack(client: Client, files: Stack) -> None:
    """Warn if the name of a new stack is the short name of a service, as in `stack deploy web`."""
    name = files.deployed_as
    if name not in files.services or objects_of(client, "services", name):
        return
    if (service := full_name(client, name)) != name:
        print_text(
            f"WARNING: {name} names a new stack here. To deploy only {service}, run `pyswarm deploy {name}`", err=True
        )


def wait_options[F: CommandFunction](command: F) -> F:
    """Add --timeout and --quiet to a command."""
    timeout = click.option(
        "--timeout",
        type=POSITIVE_DURATION,
        help="Fail if the services do not come up within this time, which includes a release's watch (default 10m; 0 "
        "waits without limit).",
    )
    return timeout(quiet_progress_option(command))


message_option = click.option("-m", "--message", default="", help="Describe the release, for `stack releases`.")

_SOURCE_OPTIONS = (
    click.option(
        "--resolve-image",
        type=Choice(["always", "changed", "never"]),
        default="always",
        show_default=True,
        help="Query the registry to resolve image digest and supported platforms.",
    ),
    click.option(
        "--project-paths",
        type=Choice(["node", "copy"]),
        help="Use bind mounts such as ./data as paths on the nodes, or copy them to the cluster (default: copy over "
        "SSH, else node).",
    ),
    click.option(
        "--leave-data",
        multiple=True,
        metavar="PATH|VOLUME",
        help="Deploy although a service loses access to the data in this folder, such as ./data, or in this volume. "
        "For a file that has changed on both sides, deploy the project's version. The data is not deleted.",
    ),
    click.option("--build", is_flag=True, help="Build even if the files are unchanged or a registry has the image."),
    click.option("--no-cache", is_flag=True, help="Build without the cache. Implies --build."),
    click.option("--pull", is_flag=True, help="Build on the newest versions of the base images. Implies --build."),
    click.option(
        "--builder",
        type=Choice(["auto", "client", "node"]),
        default="auto",
        show_default=True,
        help="Build with this machine's Docker Engine, or on the manager's node.",
    ),
    click.option("--with-registry-auth", is_flag=True, help="Send registry authentication details to the nodes."),
)
accept_errors_option = click.option(
    "--accept-errors",
    is_flag=True,
    help="Keep the release even if requests fail that have worked before, and only warn.",
)
until_live_option = click.option(
    "--until-live",
    is_flag=True,
    help="Exit when the change serves, and leave its watch to the cluster. The exit code then says nothing about a "
    "later revert.",
)
_OPTIONS = (
    message_option,
    click.option(
        "--release-policy",
        type=Choice([SAFE, SWARM]),
        help="Use these defaults instead of the cluster's: safe waits for readiness and undoes a failed release.",
    ),
    click.option("--prune", is_flag=True, help="Remove all services that the files lack, also those of other files."),
    click.option(
        "--share-data",
        is_flag=True,
        help="Deploy although a service would write to the volume of another stack, or of an equal service that is no "
        "longer in the files, or several replicas to a database's data directory.",
    ),
    click.option(
        "--ttl",
        type=POSITIVE_DURATION,
        help="Remove the stack with its volumes' data at this time after its last deployment, such as 72h. Only a new "
        "stack can get a ttl; 0 ends it.",
    ),
    click.option(
        "--moved-tags",
        type=Choice(["keep", "update"]),
        help="Under the policy safe, keep or update the image of a database or queue whose tag has moved (default: "
        "keep, unless its pull_policy asks for newer images).",
    ),
    click.option(
        "--images-from",
        default="",
        metavar="STACK",
        shell_complete=complete_stacks,
        help="Give each service the image that its namesake runs in this stack, and build nothing.",
    ),
    *_SOURCE_OPTIONS,
    click.option(
        "-d/ ",
        "--detach/--no-detach",
        default=None,
        help="Exit immediately instead of waiting for the services (default: wait, but under the policy swarm "
        "only if the stack has routes).",
    ),
    until_live_option,
    wait_options,
    click.option(
        "--rollback-on-failure",
        cls=Switch,
        help="Return to the earlier state if the services do not come up, also from a first release. Implies "
        "--detach=false. With =false, the policy safe does not undo a failed release.",
    ),
    accept_errors_option,
    click.option(
        "--strict",
        is_flag=True,
        help="Revert the release instead of keeping it with paths that became worse, even a page removed on purpose.",
    ),
    click.option("--skip-smoke-tests", is_flag=True, help="Run no smoke test. The release records this."),
)


def source_options[F: CommandFunction](command: F) -> F:
    """Add the flags that say where images and mounted files come from."""
    for option in reversed(_SOURCE_OPTIONS):
        command = option(command)
    return command


def deploy_options[F: CommandFunction](command: F) -> F:
    """Add the flags of `deploy`. `plan` takes them too, so that both commands can run with the same arguments."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def is_until_live(given: Mapping[str, FlagValue]) -> bool:
    """Return the value of --until-live. Raise UsageError if the command has --detach too."""
    if given["until_live"] and given["detach"]:
        raise click.UsageError("--until-live cannot be used with --detach")
    return bool(given["until_live"])


def options_of(given: Mapping[str, FlagValue]) -> DeployOptions:
    """Return the options for the values of the flags that `deploy_options` adds."""
    if given["prune"] and given["services"]:
        raise click.UsageError("--prune needs the whole stack: leave out the flag, or the names of the services")
    if given["strict"] and given["accept_errors"]:
        raise click.UsageError("--strict cannot be used with --accept-errors")
    if given["images_from"] and (given["build"] or given["no_cache"] or given["pull"]):
        raise click.UsageError("--images-from builds nothing: leave out --build, --no-cache and --pull")
    implies_wait = given["timeout"] is not None or given["rollback_on_failure"] or given["until_live"]
    name_source = click.get_current_context().get_parameter_source("stack")
    return DeployOptions(
        has_default_name=name_source is not click.core.ParameterSource.COMMANDLINE,
        services=given["services"],
        share_data=given["share_data"],
        prune=given["prune"],
        resolve_image=given["resolve_image"],
        moved_tags=given["moved_tags"],
        with_registry_auth=given["with_registry_auth"],
        wait=given["detach"] is False or bool(implies_wait),
        until_live=is_until_live(given),
        timeout=given["timeout"],
        rollback_on_failure=given["rollback_on_failure"],
        accept_errors=given["accept_errors"],
        strict=given["strict"],
        skip_smoke_tests=given["skip_smoke_tests"],
        policy=given["release_policy"],
        message=given["message"],
        ttl=given["ttl"],
        project_paths=given["project_paths"],
        leave_data=given["leave_data"],
        build=given["build"],
        no_cache=given["no_cache"],
        pull=given["pull"],
        builder=given["builder"],
        images_from=given["images_from"],
    )
