"""The API calls and the arguments that the volume commands share."""

import os
from collections.abc import Iterable

import click

from core.errors import InvalidArgument
from pyswarm.cli.output.printing import print_once, print_warnings
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.cli.parsing.short_names import project_stack
from pyswarm.client.compose.discovery import may_be_in_project
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import unless_not_found
from pyswarm.client.hazards import check_change
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

TARGETS = ApiPath[list[api.BackupTarget]]("/pyswarm/backup-targets")

complete_volumes = complete_names(VOLUMES, lambda volume: [volume["Name"]])
complete_targets = complete_names(TARGETS, lambda target: [target["Spec"]["Name"]])

volume_argument = click.argument("name", metavar="VOLUME", shell_complete=complete_volumes)
volumes_argument = click.argument(
    "names", metavar="VOLUME [VOLUME...]", nargs=-1, required=True, shell_complete=complete_volumes
)
node_is_off_option = click.option(
    "--node-is-off",
    is_flag=True,
    help="Confirm that the volume's node, which is down, is switched off. Otherwise its task may still write.",
)


def read_volume(client: Client, name: str) -> api.Volume:
    return client.get(path_to(VOLUMES, name))


def find_volume(client: Client, name: str) -> api.Volume | None:
    """Return the volume, or None if the cluster has no volume of this name."""
    return unless_not_found(read_volume, client, name)


def full_volume_name(client: Client, name: str) -> str:
    """Return `shop_data` for `data` in the folder of the project shop, if only the former volume exists.

    Commands that replace or delete data do not use this: their users must name the volume in full.
    """
    if not may_be_in_project(os.environ) or find_volume(client, name):
        return name
    try:
        stack = project_stack()
    except InvalidArgument:  # the name may be that of a removed volume, which needs no project
        return name
    full = f"{stack}_{name}"
    return full if stack and find_volume(client, full) else name


def send(client: Client, name: str, action: str, **fields: object) -> api.Volume:
    """Check and request an action such as `move`, and return the volume."""
    check_action(client, [name], action, **fields)
    return request_action(client, name, action, **fields)


def check_action(client: Client, names: Iterable[str], action: str, **fields: object) -> None:
    """Print the warnings about one action on all these volumes. Raise OperationFailed if the managers refuse it."""
    check_change(client, {"Volumes": [{"Name": name, "Action": action, "Body": fields} for name in names]}, print_once)


def request_action(client: Client, name: str, action: str, **fields: object) -> api.Volume:
    return client.post(ApiPath[api.Volume](f"{path_to(VOLUMES, name)}/{action}"), fields)


def print_problems(volumes: Iterable[api.Volume]) -> None:
    print_warnings(problem for volume in volumes for problem in volume.get("Problems") or ())


def fail_if_vanished(runs: api.Runs, target: str) -> None:
    """Raise click.ClickException if the target has lost snapshots of these backups."""
    if lost := runs.get("Vanished"):
        raise click.ClickException(
            f"the new backup is stored, but earlier ones have vanished from {target} ({len(lost)} in all). If they are "
            f"lost for good, run `pyswarm volume target accept-loss {target}`"
        )
