"""`service scale`, `rollback` and `rm`, and the request that updates a service."""

from collections.abc import Mapping

import click

from pyswarm.cli.output.printing import print_once, remove_each
from pyswarm.cli.output.progress import follow_change
from pyswarm.cli.parsing.commands import command, fail_if, for_each
from pyswarm.cli.parsing.completion import complete_scale
from pyswarm.cli.service.flags import detach_option, quiet_progress_option, service_argument, services_argument
from pyswarm.client.connection import Client, Json, path_to
from pyswarm.client.deployment.service_calls import check_host_addresses, with_stated_addresses
from pyswarm.client.errors import ApiError


@command("scale", "Scale one or multiple replicated services.")
@click.argument(
    "targets", metavar="SERVICE=REPLICAS [SERVICE=REPLICAS...]", nargs=-1, required=True, shell_complete=complete_scale
)
@detach_option
@click.pass_obj
def scale(client: Client, targets: tuple[str, ...], detach: bool) -> None:
    for target in targets:
        name, _, count = target.partition("=")
        if not (name and count):
            raise click.UsageError(f"invalid scale specifier '{target}': write it like web=3")
    scaled: dict[str, Json] = {}

    def scale_one(target: str) -> None:
        name, _, count = target.partition("=")
        scaled[name] = _scale(client, name, count)
        click.echo(f"{name} scaled to {int(count)}")

    errors = for_each(targets, scale_one)
    errors += for_each(list(scaled), lambda name: follow_change(client, scaled[name], name, detach))
    fail_if(errors)


def _scale(client: Client, name: str, count: str) -> Json:
    """Set the number of replicas of the service `name`, and return the service. Raises click.ClickException."""
    if not (count.isascii() and count.isdigit()):
        raise click.ClickException(f"{name}: invalid replicas value {count}: write it like {name}=3")
    try:
        current = client.get(path_to("/services", name), {"insertDefaults": False})
        mode = current["Spec"]["Mode"]
        if "Replicated" in mode:
            mode["Replicated"] = {"Replicas": int(count)}
        elif "ReplicatedJob" in mode:
            mode["ReplicatedJob"]["TotalCompletions"] = int(count)
        else:
            raise click.ClickException(f"{name}: scale can only be used with replicated or replicated-job mode")
        send_update(client, current)
    except ApiError as error:
        raise click.ClickException(f"{name}: {error.message}") from None
    return current


@command("rollback", "Revert changes to a service's configuration.")
@service_argument
@detach_option
@quiet_progress_option
@click.option("--if-version", type=int, hidden=True, help="Refuse if the service has another version.")
@click.pass_obj
def rollback(client: Client, service: str, detach: bool, quiet: bool, if_version: int | None) -> None:
    current = client.get(path_to("/services", service), {"insertDefaults": False})
    if if_version is not None:
        current["Version"]["Index"] = if_version
    send_update(client, current, rollback=True)
    click.echo(service)
    follow_change(client, current, service, detach, quiet)


@command("rm", "Remove one or more services.")
@services_argument
@click.pass_obj
def remove(client: Client, services: tuple[str, ...]) -> None:
    remove_each(client, "/services", services)


def send_update(
    client: Client, current: Json, rollback: bool = False, headers: Mapping[str, str] | None = None
) -> None:
    """Send an update of the service `current` to the daemon. Print the daemon's warnings to standard error.

    Raises ApiError, also if another client has updated the service since `current` was read.
    """
    query = {"version": current["Version"]["Index"], **({"rollback": "previous"} if rollback else {})}
    check_host_addresses(client, current["Spec"])
    answer = client.post(f"/services/{current['ID']}/update", with_stated_addresses(current["Spec"]), query, headers)
    for warning in (answer or {}).get("Warnings") or ():
        print_once(warning)
