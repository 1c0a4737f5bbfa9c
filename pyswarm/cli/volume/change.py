"""`volume update`, `adopt`, `forget` and `create`."""

from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

import click

from core.settings.volumes import PREFIX, BackupMode, Policy, Sharing, check_labels
from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.parsing.options import Choice, Parsed
from pyswarm.cli.volume.calls import find_volume, node_is_off_option, send, volume_argument
from pyswarm.client.connection import Client
from pyswarm.client.lookups import resolve_node
from pyswarm.client.texts.volumes import set_aside

F = TypeVar("F", bound=Callable[..., Any])


def _checked(setting: str, value: str) -> str:
    check_labels({PREFIX + setting: value})
    return value


_SETTINGS: dict[str, tuple[click.ParamType[str], str]] = {
    "placement": (
        Choice([*map(str, Policy)]),
        "What a task does if the volume's node cannot run it. pin: wait. move: wait, but a drain moves the volume. "
        "prefer: start elsewhere with an empty volume, and warn. any: start anywhere, as in Swarm.",
    ),
    "sharing": (Choice([*map(str, Sharing)]), "With all, a start-first update runs two tasks on the volume."),
    "backup": (
        Parsed("plan", partial(_checked, "backup")),
        "A backup target with an interval or a cron schedule, and the snapshots to keep, like "
        "'offsite every=1h keep=24h,7d,4w' or 'offsite cron=30 2 * * * timezone=Europe/Berlin', or off.",
    ),
    "backup-mode": (
        Choice([*map(str, BackupMode)]),
        "Whether the containers are paused, stopped or left running while the data is copied.",
    ),
    "backup-before": (Parsed("command", str), "A shell command to run in the container before each backup."),
    "standby": (
        Parsed("plan", partial(_checked, "standby")),
        "Keep a copy on a second node, and renew it at an interval, like 5m or '5m node=w2', or off.",
    ),
}
"""The type and help of each flag that sets the label of the same name."""


def _setting_options(function: F) -> F:
    for setting, (kind, text) in reversed(_SETTINGS.items()):
        function = click.option(f"--{setting}", type=kind, help=text)(function)
    return function


@command("update", "Change the settings of a volume. They override the labels in compose files and mounts.")
@volume_argument
@_setting_options
@click.option(
    "--unset",
    type=Choice(list(_SETTINGS)),
    metavar="SETTING",
    multiple=True,
    help="Remove a setting such as placement, so that the label or the default applies again; repeatable.",
)
@click.pass_obj
def update(client: Client, /, name: str, unset: tuple[str, ...], **given: str | None) -> None:
    settings = {flag.replace("_", "-"): value for flag, value in given.items() if value is not None}
    if not settings and not unset:
        raise click.UsageError("nothing to change: give a flag such as --placement or --backup")
    if both := settings.keys() & set(unset):
        raise click.UsageError(f"--{min(both)} cannot be used with --unset {min(both)}")
    labels = {PREFIX + setting: value for setting, value in settings.items()}
    send(client, name, "update", Labels=labels, RemovedLabels=[PREFIX + setting for setting in unset])
    print_text(name)


@command("adopt", "Use the data on a node as the volume. Its tasks then run there. No data is deleted.")
@volume_argument
@click.option("--node", required=True, metavar="NODE", shell_complete=complete_nodes, help="The node with the data.")
@click.option("--copy", default="", metavar="ID", help="Use this copy, which `volume inspect --pretty` lists.")
@node_is_off_option
@click.pass_obj
def adopt(client: Client, name: str, node: str, copy: str, node_is_off: bool) -> None:
    volume = send(client, name, "adopt", Node=resolve_node(client, node), Copy=copy, NodeIsOff=node_is_off)
    print_text(f"{name} now uses the {f'copy {copy}' if copy else 'data'} on {volume['Hostname']}. No data is deleted.")


@command("forget", "Start the volume's tasks again with an empty volume, on any node. No data is deleted.")
@volume_argument
@node_is_off_option
@click.pass_obj
def forget(client: Client, name: str, node_is_off: bool) -> None:
    before = find_volume(client, name)
    after = send(client, name, "forget", NodeIsOff=node_is_off)
    print_text(f"Tasks that use {name} start again with an empty volume.")
    if before is not None and before["Hostname"]:
        print_text(set_aside(before))
    if hosts := [copy["Hostname"] for copy in (before or after)["Copies"] if copy["Kind"] == "volume"]:
        print_warnings(
            [f"another volume {name} exists on {', '.join(hosts)}. A task that starts there may use its data"]
        )


@command(
    "create",
    "Explain how services create volumes. Unlike `docker volume create`, this command creates nothing.",
    context_settings={"ignore_unknown_options": True},
)
@click.argument("arguments", metavar="[VOLUME]", nargs=-1, type=click.UNPROCESSED)
def create(arguments: tuple[str, ...]) -> None:
    raise click.ClickException(
        "nothing was created: a volume is created on the node of the first task that mounts it. Name it in the "
        "section `volumes` of a compose file, or:\n\n"
        "    pyswarm service create --mount type=volume,source=VOLUME,target=/data IMAGE\n\n"
        "To use a volume that a node has already: pyswarm volume adopt --node NODE VOLUME"
    )
