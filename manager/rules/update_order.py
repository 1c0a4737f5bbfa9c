"""Says whether a task's successor starts before or after the task's stop. `against_overlap` has the rules."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from core.known_software import is_store
from core.model import (
    Mount,
    MountType,
    NodeState,
    PortConfig,
    PublishMode,
    Release,
    RunOptions,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    UpdateOrder,
)
from core.settings import volumes
from core.settings.labels import STACK
from core.settings.ready import udp_targets
from core.settings.releases import ORDER_KEY, REPLICAS_KEY, Action, Method, State
from core.settings.service import settings_of
from manager.rules.bindings import absent_volume, exclusive_volumes
from manager.rules.clients import listens, open_ports_of
from manager.rules.host_ports import NO_FREE_NODE, needs_ports_of_old_tasks
from manager.rules.impairments import hang_of
from manager.rules.members import quorum_of
from manager.rules.nodes import may_be_sound
from manager.rules.paths import is_only_place
from manager.rules.release_contents import index_of
from manager.rules.releases import has_mark, member_of, safe_release_of, services_of, unpacked
from manager.rules.sidecars import is_sidecar, members_of, tasks_beside
from manager.rules.tasks import replicas_of
from manager.rules.waits import is_irreplaceable
from manager.state.store import Slot, View

ORDERED = "pyswarm.ordered"
"""The service's label. Its value is `true` or `false`, in any case."""
_START_FIRST = "set `order: start-first` in `deploy.update_config`"


class Obstacle(NamedTuple):
    """A reason why an old and a new task may not run together."""

    why: str
    key: str
    """The key of the compose file, or the label, that changes this."""
    advice: str = ""
    is_stateful: bool = False
    """Whether the second task would lack the first one's data."""


_FIXED_ADDRESS = Obstacle("only one task can have its fixed address", "ipv4_address", "Let clients use its name")
_ONE_REPLICA = Obstacle("it has one replica", REPLICAS_KEY)


def is_ordered(spec: ServiceSpec) -> bool:
    return spec.labels.get(ORDERED, "").lower() == "true" and spec.mode is ServiceMode.REPLICATED


def is_safe(view: View, service: Service) -> bool:
    """Return whether the service's tasks are stopped and replaced as the policy `safe` demands."""
    return safe_release_of(view, service) is not None


def starts_first(view: View, service: Service, is_rollback: bool = False) -> bool:
    """Return whether the service's new tasks start beside the old ones, unless a plan says otherwise."""
    if not asks_to_start_first(view, service, is_rollback):
        return False  # the list would only add the reason
    return not any(_present_obstacles(view, service, is_rollback))


def _present_obstacles(view: View, service: Service, is_rollback: bool = False) -> Iterator[Obstacle]:
    group = members_of(view, service)
    exclusive = (name for member in group for name in exclusive_volumes(view, member))
    return against_overlap(view, group, safe_release_of(view, service), exclusive, is_rollback)


def against_overlap(
    view: View, group: Sequence[Service], release: Release | None, exclusive: Iterable[str], is_rollback: bool
) -> Iterator[Obstacle]:
    """Yield each reason why a service stops first, the strongest first.

    `group` is the service, followed by its sidecars. `exclusive` names their volumes that allow one writer.
    """
    service = group[0]
    if _has_fixed_address(service.spec):
        yield _FIXED_ADDRESS
    yield from map(_one_writer, exclusive)
    has_default_order = _has_default_order(release, service)
    if has_default_order:
        yield from _own_state(view, service)
    needs: list[Obstacle] = []
    asks = asks_to_start_first(view, service, is_rollback)
    if not asks:
        needs += [need for member in group for need in exclusive_needs(member.spec)]
        needs += _unknown_clients(view, service)
    elif needs_ports_of_old_tasks(view, service):
        needs.append(Obstacle(NO_FREE_NODE, "ports", "Use the mode ingress"))
    if has_default_order and _is_single(service):
        needs.append(_ONE_REPLICA)
    yield from needs
    if not asks and not (needs and has_default_order):
        key = "deploy.rollback_config.order" if is_rollback else ORDER_KEY
        yield Obstacle("its order is stop-first", key, f"If two of its tasks may run at the same time, change `{key}`")


def exclusive_needs(spec: ServiceSpec) -> Iterator[Obstacle]:
    """Yield what the spec needs that only one task can have. Without any, a server gets the order start-first."""
    task = spec.task
    options = task.container.run_options or RunOptions()
    reserved = task.resources.reservations if task.resources else None
    if is_ordered(spec):
        yield Obstacle("each of its ordered slots has one task", ORDERED)
    if _has_fixed_address(spec):
        yield _FIXED_ADDRESS
    if has_host_port(spec):
        yield Obstacle("only one task of a node can have its port in mode host", "ports", "Use the mode ingress")
    if "host" in task.node_networks:
        yield Obstacle("it uses the host's network", "network_mode", "Use `ports` instead")
    if options.devices or options.gpus or (reserved and reserved.generic):
        yield Obstacle("it uses a device", ORDER_KEY, f"If two tasks may use it, {_START_FIRST}")
    if task.placement and task.placement.max_replicas:
        key = "deploy.placement.max_replicas_per_node"
        yield Obstacle("its tasks on a node are limited", key, "Remove `max_replicas_per_node`")
    yield from filter(None, map(_writer_of, task.container.mounts))


def _writer_of(mount: Mount) -> Obstacle | None:
    if mount.read_only or not mount.source:
        return None
    if mount.type is MountType.BIND and not mount.files:  # each task has its own copy of a project's file
        advice = f"Add `:ro`, or if two tasks may write to it, {_START_FIRST}"
        return Obstacle(f"it can write to {mount.source}", ORDER_KEY, advice)
    labels = mount.volume.labels if mount.volume else {}
    if mount.type is not MountType.VOLUME or volumes.settings_of(labels).sharing is volumes.Sharing.ALL:
        return None
    if not labels:  # the file cannot label an external volume
        return Obstacle(f"it can write to {mount.source}", ORDER_KEY, f"If two tasks may write to it, {_START_FIRST}")
    return _one_writer(mount.source)


def _one_writer(volume: str) -> Obstacle:
    advice = f"If two tasks may write to it (as with SQLite, but no database server), label it {volumes.SHARING}=all"
    return Obstacle(f"volume {volume} allows one writer", volumes.SHARING, advice)


def _own_state(view: View, service: Service) -> Iterator[Obstacle]:
    """Yield why a second task would lack the first one's data."""
    settings = settings_of(service.spec)
    # A web server may use the port of a database for something else.
    ports = () if settings.routes else {*(settings.ready.ports or ()), *open_ports_of(view, service)}
    if is_store(service.spec.task.container.image, ports):
        why = "it is a database or queue, and two tasks would have different data"
        yield Obstacle(why, ORDER_KEY, is_stateful=True)


def _has_default_order(release: Release | None, service: Service) -> bool:
    """Return whether neither the service's file nor a later `service update` has given it an order."""
    if release is None or service.spec.name not in release.options.may_stop_first:
        return False
    if service.release is not None:
        return True
    released = unpacked(release.specs).wanted.get(service.spec.name, service.spec)
    return _order_of(released) is _order_of(service.spec)


def _order_of(spec: ServiceSpec) -> UpdateOrder:
    return spec.update.order if spec.update else UpdateOrder.STOP_FIRST


def _is_single(service: Service) -> bool:
    """Return whether the service has one replica. Autoscaling and a canary ask for several tasks."""
    settings = settings_of(service.spec)
    has_one = service.spec.mode is ServiceMode.REPLICATED and replicas_of(service) == 1
    return has_one and settings.autoscale is None and settings.canary is None


def _unknown_clients(view: View, service: Service) -> Iterator[Obstacle]:
    """Yield why nothing shows that the service is a server, or when a new task can take its clients."""
    ports = settings_of(service.spec).ready.ports
    if ports is None:
        yield Obstacle("its readiness is not checked", ORDER_KEY, "Set `order: start-first`, and add a health check")
        return
    opened = list(open_ports_of(view, service))
    if ports or (opened and _has_dependents(view, service)):
        return
    if udp_targets(_published(service.spec)):
        why = "it names only UDP ports, which do not show whether its clients depend on one task"
        yield Obstacle(why, ORDER_KEY, f"If two of its tasks may run at the same time, {_START_FIRST}")
        return
    remedy = f"add `expose: {opened}`" if opened else "name its port under `expose`"
    advice = f"If two of its tasks may run at the same time, {remedy}"
    yield Obstacle("it names no port, so it may be a worker that must not run twice", "expose", advice)


def _has_dependents(view: View, service: Service) -> bool:
    others = services_of(view, service.spec.labels.get(STACK, "")).values()
    awaited = (item.service for other in others if not is_sidecar(other) for item in other.spec.depends_on)
    return service.spec.name in awaited


def has_host_port(spec: ServiceSpec) -> bool:
    return any(port.publish_mode is PublishMode.HOST for port in _published(spec))


def _published(spec: ServiceSpec) -> Sequence[PortConfig]:
    return spec.endpoint.ports if spec.endpoint else ()


def _has_fixed_address(spec: ServiceSpec) -> bool:
    return any(network.address for network in spec.task.networks)


def asks_to_start_first(view: View, service: Service, is_rollback: bool = False) -> bool:
    """Return whether the order or the canary settings ask for it, or the label for a switch of a server."""
    config = service.spec.rollback if is_rollback else service.spec.update
    if config is not None and config.order is UpdateOrder.START_FIRST:
        return True
    settings = settings_of(service.spec)
    if settings.canary is not None and not is_rollback:
        return True
    return service.release is not None and settings.updates.switch and listens(view, service)


def is_exclusive(view: View, service: Service) -> bool:
    """Return whether a volume for one writer or a fixed address allows only one task in a slot, whatever the order."""
    if _has_fixed_address(service.spec):
        return True
    return any(exclusive_volumes(view, member) for member in members_of(view, service))


def planned_order(view: View, service: Service) -> UpdateOrder | None:
    """Return the order that the plan of a release gives the service's update; None if its settings decide."""
    release = _release_with_plan(view, service)
    if release is None:
        return None
    member = member_of(release, service)
    if member is None or member.plan is None or not member.plan.method:
        return None
    stops_first = member.plan.method == Method.STOP_FIRST
    has_begun = member.action == Action.KEEP or (service.release is not None and service.release.id == release.id)
    if stops_first and member.plan.lacks_room and has_begun:
        return UpdateOrder.STOP_FIRST  # a revert has no more room
    if member.plan.is_stateful and release.state == State.REVERTING:
        return UpdateOrder.STOP_FIRST  # the failed task may not have shown that it is a database
    if not has_mark(release, service) or release.cause is not None:
        return None
    return UpdateOrder.STOP_FIRST if stops_first else UpdateOrder.START_FIRST


def _release_with_plan(view: View, service: Service) -> Release | None:
    """Return the release whose plan applies to the service.

    The update or revert of a superseded release goes on until the newest release gives the service its spec.
    """
    newest = safe_release_of(view, service)
    if newest is None or service.release is None:
        return newest
    if service.spec.name in index_of(newest).changed_names:
        return view.get(Release, service.release.id)
    return newest


def may_run_twice(view: View, service: Service, task: Task) -> bool:
    """Return whether the task's slot may have a second running task on another node."""
    if service.spec.mode is not ServiceMode.REPLICATED or is_ordered(service.spec):
        return False
    if is_irreplaceable(view, task):
        return False
    if any(network.address for network in task.spec.networks) or has_local_data(view, task):
        return False
    if replicas_of(service) > 1:
        return True
    if _is_on_failed_node(view, task) and asks_to_start_first(view, service):
        # Nobody can stop the task there, and a server must not wait for that.
        return all(obstacle is _ONE_REPLICA for obstacle in _present_obstacles(view, service))
    return starts_first(view, service)


def _is_on_failed_node(view: View, task: Task) -> bool:
    node = view.node(task.node_id)
    if node is not None and may_be_sound(view, node):
        return False
    return node is None or node.status.state is NodeState.DOWN or hang_of(node) is not None


def moves_start_first(view: View, service: Service, task: Task) -> bool:
    """Return whether a planned move keeps the task until its replacement runs."""
    return starts_first(view, service) and may_run_twice(view, service, task)


def has_local_data(view: View, task: Task) -> bool:
    """Return whether the task or one of its sidecars has a bound volume, or a path that only its node has."""
    return any(member.volumes or is_only_place(view, member) for member in (task, *tasks_beside(view, task)))


def goes_on_without(view: View, service: Service, slot: Slot, is_rollback: bool) -> bool:
    """Return whether an update or rollback can end although the slot waits for the node with its data.

    Outside a release, the rollback of a service without a quorum waits, as in Swarm.
    """
    is_dispensable = (is_rollback and service.release is not None) or quorum_of(service) > 0
    return is_dispensable and isinstance(slot, int) and absent_volume(view, service, slot) is not None
