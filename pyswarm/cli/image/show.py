"""`image ls` and `image inspect`."""

import time
from collections.abc import Iterator

import click

from core.docker.images import CLUSTER_REGISTRY, PROJECT_PATH
from core.units import format_size
from pyswarm.cli.output.printing import Listing, inspect_each, label_lines, print_listing, print_warnings
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.cli.parsing.options import (
    filter_option,
    filters_of,
    format_option,
    inspect_format_option,
    no_trunc_option,
    pretty_option,
)
from pyswarm.client.connection import Client
from pyswarm.client.formatting import ago, ellipsis, local_time, natural_sort_key, seconds_of, short_digest
from pyswarm.client.images.upload import IMAGES, image_path
from pyswarm.common import api

_UNFINISHED = "unfinished"
_USERS_WIDTH = 50
_HEADINGS = {
    **{name: name.upper() for name in ("Name", "Tags", "Digest", "Platforms", "Size", "Copies", "Pushed")},
    "UsedBy": "USED BY",
}
_LISTING = Listing(_HEADINGS, raw={name.lower(): name for name in ("Reference", *_HEADINGS)}, quiet="{{.Reference}}")


def _names_of(image: api.Image) -> list[str]:
    """Return the references for completion, with and without the registry."""
    name = image["Name"]
    names = [*(f"{name}:{tag}" for tag in image["Tags"]), f"{name}@{short_digest(image['Digest'])}"]
    return [*names, *(f"{CLUSTER_REGISTRY}/{each}" for each in names)]


images_argument = click.argument(
    "references", metavar="IMAGE [IMAGE...]", nargs=-1, required=True, shell_complete=complete_names(IMAGES, _names_of)
)


@command("ls", "List the images that the cluster stores. COPIES shows the complete copies, and how many are wanted.")
@click.option("-a", "--all", "everything", is_flag=True, help="Also list the files that stacks have brought along.")
@filter_option
@format_option
@no_trunc_option
@click.option("-q", "--quiet", is_flag=True, help="Only display references.")
@click.pass_obj
def list_images(
    client: Client, everything: bool, filters: tuple[tuple[str, str], ...], template: str, no_trunc: bool, quiet: bool
) -> None:
    found = client.get(IMAGES, {"filters": filters_of(filters)})
    images = [image for image in found if everything or PROJECT_PATH not in image["Labels"]]
    images.sort(key=lambda image: natural_sort_key(image["Name"]))
    now = time.time()
    is_short = _LISTING.is_table(template, quiet) and not no_trunc
    print_listing(_LISTING, [_row(image, now, is_short) for image in images], template, quiet)
    if not quiet:
        print_warnings(image["Problem"] for image in images if image["Problem"])


def _row(image: api.Image, now: float, is_short: bool) -> Row:
    users = ", ".join(image["UsedBy"]) or "-"
    row = Row(
        ID=image["ID"],
        Reference=image["Reference"],
        Name=f"{CLUSTER_REGISTRY}/{image['Name']}",
        Tags=",".join(image["Tags"]) or "-",
        Digest=short_digest(image["Digest"]) if is_short else image["Digest"],
        Platforms=_platforms(image),
        Size=format_size(image["Size"]),
        Copies=f"{image['Copies']}/{image['WantedCopies']}",
        Pushed=ago(image["PushedAt"], now) if _is_pushed(image) else _UNFINISHED,
        UsedBy=ellipsis(users, _USERS_WIDTH) if is_short else users,
    )
    row.labels = image["Labels"]
    return row


def _is_pushed(image: api.Image) -> bool:
    return seconds_of(image["PushedAt"]) > 0


def _platforms(image: api.Image) -> str:
    return ",".join(f"{item.get('OS', '')}/{item.get('Architecture', '')}" for item in image["Platforms"]) or "any"


@command("inspect", "Display detailed information on one or more images. IMAGE is NAME[:TAG] or NAME@DIGEST.")
@images_argument
@inspect_format_option
@pretty_option
@click.pass_obj
def inspect(client: Client, references: tuple[str, ...], template: str, pretty: bool) -> None:
    inspect_each(references, lambda reference: client.get(image_path(reference)), template, _lines, pretty)


def _lines(image: api.Image) -> Iterator[str]:
    yield f"Reference:\t{image['Reference']}"
    yield f"Tags:\t\t{', '.join(image['Tags']) or '-'}"
    yield f"Platforms:\t{_platforms(image)}"
    yield f"Size:\t\t{format_size(image['Size'])}"
    yield f"Pushed:\t\t{local_time(image['PushedAt']) if _is_pushed(image) else _UNFINISHED}"
    yield from label_lines("Labels:", image["Labels"])
    yield f"Copies:\t\t{image['Copies']} of {image['WantedCopies']}"
    for holder in image["Holders"]:
        yield ": ".join(filter(None, (f" - {holder['Hostname']}", holder["State"], holder["Error"])))
    yield "Used by:" if image["UsedBy"] else "Used by:\tnothing"
    yield from (f" - {user}" for user in image["UsedBy"])
    if image["Problem"]:
        yield f"Problem:\t{image['Problem']}"
