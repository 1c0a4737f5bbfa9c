"""`migrate status`."""

from pyswarm.cli.migrate.options import pass_clusters
from pyswarm.cli.output.printing import aligned, print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.client.migration.clusters import Clusters, read_state
from pyswarm.client.migration.status import HEADINGS, status_rows


@command("status", "Show in which cluster each service runs, and its next step. The numbers are running tasks.")
@pass_clusters
def status(clusters: Clusters) -> None:
    print_text("\n".join(aligned([HEADINGS, *status_rows(read_state(clusters))])))
