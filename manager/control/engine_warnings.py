"""Warns about services that need a Docker Engine, in a cluster with nodes that have none."""

from collections.abc import Iterator, Sequence

from core.engine_needs import engine_needs, is_native
from core.executors import EXECUTOR_LABEL, NATIVE
from core.model import ServiceSpec
from core.words import pluralize
from manager.store import View
from manager.tasks import satisfies


def engine_warnings(view: View, specs: Sequence[ServiceSpec]) -> Iterator[str]:
    """Yield a warning for each service that needs an engine, unless its constraints exclude the native nodes."""
    log_driver = view.cluster.spec.log_driver if view.cluster is not None else None
    for spec in specs:
        if not (needs := engine_needs(spec.task, spec.endpoint.ports if spec.endpoint else (), log_driver)):
            continue
        nodes = [node for node in view.nodes() if satisfies(node, spec.task)]
        if native := sum(node.description is not None and is_native(node.description) for node in nodes):
            yield (
                f"service {spec.name} needs a Docker Engine for {', '.join(needs)}, so it cannot run on {native} of "
                f"{len(nodes)} {pluralize(len(nodes), 'node')}: do without, or add the constraint "
                f"engine.labels.{EXECUTOR_LABEL}!={NATIVE}"
            )
