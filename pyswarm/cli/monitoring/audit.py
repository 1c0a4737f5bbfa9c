"""`pyswarm audit`: print the audit trail of all managers."""

import time
from typing import cast

import click

from pyswarm.cli.output.printing import Listing, print_listing, print_text, print_warnings
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import parse_moment
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import fail_if
from pyswarm.common import api

_COLUMNS = ("Time", "User", "TokenID", "Address", "Action", "Object", "Result", "Fields")
_LISTING = Listing({name: name.upper() for name in _COLUMNS}, raw={})


@command(
    "audit",
    "Show logins, changes and refusals. Managers record them while a gateway, a team or a user exists. "
    "A deployer sees their own, and with --stack everybody's.",
)
@click.option("--since", default="", help="Only after a time: 2013-01-02T13:23:37Z, or 42m for 42 minutes ago.")
@click.option("--until", default="", help="Only before this time.")
@click.option("--user", default="", metavar="NAME", help="Only the requests of this user.")
@click.option("--stack", default="", metavar="NAME", help="Only those about this stack and its objects.")
@click.option("--object", "name", default="", metavar="NAME", help="Only those about the object with this name.")
@click.option("-n", "--tail", default=1000, help="The number of lines from the end, at most 10000 (default: 1000).")
@click.option("--format", "template", default="", help="'table', 'json' or a Go template.")
@click.pass_obj
def audit(client: Client, since: str, until: str, user: str, stack: str, name: str, tail: int, template: str) -> None:
    times = {"since": parse_moment("since", since, time.time()), "until": parse_moment("until", until, time.time())}
    query = {**times, "user": user, "stack": stack, "object": name, "tail": str(tail)}
    trail = client.get(ApiPath[api.AuditTrail]("/pyswarm/audit"), query)
    rows = [Row(cast(Row, entry)) for entry in trail["Entries"]]
    if _LISTING.is_table(template, quiet=False):
        for row, entry in zip(rows, trail["Entries"], strict=True):
            row.update(Time=f"{entry['Time'][:19]}Z", User=entry["User"] or "-", Fields=",".join(entry["Fields"]))
    print_listing(_LISTING, rows, template, quiet=False)
    if trail["More"] and not rows:
        print_text("There may be older lines: to see them, raise --tail.", err=True)
    elif trail["More"]:
        print_text(f"There are older lines: to see them, add `--until {trail['Entries'][0]['Time']}`.", err=True)
    print_warnings(
        f"damaged lines of the manager {node} are left out ({count} in all): its daemon's log names them"
        for node, count in trail["Damaged"].items()
    )
    fail_if([f"the lines of the manager {node} are missing: {reason}" for node, reason in trail["Unreachable"].items()])
