"""`migrate move` and `migrate back`."""

import click

from pyswarm.cli.migrate.options import pass_clusters
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import POSITIVE_DURATION
from pyswarm.cli.waiting import outage_limit
from pyswarm.client.migration import moving
from pyswarm.client.migration.clusters import Clusters

_stacks = click.argument("stacks", metavar="STACK [STACK...]", nargs=-1, required=True)
_stop_first = click.option(
    "--stop-first",
    metavar="SERVICE",
    multiple=True,
    help="Never run this service in both clusters, as for services that write to volumes. Can be repeated.",
)
_timeout = click.option(
    "--timeout",
    type=POSITIVE_DURATION,
    default="10m",
    help="Fail if services do not stop or come up within this time (default 10m; 0 waits without limit).",
)


@command("move", "Start stacks in pyswarm, hand over their ports, and stop them in Swarm.")
@_stacks
@_stop_first
@click.option("--one-way", is_flag=True, help="Also move services that Swarm could not start with their data again.")
@_timeout
@pass_clusters
def move(clusters: Clusters, stacks: tuple[str, ...], stop_first: tuple[str, ...], one_way: bool, timeout: int) -> None:
    _limit_outages(clusters, timeout)
    moving.move(clusters, moving.Request(stacks, stop_first, one_way, timeout), Console())


@command("back", "Return moved stacks to Swarm, with their present data.")
@_stacks
@_stop_first
@_timeout
@pass_clusters
def back(clusters: Clusters, stacks: tuple[str, ...], stop_first: tuple[str, ...], timeout: int) -> None:
    _limit_outages(clusters, timeout)
    moving.back(clusters, moving.Request(stacks, stop_first, timeout=timeout), Console())


def _limit_outages(clusters: Clusters, timeout: int) -> None:
    for client in clusters:
        client.limit.seconds = outage_limit(timeout)
