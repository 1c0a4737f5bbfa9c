"""`migrate plan` and `migrate copy`."""

from collections.abc import Iterable

import click

from pyswarm.cli.migrate.options import pass_clusters
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.parsing.commands import command
from pyswarm.client.errors import OperationFailed
from pyswarm.client.migration.clusters import Clusters, read_state
from pyswarm.client.migration.copying import copy_objects, image_notes, plan_copy, read_notes
from pyswarm.client.migration.notes import NEVER_COPIED, node_differences
from pyswarm.client.migration.steps import Action, lines_of


@command("plan", "Show what `copy` would do, and what does not carry over. The exit code is 1 if it would refuse any.")
@pass_clusters
def plan(clusters: Clusters) -> None:
    state = read_state(clusters)
    steps = plan_copy(clusters, state)
    print_text("\n".join(line for step in steps for line in lines_of(state, step)) or "Nothing to copy.")
    _print_notes([*read_notes(clusters, state), *image_notes(clusters.own, state, steps), NEVER_COPIED], err=False)
    if any(step.action is Action.REFUSE for step in steps):
        raise OperationFailed("The objects with ! cannot be copied yet. `pyswarm migrate copy` copies the others.")


@command("copy", "Copy Swarm's node labels, networks, secrets, configs and services. No task starts.")
@click.option("--with-registry-auth", is_flag=True, help="Store this machine's credentials for the images' registries.")
@pass_clusters
def copy(clusters: Clusters, with_registry_auth: bool) -> None:
    made = copy_objects(clusters, Console(), with_registry_auth)
    state = read_state(clusters)
    images = () if with_registry_auth else image_notes(clusters.own, state, made)
    _print_notes([*read_notes(clusters, state), *node_differences(state), *images], err=True)
    print_text("The copies are up to date. Next, run `pyswarm migrate move STACK`.")


def _print_notes(notes: Iterable[str], err: bool) -> None:
    for note in notes:
        print_text(f"NOTE: {note}", err=err)
