"""`network ls` and `network inspect`."""

from dataclasses import replace

import click

from core.settings.network_options import is_encrypted
from pyswarm.cli.output.printing import Listing, print_inspected, print_listing
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.completion import complete_networks
from pyswarm.cli.parsing.options import filters_of, inspect_format_option, listing_flags, no_trunc_option
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import go_time, natural_sort_key, short_id
from pyswarm.common import api

LISTING = Listing(
    headings={
        "ID": "NETWORK ID",
        "Name": "NAME",
        "Driver": "DRIVER",
        "Scope": "SCOPE",
        "IPv4": "IPV4",
        "IPv6": "IPV6",
        "Internal": "INTERNAL",
        "Encrypted": "ENCRYPTED",
        "Labels": "LABELS",
        "CreatedAt": "CREATED AT",
    },
    raw={"network_id": "ID", "name": "Name", "driver": "Driver", "scope": "Scope"},
    table="{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}",
)

networks_argument = click.argument(
    "references", metavar="NETWORK [NETWORK...]", nargs=-1, required=True, shell_complete=complete_networks
)


@command("ls", "List the networks of the cluster and of this node.")
@listing_flags
@no_trunc_option
@click.pass_obj
def list_networks(
    client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool, no_trunc: bool
) -> None:
    found = client.get("/networks", {"filters": filters_of(filters)})
    found.sort(key=lambda item: natural_sort_key(item["Name"]))
    rows, listing = [_row(item, no_trunc) for item in found], LISTING
    encrypted = [is_encrypted(item.get("Options") or {}) for item in found]
    if any(encrypted):  # otherwise, the output is Docker's
        listing = replace(LISTING, table=LISTING.table + "\t{{.Encrypted}}")
        for row, value in zip(rows, encrypted, strict=True):
            row["Encrypted"] = str(value).lower()
    print_listing(listing, rows, template, quiet)


def _row(item: api.Network, no_trunc: bool) -> Row:
    labels = item.get("Labels") or {}
    row = Row(
        ID=item["Id"] if no_trunc else short_id(item["Id"]),
        Name=item["Name"],
        Driver=item["Driver"],
        Scope=item["Scope"],
        # Older engines do not send this field, and their networks always have IPv4 addresses.
        IPv4=str(item.get("EnableIPv4", True)).lower(),
        IPv6=str(item.get("EnableIPv6", False)).lower(),
        Internal=str(item.get("Internal", False)).lower(),
        Labels=",".join(f"{key}={value}" for key, value in sorted(labels.items())),
        CreatedAt=go_time(item["Created"]),
    )
    row.labels = labels
    return row


@command("inspect", "Display detailed information on one or more networks.")
@networks_argument
@inspect_format_option
@click.option("-v", "--verbose", is_flag=True, help="Include the services and tasks in the network.")
@click.pass_obj
def inspect(client: Client, references: tuple[str, ...], template: str, verbose: bool) -> None:
    query = {"verbose": True} if verbose else None
    found: list[api.Network] = []
    errors = for_each(references, lambda reference: found.append(client.get(path_to("/networks", reference), query)))
    print_inspected(found, template)
    fail_if(errors)
