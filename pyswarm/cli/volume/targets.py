"""`volume target create`, `ls`, `inspect`, `check` and `rm`."""

import time

import click

from pyswarm.cli.output.printing import Listing, print_inspected, print_listing, print_text, remove_each
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.options import LABEL, SECRET_NAME, filters_of, inspect_format_option, listing_flags, mapping
from pyswarm.cli.volume.calls import TARGETS, complete_targets
from pyswarm.cli.volume.waiting import run_on_target
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import ago, natural_sort_key
from pyswarm.common import api

_LISTING = Listing(
    {"ID": "ID", "Name": "NAME", "URL": "URL", "Secret": "SECRET", "CreatedAt": "CREATED"},
    raw={"id": "ID", "name": "Name", "url": "URL", "secret": "Secret"},
)

_targets_argument = click.argument(
    "references", metavar="TARGET [TARGET...]", nargs=-1, required=True, shell_complete=complete_targets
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
@click.pass_obj
def create(client: Client, name: str, url: str, secret: str, label: tuple[str, ...]) -> None:
    spec = {"Name": name, "Labels": mapping(label), "URL": url, "Secret": secret}
    click.echo(client.post(ApiPath[api.Created](f"{TARGETS}/create"), spec)["ID"])
    print_text(
        f"Keep the password of the secret {secret} outside the cluster too. Without it, no backup can be read.",
        err=True,
    )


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
@click.pass_obj
def check(client: Client, reference: str) -> None:
    run_on_target(client, reference, "check")
    print_text(f"The backups on {reference} are intact.")


@command("rm", "Remove one or more backup targets. The backups that are stored there are kept.")
@_targets_argument
@click.pass_obj
def remove(client: Client, references: tuple[str, ...]) -> None:
    remove_each(client, TARGETS, references)
