"""`pyswarm completion SHELL`, and functions that complete names of objects and files."""

from collections.abc import Callable, Iterable
from contextlib import closing

import click
from click.shell_completion import CompletionItem

from core.errors import PyswarmError
from pyswarm.cli.parsing.commands import Completions, command
from pyswarm.cli.parsing.completion_scripts import SCRIPTS
from pyswarm.cli.parsing.host import selected_client
from pyswarm.cli.parsing.short_names import project_stack, short_names, stack_of
from pyswarm.client.connection import ApiPath, files_path
from pyswarm.client.lookups import name_of
from pyswarm.common import api

_NETWORKS = ApiPath[list[api.Network]]("/networks")
_SERVICES = ApiPath[list[api.Service]]("/services")
Complete = Callable[[click.Context, click.Parameter, str], Completions]


@command("completion", "Print the completion script of SHELL. To use it, run `source <(pyswarm completion bash)`.")
@click.argument("shell", type=click.Choice(list(SCRIPTS)))
def completion(shell: str) -> None:
    click.echo(SCRIPTS[shell], nl=False)


def complete_names[T](path: ApiPath[list[T]], names_of: Callable[[T], Iterable[str]]) -> Complete:
    """Return a function that completes the names of the objects at `path` of the API."""

    def complete(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
        return matching((name for item in _read(ctx, path) for name in names_of(item)), incomplete)

    return complete


def matching(names: Iterable[str], incomplete: str) -> Completions:
    return [CompletionItem(name) for name in sorted(set(names)) if name.startswith(incomplete)]


def _read[T](ctx: click.Context, path: ApiPath[list[T]]) -> list[T]:
    """Return no objects if the API call fails, because an error would disturb the user's input line."""
    try:
        with closing(selected_client(ctx, may_prompt=False)) as client:
            return client.get(path)
    except PyswarmError:
        return []


def complete_services(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    """Complete the names of all services, and the short names of the project's."""
    services = _read(ctx, _SERVICES)
    return matching([*map(name_of, services), *_in_project(services)], incomplete)


def complete_stack_or_services(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    """Complete `[STACK] [SERVICE...]` with stacks and short names."""
    services = _read(ctx, _SERVICES)
    if typed := ctx.params.get(param.name or ""):
        return matching(short_names(services, typed[0]) or _in_project(services), incomplete)
    stacks = filter(None, map(stack_of, services))
    return matching([*stacks, *_in_project(services)], incomplete)


def _in_project(services: Iterable[api.Service]) -> list[str]:
    try:
        stack = project_stack()
    except PyswarmError:
        return []
    return short_names(services, stack) if stack else []


complete_secrets = complete_names(files_path("secret"), lambda secret: [secret["Spec"]["Name"]])
complete_configs = complete_names(files_path("config"), lambda config: [config["Spec"]["Name"]])
complete_containers = complete_names(
    ApiPath[list[api.Container]]("/containers/json"),
    lambda container: [name.removeprefix("/") for name in container["Names"]],
)
complete_networks = complete_names(_NETWORKS, lambda network: [network["Name"]])
complete_service_networks = complete_names(
    _NETWORKS, lambda network: [network["Name"]] if _is_for_services(network) else []
)
complete_nodes = complete_names(
    ApiPath[list[api.Node]]("/nodes"),
    lambda node: ["self", (node.get("Description") or {}).get("Hostname") or node["ID"]],
)


def _is_for_services(network: api.Network) -> bool:
    """Return whether services can use the network.

    Besides the cluster's networks, services can use `host` and `bridge`, because every node has these networks.
    """
    return (network["Scope"] == "swarm" and not network["Ingress"]) or network["Name"] in ("host", "bridge")


def complete_scale(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    """Complete the service name and the `=` of `SERVICE=REPLICAS`."""
    return [CompletionItem(f"{item.value}=") for item in complete_services(ctx, param, incomplete)]


def complete_files(ctx: click.Context, param: click.Parameter, incomplete: str) -> Completions:
    """Let the shell complete the names of files."""
    return [CompletionItem(incomplete, type="file")]


BY_TYPE = {
    "file": complete_files,
    "secret": complete_secrets,
    "config": complete_configs,
    "network": complete_service_networks,
    "host[/path]": complete_names(
        ApiPath[list[api.Route]]("/pyswarm/routes"), lambda route: [route["Host"], route["Key"]]
    ),
}
"""Maps the name of a flag's type to the function that completes the flag's values."""
