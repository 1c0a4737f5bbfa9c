"""`migrate status`."""

from pyswarm.cli.migrate.options import pass_clusters
from pyswarm.cli.output.printing import aligned, print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.client.migration.clusters import Clusters, read_state
from pyswarm.client.migration.state import stack_of


@command("status", "Show in which cluster each service runs.")
@pass_clusters
def status(clusters: Clusters) -> None:
    state = read_state(clusters)
    rows = [(stack_of(service), name, state.phase(name)) for name, service in state.swarm.services.items()]
    print_text("\n".join(aligned([("STACK", "SERVICE", "STATE"), *sorted(rows)])))
