"""`service rebalance`, which Docker does not have."""

from collections.abc import Sequence
from dataclasses import dataclass, field

import click

from core.words import pluralize
from pyswarm.cli.output.printing import print_once
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command, for_each
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import COUNT, filters_of
from pyswarm.cli.parsing.short_names import full_names
from pyswarm.cli.service.flags import detach_option, quiet_progress_option
from pyswarm.cli.waiting import pass_waiting_client
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.service_waiting import wait_until_done
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import natural_sort_key
from pyswarm.client.hazards import check_change
from pyswarm.client.progress.report import VERIFY, Line, Report
from pyswarm.common import api


@command("rebalance", "Spread the tasks of services evenly over the nodes, for example after a node has come back.")
@click.argument("services", metavar="[SERVICE...]", nargs=-1, shell_complete=complete_services)
@click.option("-a", "--all", "everything", is_flag=True, help="Rebalance all replicated services.")
@click.option("--max-unavailable", type=COUNT, default=1, show_default=True, help="Number of tasks to move at a time.")
@click.option(
    "--start-first", is_flag=True, help="Start the new task before stopping the old one, even if updates do not."
)
@detach_option
@quiet_progress_option
@pass_waiting_client
def rebalance(
    client: Client,
    services: tuple[str, ...],
    everything: bool,
    max_unavailable: int,
    start_first: bool,
    detach: bool,
    quiet: bool,
) -> None:
    if everything == bool(services):
        raise click.UsageError("name the services to rebalance, or give --all for all replicated services")
    services = full_names(client, services)
    settings = {"MaxUnavailable": max_unavailable, "Order": "start-first" if start_first else "stop-first"}
    started: list[str] = []

    def start(service: str) -> None:
        client.post(f"/pyswarm{path_to('/services', service)}/rebalance", settings)
        click.echo(service)
        started.append(service)

    def wait(service: str) -> None:
        wait_until_done(client, service, lambda _: RebalanceProgress(service), Console(quiet))

    queue = services if len(services) == 1 else _largest_first(client, services)
    check_change(client, {"Rebalanced": queue, "StartFirst": start_first}, print_once)
    errors = for_each(queue, start)
    if not detach:
        errors += for_each(started, wait)
    fail_if(errors)


def _largest_first(client: Client, named: Sequence[str]) -> list[str]:
    """Return the services in `named`, or all replicated services if `named` is empty. The largest services come first.

    Small services are moved last, to balance the remaining differences between nodes.
    """
    found = client.get("/services", {"filters": filters_of([("mode", "replicated")])})
    sizes = {
        reference: (service["Spec"]["Mode"]["Replicated"] or {}).get("Replicas", 1)
        for service in found
        for reference in (service["ID"], service["Spec"]["Name"])
    }
    names = named or sorted((service["Spec"]["Name"] for service in found), key=natural_sort_key)
    return sorted(names, key=lambda name: -sizes.get(name, 0))


@dataclass
class RebalanceProgress:
    """Progress of a rebalance. `reference` is the service's name or id, as the user typed it."""

    reference: str
    converged: bool = field(default=False, init=False)

    def report(self, service: api.Service, status: api.ServiceStatus, now: float) -> Report:
        state = service["Rebalance"]
        count = f"{state['Moved']} {pluralize(state['Moved'], 'task')} moved"
        if error := state.get("Error"):
            return Report([Line("overall progress", count)], error=f"rebalance given up: {error}")
        if "CompletedAt" not in state:
            return Report([Line("overall progress", count)])
        self.converged = True
        return Report(
            [Line("overall progress", count), Line(VERIFY, f"Service {self.reference} is rebalanced")], done=True
        )
