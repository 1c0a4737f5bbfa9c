"""Transactions with which users choose or forget the home of a path, and the limit on paths."""

from core.errors import FailedPrecondition, InvalidArgument, ResourceExhausted
from core.model import HostPath, HostPathSpec, Node, NodeState, Service, ServiceSpec
from core.settings.paths import MAX_PATHS, holds_data, is_everywhere
from core.settings.socket_mounts import normal_path
from manager.rules.nodes import hostname_of
from manager.rules.paths import tasks_using, users_of, uses_of
from manager.rules.tasks import host_of, is_live, was_placed
from manager.state.store import Transaction, View, lookup


def check_spec(spec: HostPathSpec) -> None:
    if not spec.name.startswith("/") or "\0" in spec.name:
        raise InvalidArgument(f"invalid path {spec.name!r}: write the absolute path, as `pyswarm path ls` shows it")
    if is_everywhere(spec.name) or not holds_data(spec.name):
        raise InvalidArgument(f"{spec.name} belongs to each node's system, so it cannot have a home")


def adopt(tx: Transaction, new_id: str, spec: HostPathSpec) -> None:
    """Make `spec.node` the home of the path. Raises FailedPrecondition while tasks use the path on another node."""
    if tx.get(HostPath, new_id) is not None:
        return  # a repeated request
    name, node = normal_path(spec.name), lookup(tx, Node, spec.node)
    uses = [use for use in users_of(tx, name) if use.means_one_folder]
    for task in tasks_using(tx, uses):
        other = tx.node(task.node_id)
        is_up = other is not None and other.status.state is not NodeState.DOWN
        if is_live(task) and was_placed(task) and task.node_id != node.id and is_up:
            raise FailedPrecondition(
                f"{task.service_name} uses {name} on {host_of(tx, task)}: scale it to 0, remove its stack or drain "
                f"that node, then copy the folder to {hostname_of(node)} and repeat this command"
            )
    before = tx.named(HostPath, name)
    if before is not None:
        tx.delete(HostPath, before.id)
    tx.create(
        HostPath(
            new_id,
            spec=HostPathSpec(name, spec.labels, node.id, spec.creates),
            node_id=node.id,
            hostname=hostname_of(node),
            is_home=True,
            is_creating=spec.creates,
            targets=before.targets if before is not None else frozendict(),
        )
    )


def forget(tx: Transaction, ref: str) -> None:
    """Delete the record of a path. Raises FailedPrecondition while a service uses the path."""
    path = lookup(tx, HostPath, normal_path(ref) if ref.startswith("/") else ref)
    if uses := users_of(tx, path.spec.name):
        raise FailedPrecondition(
            f"service {uses[0].service.spec.name} uses {path.spec.name}: remove the service first, or choose another "
            "node with `pyswarm path adopt`"
        )
    tx.delete(HostPath, path.id)


def check_limit(view: View, spec: ServiceSpec) -> None:
    """Raise ResourceExhausted if the nodes would have to check more than MAX_PATHS paths."""
    new = {use.name for use in uses_of(view, Service(spec=spec)) if use.stored is None or not use.stored.since}
    if new and len(new) + sum(bool(path.since) for path in view.all(HostPath)) > MAX_PATHS:
        raise ResourceExhausted(
            f"the services of a cluster can mount at most {MAX_PATHS} different paths of the nodes: mount a common "
            "parent folder, or use volumes"
        )
