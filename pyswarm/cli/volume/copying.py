"""`volume move`, `backup` and `restore`."""

import time
from collections.abc import Sequence
from functools import partial

import click

from core.model.volumes import LATEST
from core.settings.volumes import BackupState
from pyswarm.cli.output.printing import print_once, print_text, print_warnings
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_nodes
from pyswarm.cli.volume.calls import (
    complete_targets,
    fail_if_vanished,
    find_volume,
    full_volume_name,
    node_is_off_option,
    print_problems,
    read_volume,
    send,
    volume_argument,
)
from pyswarm.cli.volume.progress import backup_report, transfer_report
from pyswarm.cli.volume.waiting import wait_for_transfer, wait_for_volume
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.formatting import ago, seconds_of
from pyswarm.client.lookups import resolve_node
from pyswarm.client.progress.report import Report
from pyswarm.client.texts.volumes import pause_of, restored_data, set_aside
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_BACKUP_RESULTS: dict[str, str] = {
    BackupState.UNREADABLE: "has a new snapshot, but it does not count as a backup",
    BackupState.UNCHECKED: "is backed up, but no other node has checked that it can read the backup",
}
_detach_option = click.option("-d", "--detach", is_flag=True, help="Exit immediately instead of waiting for the end.")
_to_option = partial(click.option, "--to", "node", default="", metavar="NODE", shell_complete=complete_nodes)


@command(
    "move",
    "Move a volume and its tasks to another node. The data is copied while the tasks run. They stop only for the "
    "last changes. Volumes that a task uses together move together.",
)
@volume_argument
@_to_option(help="The new node (default: a node that can run the tasks).")
@click.option("--cancel", is_flag=True, help="Cancel the move or restore, or end the warning about its failure.")
@click.option("--force", is_flag=True, help="Move it even if its service loses its quorum meanwhile.")
@_detach_option
@pass_waiting_client
def move(client: Client, name: str, node: str, cancel: bool, force: bool, detach: bool) -> None:
    if cancel and node:
        raise click.UsageError("--cancel cannot be used with --to")
    if cancel:
        has_home = (volume := find_volume(client, name)) and volume.get("NodeID")
        send(client, name, "cancel")
        print_text(f"Cancelled. The data of {name} is unchanged." if has_home else "Cancelled. Nothing was restored.")
        return
    before = find_volume(client, name)
    started = send(client, name, "move", Node=resolve_node(client, node), Force=force)
    source, destination = (before or started)["Hostname"], started["Transfer"]["Hostname"]
    print_text(f"Moving {name} from {source} to {destination}")
    if not detach:
        wait_for_transfer(client, name, partial(transfer_report, started))
        print_text(f"{name} is now on {destination}. The old copy on {source} is deleted after 24 hours.")


@command(
    "backup",
    "Back up a volume now, to the target that `volume update --backup` or its label names. "
    "The backup stays for a week at least.",
)
@volume_argument
@_detach_option
@pass_waiting_client
def backup(client: Client, name: str, detach: bool) -> None:
    name = full_volume_name(client, name)
    started = send(client, name, "backup")
    if detach:
        print_text(name)
        return
    wait_for_volume(client, name, partial(backup_report, started))
    volume = read_volume(client, name)
    state = volume["Backup"].get("Check", {}).get("State", "")
    result = _BACKUP_RESULTS.get(state, "is backed up")
    if own := _own_snapshots(volume):
        print_text(f"Snapshot: {own[-1]['ID']}")
    print_text(f"{name} {result}. `pyswarm volume backups {name}` lists the snapshots.")
    if pause := pause_of(volume["Backup"]):
        print_text(f"Its containers were paused for {pause}.")
    print_warnings(
        f"its tasks also use {other}, which is backed up at other moments. One pause for both needs the same backup "
        "target and mode"
        for other in volume["Backup"].get("Apart", ())
    )
    print_problems([volume])
    fail_if_vanished(volume["Backup"], volume["Backup"]["Target"])
    if state == BackupState.UNREADABLE:
        raise click.exceptions.Exit(1)


@command(
    "restore",
    "Restore a volume from a backup or from its standby copy. Its tasks then restart with the restored data. The "
    "present data is set aside, not deleted. Volumes that were copied in the same pause are restored with it.",
)
@volume_argument
@_to_option(help="The node for the restored data (default: a node that can run the tasks).")
@click.option(
    "--from",
    "snapshot",
    default="",
    metavar="standby|SNAPSHOT",
    help="The standby copy, or a snapshot that `volume backups` lists (default: its newest own snapshot).",
)
@click.option(
    "--target",
    default="",
    metavar="TARGET",
    shell_complete=complete_targets,
    help="The backup target to read from, for example in a new cluster (default: the volume's target).",
)
@click.option(
    "--as", "new_name", default="", metavar="NAME", help="Restore into a new volume, and leave VOLUME unchanged."
)
@click.option("--replace", is_flag=True, help="With --as, the volume NAME may exist. Its present data is set aside.")
@click.option("--alone", is_flag=True, help="Do not restore the volumes that were copied in the same pause.")
@node_is_off_option
@_detach_option
@pass_waiting_client
def restore(
    client: Client,
    name: str,
    node: str,
    snapshot: str,
    target: str,
    new_name: str,
    replace: bool,
    alone: bool,
    node_is_off: bool,
    detach: bool,
) -> None:
    if new_name == name:
        raise click.UsageError(f"--as needs a new name. To replace the data of {name}, leave it out")
    if replace and not new_name:
        raise click.UsageError("--replace needs --as, with the name of the volume that gets the data")
    before = find_volume(client, new_name or name) if replace or not new_name else None
    if before is not None and not new_name and snapshot.lower() in ("", LATEST):
        _warn_of_earlier_volume(before, target)
        _warn_of_replaced_data(before)
    fields = {"Snapshot": snapshot, "Target": target, "NewName": new_name, "NodeIsOff": node_is_off, "Alone": alone}
    started = send(client, name, "restore", Node=resolve_node(client, node), Replace=replace, **fields)
    destination = started["Transfer"]["Hostname"]
    names = [started["Name"], *started["Transfer"].get("Partners", ())]
    print_text(f"Restoring {_subject(name, new_name, names)} on {destination}")
    if detach:
        if not (snapshot or target):
            _print_newest_backup(read_volume(client, name))
        return
    names = _wait_for_restore(client, started)
    transfer = read_volume(client, started["Name"]).get("Transfer", started["Transfer"])
    result = f"Restored {_subject(name, new_name, names)} on {destination}{restored_data(transfer, time.time())}."
    if new_name and before is None:
        print_text(result)
        print_text(f"{name} is unchanged. A service that mounts {new_name} gets the restored data.")
        return
    users = ", ".join(_not_completed(client, started["Services"]))
    if users:
        result += f" The tasks of {users} now start with it, and may need some time to respond."
    print_text(result)
    if before is not None and before["Hostname"]:
        print_text(set_aside(before))
    print_warnings(
        f"{partner} was backed up together with {name}, but is not restored: it now belongs to other tasks"
        for partner in transfer.get("PartnerSnapshots", ())
        if partner not in names and not (alone or new_name)
    )


def _subject(name: str, new_name: str, restored: list[str]) -> str:
    return f"{name} as {new_name}" if new_name else " and ".join(restored)


def _not_completed(client: Client, names: Sequence[str]) -> list[str]:
    """Return the names of those services that have not run to completion."""
    if not names:
        return []
    statuses = with_statuses(client, client.get("/services", {"filters": {"name": names}}))
    return [name for name in names if name in statuses and statuses[name][1]["Phase"] != "complete"]


def _wait_for_restore(client: Client, started: api.Volume) -> list[str]:
    """Wait until all volumes of the restore have their data, and return their names."""
    try:
        wait_for_transfer(client, started["Name"], partial(_announcing_partners, started))
        partners = [volume["Name"] for volume in _members(client, started) if volume["Name"] != started["Name"]]
        for partner in partners:
            wait_for_transfer(client, partner, partial(transfer_report, {**started, "Name": partner}))
    except click.ClickException:
        for volume in _members(client, started):
            _dismiss_failure(client, volume)
        raise
    return [started["Name"], *sorted(partners)]


def _announcing_partners(started: api.Volume, volume: api.Volume | None) -> Report:
    """Return the report on the restore, and name each volume that has joined it since its start."""
    if volume is not None and _is_member(volume, started):
        for partner in volume["Transfer"].get("Partners", ()):
            if partner not in started["Transfer"].get("Partners", ()):
                print_once(f"{partner} was backed up in the same pause, and is restored too")
    return transfer_report(started, volume)


def _members(client: Client, started: api.Volume) -> list[api.Volume]:
    return [volume for volume in client.get(VOLUMES) if _is_member(volume, started)]


def _is_member(volume: api.Volume, started: api.Volume) -> bool:
    return "Transfer" in volume and volume["Transfer"]["ID"] == started["Transfer"]["ID"]


def _own_snapshots(volume: api.Volume) -> list[api.Snapshot]:
    return [snapshot for snapshot in volume["Snapshots"] if not snapshot.get("Foreign")]


def _target_of(volume: api.Volume) -> str:
    return volume["Backup"]["Target"] if "Backup" in volume else ""


def _warn_of_earlier_volume(volume: api.Volume, target: str) -> None:
    """Warn if the user may want the data of a removed volume, which a restore without --from does not take."""
    if "RestoredAt" in volume:  # the user has chosen its data since the removal
        return
    if not _own_snapshots(volume) or target.lower() not in ("", _target_of(volume).lower()):
        return
    created = seconds_of(volume["CreatedAt"])
    earlier = [item for item in volume["Snapshots"] if item.get("Foreign") and seconds_of(item["At"]) < created]
    if not earlier:
        return
    name, newest = volume["Name"], earlier[-1]
    age = ago(newest["At"], time.time()).lower()
    warning = (
        f"this restores a backup of the present volume {name}. Snapshot {newest['ID']}, made {age}, is the newest "
        "from before its creation, and belongs to a removed volume or to another cluster. To restore that data, run "
        f"`pyswarm volume restore {name} --from {newest['ID']}`"
    )
    print_warnings([warning])


def _warn_of_replaced_data(volume: api.Volume) -> None:
    """Warn if the newest backup has data that a restore has replaced, because no backup has followed that yet."""
    own = _own_snapshots(volume)
    if not own or "RestoredAt" not in volume or seconds_of(own[-1]["At"]) >= seconds_of(volume["RestoredAt"]):
        return
    if "Transfer" not in volume or volume["Transfer"].get("Snapshot") != own[-1]["ID"]:
        age = ago(volume["RestoredAt"], time.time()).lower()
        warning = (
            f"the newest backup of {volume['Name']} is from before the restore {age}, and may have the data that this "
            f"has replaced. To choose another one of `pyswarm volume backups {volume['Name']}`, add --from"
        )
        print_warnings([warning])


def _print_newest_backup(volume: api.Volume) -> None:
    if own := _own_snapshots(volume):
        age = ago(own[-1]["At"], time.time()).lower()
        print_text(f"Its newest known backup is snapshot {own[-1]['ID']}, made {age}.")


def _dismiss_failure(client: Client, volume: api.Volume) -> None:
    """End the warning about a failure that this command prints, and delete a volume that only the restore created.

    A new volume stays if a service mounts it, because that service would start without data.
    """
    if volume["Transfer"]["Step"] == "failed" and (volume["NodeID"] or not volume["Services"]):
        send(client, volume["Name"], "cancel")
