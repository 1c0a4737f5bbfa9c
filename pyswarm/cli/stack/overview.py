"""`pyswarm ps`: the list of `stack services`, with the state of each service."""

import click

from pyswarm.cli.output.printing import Listing, print_lines, print_listing
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import quiet_option
from pyswarm.cli.route import print_route_problems, read_routes
from pyswarm.cli.service.listing import service_row
from pyswarm.cli.stack.selection import SELECTION_HELP, select, selection_argument
from pyswarm.client.connection import Client
from pyswarm.client.deployment.statuses import with_statuses
from pyswarm.client.formatting import natural_sort_key
from pyswarm.common import api

LISTING = Listing(headings={name: name.upper() for name in ("Name", "State", "Replicas", "Image", "Ports")}, raw={})


@command("ps", "List the stack's services with their states. `pyswarm stack ps` lists their tasks." + SELECTION_HELP)
@selection_argument
@click.option("--format", "template", default="", help="Format output using a Go template, or `json`.")
@quiet_option
@click.option("-a", "--all", is_flag=True, hidden=True, expose_value=False)  # Compose's, implied here
@click.pass_obj
def overview(client: Client, names: tuple[str, ...], template: str, quiet: bool) -> None:
    selection = select(client, names)
    selection.require_services()
    services = client.get("/services", {"status": True, "filters": selection.filters})
    by_name = with_statuses(client, services, selection.stack)
    found = [by_name[name] for name in sorted(by_name, key=natural_sort_key)]
    print_listing(LISTING, [_row(service, status) for service, status in found], template, quiet)
    if not LISTING.is_table(template, quiet):
        return
    causes = [(service["Spec"]["Name"], status["Cause"]) for service, status in found if "Cause" in status]
    print_lines((f"{name}: {cause['Message']}" for name, cause in causes), err=True)
    # Visitors may get errors although all tasks run, as in maintenance.
    if without_cause := [service["ID"] for service, status in found if "Cause" not in status]:
        print_route_problems(read_routes(client, {"service": without_cause}))


def _row(service: api.Service, status: api.ServiceStatus) -> Row:
    row = service_row(service)
    row["State"] = status["Phase"]
    if service["Spec"]["Mode"].get("Replicated", {}).get("Replicas") == 0:
        row["State"] = "stopped"
    elif status["Phase"] == "complete" and "Cron" not in service:
        row["Replicas"] = f"{status['Done']}/{status['Total']} completed"
    elif status["Phase"] == "starting" and "Cause" in status and status["Cause"]["Kind"] == "failures":
        row["State"] = "failing"
    return row
