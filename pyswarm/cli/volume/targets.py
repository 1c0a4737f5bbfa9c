"""`volume target create`, `update`, `ls`, `inspect`, `check` and `rm`."""

import time

import click

from core.settings.volumes import TEAMS_MIN_KEEP
from pyswarm.cli.output.printing import Listing, print_inspected, print_listing, print_once, print_text, remove_each
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.options import LABEL, SECRET_NAME, filters_of, inspect_format_option, listing_flags, mapping
from pyswarm.cli.volume.calls import TARGETS, complete_targets
from pyswarm.cli.volume.waiting import run_on_target
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import ago, natural_sort_key
from pyswarm.client.hazards import check_change
from pyswarm.common import api

_LISTING = Listing(
    {"ID": "ID", "Name": "NAME", "URL": "URL", "Secret": "SECRET", "CreatedAt": "CREATED"},
    raw={"id": "ID", "name": "Name", "url": "URL", "secret": "Secret"},
)

_targets_argument = click.argument(
    "references", metavar="TARGET [TARGET...]", nargs=-1, required=True, shell_complete=complete_targets
)
_min_keep_option = click.option(
    "--min-keep",
    default="",
    metavar="COUNTS",
    help="Keep the first backup of so many hours, days, weeks, months or years, whatever a plan's keep says, like "
    f"7d,4w, or off (default {TEAMS_MIN_KEEP} for the volumes of teams, else off).",
)


@command(
    "create",
    "Create a backup target. URL is a location as restic writes it, such as s3:https://HOST/BUCKET, "
    "sftp:USER@HOST:/FOLDER or a folder that the nodes have mounted. Each volume gets the repository URL/VOLUME.",
)
@click.argument("name", metavar="TARGET")
@click.argument("url")
@click.option(
    "--secret",
    required=True,
    type=SECRET_NAME,
    help="A secret with the line RESTIC_PASSWORD=..., and for S3 the lines AWS_ACCESS_KEY_ID=... and "
    "AWS_SECRET_ACCESS_KEY=...",
)
@click.option("-l", "--label", multiple=True, type=LABEL, help="Labels of the target, like key=value.")
@_min_keep_option
@click.pass_obj
def create(client: Client, name: str, url: str, secret: str, label: tuple[str, ...], min_keep: str) -> None:
    spec: api.BackupTargetSpec = {"Name": name, "Labels": mapping(label), "URL": url, "Secret": secret}
    if min_keep:
        spec["MinKeep"] = min_keep
    check_change(client, {"BackupTarget": spec}, print_once)
    click.echo(client.post(ApiPath[api.Created](f"{TARGETS}/create"), spec)["ID"])
    print_text(
        f"Keep the password of the secret {secret} outside the cluster too. Without it, no backup can be read.",
        err=True,
    )


@command("update", "Change the minimum retention or the secret of a backup target.")
@click.argument("reference", metavar="TARGET", shell_complete=complete_targets)
@_min_keep_option
@click.option("--secret", type=SECRET_NAME, help="Another secret with restic's variables. The old one stays.")
@click.option("--key-added", is_flag=True, help="Confirm that the new password opens the target's repositories.")
@click.pass_obj
def update(client: Client, reference: str, min_keep: str, secret: str | None, key_added: bool) -> None:
    if not (min_keep or secret):
        raise click.UsageError("nothing to change: give --min-keep or --secret")
    target = client.get(path_to(TARGETS, reference))
    spec = target["Spec"]
    if min_keep:
        spec["MinKeep"] = min_keep
    if secret:
        spec["Secret"] = secret
    check_change(client, {"BackupTarget": spec, "KeyAdded": key_added}, print_once)
    client.post(f"{path_to(TARGETS, target['ID'])}/update", spec, {"version": target["Version"]["Index"]})
    click.echo(reference)
    if secret:
        print_text(f"Keep the old secret until `pyswarm volume target check {spec['Name']}` has passed.", err=True)


@command("ls", "List backup targets.")
@listing_flags
@click.pass_obj
def list_targets(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    found, now = client.get(TARGETS, {"filters": filters_of(filters)}), time.time()
    rows = [_row(target, now) for target in sorted(found, key=lambda target: natural_sort_key(target["Spec"]["Name"]))]
    print_listing(_LISTING, rows, template, quiet)


def _row(target: api.BackupTarget, now: float) -> Row:
    spec = target["Spec"]
    created = ago(target["CreatedAt"], now)
    row = Row(ID=target["ID"], Name=spec["Name"], URL=spec["URL"], Secret=spec["Secret"], CreatedAt=created)
    row.labels = spec.get("Labels") or {}
    return row


@command("inspect", "Display detailed information on one or more backup targets.")
@_targets_argument
@inspect_format_option
@click.pass_obj
def inspect(client: Client, references: tuple[str, ...], template: str) -> None:
    found: list[api.BackupTarget] = []
    errors = for_each(references, lambda reference: found.append(client.get(path_to(TARGETS, reference))))
    print_inspected(found, template)
    fail_if(errors)


@command("check", "Read all backups of this cluster and its volumes on a target back, and report any damage.")
@click.argument("reference", metavar="TARGET", shell_complete=complete_targets)
@pass_waiting_client
def check(client: Client, reference: str) -> None:
    run_on_target(client, reference, "check")
    print_text(f"The backups on {reference} are intact.")


@command("accept-loss", "Confirm that the snapshots which have vanished from a target are lost, and end the error.")
@click.argument("reference", metavar="TARGET", shell_complete=complete_targets)
@click.pass_obj
def accept_loss(client: Client, reference: str) -> None:
    client.post(f"{path_to(TARGETS, reference)}/accept-loss")
    click.echo(reference)


@command("rm", "Remove one or more backup targets. The backups that are stored there are kept.")
@_targets_argument
@click.pass_obj
def remove(client: Client, references: tuple[str, ...]) -> None:
    for reference in references:
        check_change(client, {"RemovedTarget": reference}, print_once)
    remove_each(client, TARGETS, references)
