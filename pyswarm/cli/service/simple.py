"""`service scale`, `promote`, `rollback` and `rm`."""

import click

from pyswarm.cli.output.printing import print_once, remove_each
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.completion import complete_scale
from pyswarm.cli.parsing.short_names import full_name, full_names
from pyswarm.cli.service.arguments import service_argument, services_argument
from pyswarm.cli.service.families import check_scalable
from pyswarm.cli.service.flags import detach_option, leave_data_option, quiet_progress_option, share_data_option
from pyswarm.cli.service.waiting import follow_change
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.service_calls import check_update, send_update
from pyswarm.client.errors import ApiError, fail_if
from pyswarm.client.hazards import check_change
from pyswarm.client.workloads import with_kept_count
from pyswarm.common import api


@command("scale", "Scale one or multiple replicated services.")
@click.argument(
    "targets", metavar="SERVICE=REPLICAS [SERVICE=REPLICAS...]", nargs=-1, required=True, shell_complete=complete_scale
)
@detach_option
@share_data_option
@pass_waiting_client
def scale(client: Client, targets: tuple[str, ...], detach: bool, share_data: bool) -> None:
    for target in targets:
        name, _, count = target.partition("=")
        if not (name and count):
            raise click.UsageError(f"invalid scale specifier '{target}': write it like web=3")
    scaled: dict[str, api.Service] = {}

    def scale_one(target: str) -> None:
        name, _, count = target.partition("=")
        name = full_name(client, name)
        scaled[name] = _scale(client, name, count, share_data)
        replicas = scaled[name]["Spec"]["Mode"].get("Replicated", {}).get("Replicas", int(count))
        click.echo(f"{name} scaled to {replicas}")

    def follow(name: str) -> None:
        has_canary = "Canary" in scaled[name]
        if has_canary and not detach:
            click.echo(
                f"{name} has a canary update, which continues. Check the tasks with `pyswarm service ps {name}`."
            )
        # Scaling replaces no task, so a kill is from an earlier change.
        follow_change(client, scaled[name], name, detach or has_canary, unrelated=["killed"])

    errors = for_each(targets, scale_one)
    errors += for_each(list(scaled), follow)
    fail_if(errors)


def _scale(client: Client, name: str, count: str, share_data: bool) -> api.Service:
    """Set the number of replicas of the service `name`, and return the service. Raises click.ClickException."""
    if not (count.isascii() and count.isdigit()):
        raise click.ClickException(f"{name}: invalid replicas value {count}: write it like {name}=3")
    try:
        current = client.get(path_to("/services", name), {"insertDefaults": False})
        spec, mode = current["Spec"], current["Spec"]["Mode"]
        check_scalable(spec, int(count))
        if "Replicated" in mode:
            current["Spec"] = with_kept_count({**spec, "Mode": {"Replicated": {"Replicas": int(count)}}}, spec)
        elif "ReplicatedJob" in mode:
            mode["ReplicatedJob"]["TotalCompletions"] = int(count)
        else:
            raise click.ClickException(f"{name}: scale can only be used with replicated or replicated-job mode")
        check_update(client, current, Console(), share_data=share_data)
        send_update(client, current, Console())
    except ApiError as error:
        raise click.ClickException(f"{name}: {error.message}") from None
    return current


@command("promote", "Complete a canary update now: its new tasks replace the old ones, without the remaining steps.")
@service_argument
@detach_option
@quiet_progress_option
@pass_waiting_client
def promote(client: Client, service: str, detach: bool, quiet: bool) -> None:
    service = full_name(client, service)
    current = client.get(path_to("/services", service), {"insertDefaults": False})
    check_change(client, {"Promoted": [current["ID"]]}, print_once)
    client.post(f"/pyswarm/services/{current['ID']}/promote")
    click.echo(service)
    follow_change(client, current, service, detach, quiet)


@command("rollback", "Revert changes to a service's configuration.")
@service_argument
@detach_option
@quiet_progress_option
@leave_data_option
@click.option("--if-version", type=int, hidden=True, help="Refuse if the service has another version.")
@pass_waiting_client
def rollback(
    client: Client, service: str, detach: bool, quiet: bool, leave_data: tuple[str, ...], if_version: int | None
) -> None:
    service = full_name(client, service)
    current = client.get(path_to("/services", service), {"insertDefaults": False})
    if if_version is not None:
        current["Version"]["Index"] = if_version
    check_update(client, current, Console(), rollback=True, left_data=leave_data)
    send_update(client, current, Console(), rollback=True)
    click.echo(service)
    follow_change(client, current, service, detach, quiet)


@command("rm", "Remove one or more services.")
@services_argument
@click.pass_obj
def remove(client: Client, services: tuple[str, ...]) -> None:
    services = full_names(client, services)
    check_change(client, {"Removed": services}, print_once)
    remove_each(client, "/services", services)
