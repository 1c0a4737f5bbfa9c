"""Checks services that need a Docker Engine, in a cluster with nodes that have none."""

from collections.abc import Iterator, Sequence

from core.errors import FailedPrecondition
from core.executors import EXECUTOR_LABEL, NATIVE
from core.model import MountType, Node, Service, ServiceSpec
from core.settings.engine_needs import engine_needs, is_native
from core.words import pluralize
from manager.rules.bindings import users_of
from manager.rules.nodes import hostname_of
from manager.rules.tasks import satisfies
from manager.state.store import View
from manager.storage.volumes.problems import homed_on


def check_engine_needs(view: View, spec: ServiceSpec, current: Service | None) -> None:
    """Raise FailedPrecondition if the spec begins to need an engine, but one of its volumes is on a native node."""
    if not (needs := _needs(view, spec)) or (current is not None and _needs(view, current.spec)):
        return
    mounted = {mount.source for mount in spec.task.container.mounts if mount.type is MountType.VOLUME}
    for node in filter(_is_native, view.nodes()):
        for name in (volume.spec.name for volume in homed_on(view, node.id)):
            if name in mounted or current in users_of(view, name):
                raise FailedPrecondition(
                    f"service {spec.name} needs a Docker Engine for {', '.join(needs)}, but its volume {name} is on "
                    f"{hostname_of(node)}, which has none: do without, or first run `pyswarm volume move {name} "
                    "--to NODE`"
                )


def engine_warnings(view: View, specs: Sequence[ServiceSpec]) -> Iterator[str]:
    """Yield a warning for each service that needs an engine, unless its constraints exclude the native nodes."""
    for spec in specs:
        if not (needs := _needs(view, spec)):
            continue
        nodes = [node for node in view.nodes() if satisfies(node, spec.task)]
        if native := sum(map(_is_native, nodes)):
            yield (
                f"service {spec.name} needs a Docker Engine for {', '.join(needs)}, so it cannot run on {native} of "
                f"{len(nodes)} {pluralize(len(nodes), 'node')}: do without, or add the constraint "
                f"engine.labels.{EXECUTOR_LABEL}!={NATIVE}"
            )


def _needs(view: View, spec: ServiceSpec) -> Sequence[str]:
    log_driver = view.cluster.spec.log_driver if view.cluster is not None else None
    return engine_needs(spec.task, spec.endpoint.ports if spec.endpoint else (), log_driver)


def _is_native(node: Node) -> bool:
    return node.description is not None and is_native(node.description)
