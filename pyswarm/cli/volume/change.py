"""`volume update`, `adopt`, `forget` and `create`."""

from functools import partial

import click

from core.settings.volumes import FAMILY, PREFIX
from pyswarm.cli.output.printing import print_text, print_warnings
from pyswarm.cli.parsing.commands import CommandFunction, command
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.parsing.options import Choice, Parsed
from pyswarm.cli.volume.calls import (
    check_action,
    find_volume,
    node_is_off_option,
    read_volume,
    request_action,
    send,
    volume_argument,
    volumes_argument,
)
from pyswarm.client.connection import Client
from pyswarm.client.lookups import resolve_node
from pyswarm.client.texts.volumes import set_aside
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_SETTINGS = {row.label.removeprefix(PREFIX): row for row in FAMILY.settings.values() if row.form}


def _setting_options[F: CommandFunction](function: F) -> F:
    for flag, row in reversed(_SETTINGS.items()):
        is_choice, check = "|" in row.form, partial(FAMILY.checked_text, row.label)
        kind = Choice(row.form.split("|")) if is_choice else Parsed(row.form, check)
        function = click.option(f"--{flag}", type=kind, help=row.help)(function)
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
@click.option(
    "--copy",
    default="",
    metavar="ID",
    help="Use this copy, which `volume inspect --pretty` lists, or the data of this unnamed volume.",
)
@click.option("--alone", is_flag=True, help="Do not adopt the copies that were set aside with the one of --copy.")
@node_is_off_option
@click.pass_obj
def adopt(client: Client, name: str, node: str, copy: str, alone: bool, node_is_off: bool) -> None:
    fields = {"Node": resolve_node(client, node), "Copy": copy, "NodeIsOff": node_is_off, "Alone": alone}
    before = client.get(VOLUMES) if copy and not alone else []
    volume = send(client, name, "adopt", **fields)
    print_text(f"{name} now uses the {f'copy {copy}' if copy else 'data'} on {volume['Hostname']}. No data is deleted.")
    for partner in _adopted_with(client, volume, before):
        print_text(f"{partner} was set aside with it, and now uses its own copy of that time.")


def _adopted_with(client: Client, volume: api.Volume, before: list[api.Volume]) -> list[str]:
    """Return the names of the other volumes of the same services that have got other data since `before`."""
    generations = {
        other["Name"]: other["Generation"]
        for other in before
        if other["Name"] != volume["Name"] and set(other["Services"]).intersection(volume["Services"])
    }
    others = (find_volume(client, name) for name in sorted(generations))  # an adopted unnamed volume is gone
    return [other["Name"] for other in others if other and other["Generation"] > generations[other["Name"]]]


@command("forget", "Start the volumes' tasks again with empty volumes, on any node. No data is deleted.")
@volumes_argument
@node_is_off_option
@click.pass_obj
def forget(client: Client, names: tuple[str, ...], node_is_off: bool) -> None:
    distinct = list(dict.fromkeys(names))
    for name in distinct[1:]:
        read_volume(client, name)  # a mistyped name must fail before the first change
    check_action(client, distinct, "forget", NodeIsOff=node_is_off)
    for name in distinct:
        _forget_one(client, name, node_is_off)


def _forget_one(client: Client, name: str, node_is_off: bool) -> None:
    before = find_volume(client, name)
    after = request_action(client, name, "forget", NodeIsOff=node_is_off)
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
