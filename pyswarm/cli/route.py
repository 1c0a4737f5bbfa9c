"""`pyswarm route`: the routes of all services."""

import time
from collections.abc import Iterable, Mapping
from dataclasses import replace

import click

from pyswarm.cli.output.printing import Listing, print_listing, print_warnings
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import Group, command
from pyswarm.cli.parsing.options import filter_option, filters_of, format_option, no_trunc_option
from pyswarm.cli.parsing.short_names import with_full_names
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.formatting import ellipsis, natural_sort_key, seconds_of
from pyswarm.client.texts.findings import PROGRESS, problems_in
from pyswarm.client.texts.routes import options_text
from pyswarm.common import api
from pyswarm.common.durations import duration_in_words

_LIST_WIDTH = 30
_COLUMNS = ("URL", "Service", "Port", "Tasks", "Certificate", "State", "Redirects", "Allow")
_HEADINGS = {name: name.upper() for name in _COLUMNS}
_OTHERS = {name: name.upper() for name in ("Key", "Host", "Path", "Stack", "TLS", "Protocol", "Password", "Options")}
_LISTING = Listing(
    _HEADINGS | _OTHERS,
    raw={name.lower(): name for name in _HEADINGS},
    table="\t".join(f"{{{{.{name}}}}}" for name in _HEADINGS),
    quiet="{{.URL}}",
)
_WITH_OPTIONS = replace(_LISTING, table=_LISTING.table + "\t{{.Options}}")

route = Group(
    "route",
    {"ls": (__name__, "list_routes", "List routes")},
    help="Show the routes of services. `service create --route`, `service update` and `x-routes` set them.",
)


@command("ls", "List the routes of all services. TASKS counts the healthy tasks.")
@filter_option
@format_option
@no_trunc_option
@click.option("-q", "--quiet", is_flag=True, help="Only display URLs.")
@click.pass_obj
def list_routes(
    client: Client, filters: tuple[tuple[str, str], ...], template: str, no_trunc: bool, quiet: bool
) -> None:
    found = read_routes(client, filters_of(with_full_names(client, filters)))
    found.sort(key=lambda item: natural_sort_key(item["Key"]))
    now, is_short = time.time(), _LISTING.is_table(template, quiet) and not no_trunc
    listing = _WITH_OPTIONS if any(map(options_text, found)) else _LISTING
    print_listing(listing, [_row(item, now, is_short) for item in found], template, quiet)
    if not quiet:
        print_route_problems(found)


def read_routes(client: Client, filters: Mapping[str, object]) -> list[api.Route]:
    """Return the routes that match the filters."""
    return client.get(ApiPath[list[api.Route]]("/pyswarm/routes"), {"filters": filters})


def print_route_problems(routes: Iterable[api.Route]) -> None:
    problems = (problem for item in routes for problem in problems_in(item["Findings"]))
    print_warnings("; ".join(filter(None, (item["Message"], item.get("Remedy")))) for item in problems)


def _row(item: api.Route, now: float, is_short: bool) -> Row:
    lists = {"Redirects": ",".join(item["Redirects"]), "Allow": ",".join(item["Allow"])}
    return Row(
        **{name: item.get(name) for name in ("URL", "Key", "Host", "Path", "Stack", "Port", "TLS", "Protocol")},
        **{name: ellipsis(text, _LIST_WIDTH) if is_short else text for name, text in lists.items()},
        Password=item.get("Password", ""),
        Options=options_text(item),
        Service=item["ServiceName"],
        Tasks=item["Servers"],
        Certificate=_certificate(item.get("Certificate"), now),
        State=_state(item),
    )


def _certificate(certificate: api.ServedCertificate | None, now: float) -> str:
    if certificate is None:
        return "-"
    left = seconds_of(certificate["NotAfter"]) - now
    return f"{certificate['Issuer']}, " + (f"{duration_in_words(left).lower()} left" if left > 0 else "expired")


def _state(item: api.Route) -> str:
    if any(finding["Code"] == "maintenance" for finding in item["Findings"]):
        return "maintenance"
    if item["Answers"]:
        return "ready"
    return "starting" if item["Findings"][0]["Severity"] == PROGRESS else "down"
