"""`cert ls` and `cert inspect`."""

import time
from collections.abc import Iterator, Mapping
from typing import Literal

import click

from pyswarm.cli.output.printing import Listing, inspect_each, print_listing, print_warnings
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
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.formatting import ago, ellipsis, local_time, seconds_of
from pyswarm.common import api
from pyswarm.common.durations import duration_in_words

CERTIFICATES = ApiPath[list[api.Certificate]]("/pyswarm/certificates")
_LIST_WIDTH = 40
_HEADINGS = {name: name.upper() for name in ("Name", "Hosts", "Issuer", "State", "Expires", "Renews")}
_HEADINGS["UsedBy"] = "USED BY"
_LISTING = Listing(_HEADINGS, raw={name.lower(): name for name in _HEADINGS}, quiet="{{.Name}}")
_TIMES: Mapping[Literal["NotBefore", "NotAfter", "RenewAt", "NextAttempt"], str] = {
    "NotBefore": "Valid from",
    "NotAfter": "Expires",
    "RenewAt": "Renews",
    "NextAttempt": "Next attempt",
}

names_argument = click.argument(
    "names",
    metavar="NAME [NAME...]",
    nargs=-1,
    required=True,
    shell_complete=complete_names(CERTIFICATES, lambda certificate: [certificate["Name"]]),
)


@command("ls", "List the certificates of routes. You renew those with the issuer `secret`, and the cluster all others.")
@filter_option
@format_option
@no_trunc_option
@click.option("-q", "--quiet", is_flag=True, help="Only display names.")
@click.pass_obj
def list_certificates(
    client: Client, filters: tuple[tuple[str, str], ...], template: str, no_trunc: bool, quiet: bool
) -> None:
    found, now = client.get(CERTIFICATES, {"filters": filters_of(filters)}), time.time()
    is_short = _LISTING.is_table(template, quiet) and not no_trunc
    print_listing(_LISTING, [_row(certificate, now, is_short) for certificate in found], template, quiet)
    if not quiet:
        print_warnings(f"{item['Name']}: {item['Error']}" for item in found if item["Error"] and item["UsedBy"])


def _row(certificate: api.Certificate, now: float, is_short: bool) -> Row:
    lists = {"Hosts": ", ".join(certificate["Hosts"]) or "-", "UsedBy": ", ".join(certificate["UsedBy"]) or "-"}
    renews = max(
        filter(None, (certificate.get("RenewAt"), certificate.get("NextAttempt"))), key=seconds_of, default=None
    )
    return Row(
        ID=certificate["ID"],
        Name=certificate["Name"],
        Issuer=certificate["Issuer"],
        State=certificate["State"],
        Expires=_relative(certificate.get("NotAfter"), now),
        Renews="now" if renews and seconds_of(renews) <= now else _relative(renews, now),
        **{name: ellipsis(text, _LIST_WIDTH) if is_short else text for name, text in lists.items()},
    )


def _relative(moment: str | None, now: float) -> str:
    if moment is None:
        return "-"
    left = seconds_of(moment) - now
    return f"in {duration_in_words(left).lower()}" if left > 0 else ago(moment, now)


@command("inspect", "Display detailed information on one or more certificates. Private keys are never shown.")
@names_argument
@inspect_format_option
@pretty_option
@click.pass_obj
def inspect(client: Client, names: tuple[str, ...], template: str, pretty: bool) -> None:
    inspect_each(names, lambda name: client.get(path_to(CERTIFICATES, name)), template, _lines, pretty)


def _lines(certificate: api.Certificate) -> Iterator[str]:
    values = {
        "Name": certificate["Name"],
        "State": certificate["State"],
        "Hosts": ", ".join(certificate["Hosts"]),
        "Issuer": " ".join(filter(None, (certificate["Issuer"], certificate["Directory"]))),
        "Signed by": certificate["SignedBy"],
        "SHA-256": certificate["Fingerprint"],
        **{label: local_time(certificate[key]) for key, label in _TIMES.items() if key in certificate},
        "Used by": ", ".join(certificate["UsedBy"]),
        "Failures": certificate["Failures"],
        "Error": certificate["Error"],
    }
    return (f"{label + ':':<14}{value}" for label, value in values.items() if value)
