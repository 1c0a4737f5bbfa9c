"""`secret ls`, `secret inspect`, `config ls` and `config inspect`."""

import base64
import time
from collections.abc import Iterator
from functools import partial

import click

from pyswarm.cli.output.printing import Listing, inspect_each, label_lines, print_listing
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import Command, Decorator, command
from pyswarm.cli.parsing.completion import complete_configs, complete_secrets
from pyswarm.cli.parsing.options import filters_of, inspect_format_option, listing_flags, pretty_option
from pyswarm.client.connection import Client, files_path, path_to
from pyswarm.client.formatting import ago, go_time, natural_sort_key
from pyswarm.common import api

_SECRETS = "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.CreatedAt}}\t{{.UpdatedAt}}"
_CONFIGS = "{{.ID}}\t{{.Name}}\t{{.CreatedAt}}\t{{.UpdatedAt}}"
_HEADINGS = {
    "ID": "ID",
    "Name": "NAME",
    "Driver": "DRIVER",
    "CreatedAt": "CREATED",
    "UpdatedAt": "UPDATED",
    "Labels": "LABELS",
}

_COMPLETE = {"secret": complete_secrets, "config": complete_configs}


def one(noun: str) -> Decorator:
    """Return a decorator that gives a command an argument for one secret or config."""
    return click.argument("name", metavar=noun.upper(), shell_complete=_COMPLETE[noun])


def several(noun: str) -> Decorator:
    """Return a decorator that gives a command an argument for one or more secrets or configs."""
    metavar = f"{noun.upper()} [{noun.upper()}...]"
    return click.argument("references", metavar=metavar, nargs=-1, required=True, shell_complete=_COMPLETE[noun])


def _list(noun: str, listing: Listing) -> Command:
    @command("ls", f"List {noun}s.")
    @listing_flags
    @click.pass_obj
    def list_(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
        found = client.get(files_path(noun), {"filters": filters_of(filters)})
        now = time.time()
        rows = [
            _row(item, listing, now) for item in sorted(found, key=lambda item: natural_sort_key(item["Spec"]["Name"]))
        ]
        print_listing(listing, rows, template, quiet)

    return list_


def _row(item: api.Secret, listing: Listing, now: float) -> Row:
    """Return the row of a secret or config. The driver is empty, because pyswarm has no secret drivers."""
    spec = item["Spec"]
    values = {
        "ID": item["ID"],
        "Name": spec["Name"],
        "Driver": "",
        "CreatedAt": ago(item["CreatedAt"], now),
        "UpdatedAt": ago(item["UpdatedAt"], now),
        "Labels": ",".join(f"{key}={value}" for key, value in (spec.get("Labels") or {}).items()),
    }
    row = Row({field: values[field] for field in listing.headings})
    row.labels = spec.get("Labels") or {}
    return row


def _inspect(noun: str) -> Command:
    @command("inspect", f"Display detailed information on one or more {noun}s.")
    @several(noun)
    @pretty_option
    @inspect_format_option
    @click.pass_obj
    def inspect(client: Client, references: tuple[str, ...], pretty: bool, template: str) -> None:
        def get(reference: str) -> api.Secret:
            return client.get(path_to(files_path(noun), reference))

        inspect_each(references, get, template, partial(_pretty, noun), pretty)

    return inspect


def _pretty(noun: str, item: api.Secret) -> Iterator[str]:
    """Yield the lines of --pretty, with Docker's spaces and tabs. Docker's output has no line `Revision`."""
    first, second = ("\t\t\t", "            \t") if noun == "config" else ("              ", "        ")
    yield f"ID:{first}{item['ID']}"
    yield f"Name:{first}{item['Spec']['Name']}"
    yield from label_lines("Labels:", item["Spec"].get("Labels"))
    if item["Revision"] > 1:
        yield f"Revision:  {second}{item['Revision']}"
    if noun == "secret":
        yield "Driver:            "
    yield f"Created at:{second}{go_time(item['CreatedAt']).lower()}"
    yield f"Updated at:{second}{go_time(item['UpdatedAt']).lower()}"
    if noun == "config":
        yield "Data:"
        data = base64.b64decode(item["Spec"].get("Data", "")).decode(errors="replace")
        yield from data.replace("\r\n", "\n").split("\n")


secret_ls = _list("secret", Listing(_HEADINGS, {}, _SECRETS))
config_ls = _list("config", Listing({key: text for key, text in _HEADINGS.items() if key != "Driver"}, {}, _CONFIGS))
secret_inspect, config_inspect = _inspect("secret"), _inspect("config")
