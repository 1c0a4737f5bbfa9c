"""Decides which volumes are bound to a home, and which tasks must run there."""

from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import NamedTuple

from core.model import (
    Availability,
    LocalState,
    LocalVolume,
    Node,
    NodeState,
    PublishMode,
    Service,
    ServiceMode,
    Task,
    TaskSpec,
    UpdateOrder,
    Volume,
)
from core.settings import ready
from core.settings.one_offs import ONE_OFF
from core.settings.service import settings_of as service_settings
from core.settings.unnamed_volumes import is_unnamed, owner_of
from core.settings.volumes import MOVE_ON_DRAIN, Policy, Sharing, settings_of
from manager.rules.databases import shares_database_volume
from manager.rules.mounts import Mounted, has_named_volumes, is_covered, mounted_by, unnamed_volumes, volumes_of_slot
from manager.rules.nodes import is_lost, is_silent, must_leave
from manager.rules.paths import is_only_place
from manager.rules.sidecars import main_of, members_of, tasks_beside
from manager.rules.tasks import is_live, is_wanted, replicas_of
from manager.rules.waits import must_give_up_node
from manager.state.store import View
from manager.state.store.kinds import TEMPLATED

_SLOT_DIGITS = 6


class Binding(NamedTuple):
    """A volume on whose home a slot's task must run."""

    mounted: Mounted
    volume: Volume | None
    """None if the volume is not stored yet."""
    policy: Policy
    is_owner: bool
    """Whether this slot alone is a reason to bind the volume. Other slots only follow a volume that is bound."""
    is_shared: bool
    """Whether the slot's old and new task may use the volume at the same time."""


def default_policy(view: View) -> Policy:
    return Policy((view.cluster.spec.volume_placement if view.cluster is not None else "") or Policy.PIN)


def policy_of(view: View, labels: Mapping[str, str]) -> Policy:
    return settings_of(labels).placement or default_policy(view)


def can_bind(view: View, service: Service) -> bool:
    """Return whether the service may have bound volumes at all."""
    is_replicated = service.spec.mode in (ServiceMode.REPLICATED, ServiceMode.REPLICATED_JOB)
    return is_replicated and (has_named_volumes(service.spec.task) or bool(unnamed_volumes(view, service)))


def bindings_of(view: View, service: Service, slot: int, spec: TaskSpec | None = None) -> list[Binding]:
    """Return the slot's bound volumes. `spec` defaults to the service's present spec."""
    if not slot:
        return []
    found = (_binding(view, service, slot, mounted) for mounted in volumes_of_slot(view, service, slot, spec))
    return [binding for binding in found if binding is not None]


def group_bindings(view: View, service: Service, slot: int) -> list[Binding]:
    """Return the bound volumes of all members of the slot's group."""
    return [binding for member in _members(view, service) for binding in bindings_of(view, member, slot)]


def _leader(view: View, service: Service) -> Service:
    """Return the service whose number of slots and update order apply."""
    return main_of(view, service) or service


def _members(view: View, service: Service) -> list[Service]:
    return members_of(view, _leader(view, service))


def _binding(view: View, service: Service, slot: int, mounted: Mounted) -> Binding | None:
    volume = view.named(Volume, mounted.name)
    if mounted.options != "" or (volume is None and any(local.options for _, local in present(view, mounted.name))):
        return None
    labels = volume.labels if volume is not None else mounted.labels
    policy, shares = policy_of(view, labels), settings_of(labels).sharing is Sharing.ALL
    if policy is Policy.ANY:
        return None
    is_alone = mounted.is_per_slot or _has_one_slot(view, service)
    is_on_each_node = not (is_alone or shares) and (
        needs_several_nodes(view, service) or _is_split(view, mounted.name, volume)
    )
    if is_on_each_node and volume is not None and volume.service_name == service.spec.name:
        # The service was scaled up from one replica. As in Swarm, its other slots use the volumes of their nodes.
        if slot != _kept_slot(view, service, volume):
            return None
        is_alone, is_on_each_node = True, False
    # The release policy `safe` chooses start-first for readers, which must still find the data.
    overlaps = shares or not is_alone or (mounted.is_read_only and ready.LABEL in service.spec.labels)
    if policy is Policy.PREFER and has_order_start_first(view, service) and not overlaps:
        return None
    is_owner = not (is_on_each_node or mounted.is_read_only or ONE_OFF in service.spec.labels)
    if volume is None and not is_owner:
        return None
    return Binding(mounted, volume, policy, is_owner, is_shared=shares or not (is_owner and is_alone))


def needs_several_nodes(view: View, service: Service) -> bool:
    """Return whether the service's replicas cannot all run on one node, or would damage a database there."""
    spec = _leader(view, service).spec
    most_per_node = spec.task.placement.max_replicas if spec.task.placement else 0
    if most_per_node == 1 or 0 < most_per_node < size_of(view, service) or service_settings(spec).quorum:
        return True
    ports = spec.endpoint.ports if spec.endpoint else ()
    if any(port.publish_mode is PublishMode.HOST and port.published_port for port in ports):
        return True
    return any(shares_database_volume(member.spec.task.container) for member in _members(view, service))


def _is_split(view: View, name: str, volume: Volume | None) -> bool:
    """Return whether several nodes have their own data under the name, and no user has chosen one of them."""
    if volume is not None:
        return volume.left is not None and volume.left.is_other_copy
    if len(present(view, name)) < 2:
        return False
    has_reader = False
    for task, mounted in tasks_using(view, name):
        if task.node_id and not mounted.is_read_only:
            return True
        has_reader |= bool(task.node_id)
    return not has_reader  # readers that start before the first writer create empty volumes


def has_order_start_first(view: View, service: Service) -> bool:
    config = _leader(view, service).spec.update
    return config is not None and config.order is UpdateOrder.START_FIRST


def size_of(view: View, service: Service) -> int:
    """Return the number of slots that the service should have."""
    service = _leader(view, service)
    return service.spec.completions if service.spec.mode.is_job else replicas_of(service)


def _has_one_slot(view: View, service: Service) -> bool:
    """Return false also while the service is being scaled down to one replica."""
    if size_of(view, service) > 1:
        return False
    filled = (tasks for tasks in view.slots(_leader(view, service).id).values() if any(map(is_wanted, tasks)))
    return len(list(islice(filled, 2))) < 2


def _kept_slot(view: View, service: Service, volume: Volume) -> int:
    exists = volume.slot <= size_of(view, service) or any(map(is_wanted, view.tasks_of_slot(service.id, volume.slot)))
    return volume.slot if exists else 1


def own_slots(view: View, service: Service) -> set[int]:
    """Return the slots that keep an unnamed volume, or one that all replicas mount under the same name."""
    volumes = (view.named(Volume, mounted.name) for mounted in mounted_by(service, 1) if not mounted.is_per_slot)
    own = (volume for volume in volumes if volume is not None and volume.service_name == service.spec.name)
    kept = {_kept_slot(view, service, volume) for volume in own}
    return kept | slots_with_unnamed(view, service)


def slots_with_unnamed(view: View, service: Service) -> set[int]:
    volumes = unnamed_volumes(view, service)
    return {slot for slot, volume in volumes if not is_covered(volume.spec.name, service.spec.task)}


def exclusive_volumes(view: View, service: Service) -> list[str]:
    """Return names of volumes because of which an old task must end before its replacement starts."""
    if not can_bind(view, service):
        return []
    bindings = (binding for slot in {1, *own_slots(view, service)} for binding in bindings_of(view, service, slot))
    return sorted({binding.mounted.name for binding in bindings if not binding.is_shared})


def has_slot_volumes(view: View, service: Service) -> bool:
    """Return whether a template gives each slot a bound volume."""
    bindings = bindings_of(view, service, 1) if can_bind(view, service) else []
    return any(binding.mounted.is_per_slot and not is_unnamed(binding.mounted.name) for binding in bindings)


def present(view: View, name: str) -> list[tuple[Node, LocalVolume]]:
    """Return the nodes whose engines have a volume with this name."""
    found = ((node, node.volumes.named(name)) for node in view.find(Node, "volume", name) if node.volumes is not None)
    return [(node, local) for node, local in found if local is not None and local.state is LocalState.PRESENT]


def unbound_volumes(view: View) -> list[str]:
    """Return the names of the volumes that services write on their nodes' own disks, and that are not stored.

    These have no backups. A volume that can be bound is among them until its first task is assigned.
    """
    mounts = (item for service in view.services() for item in mounted_by(service, 1))
    names = {item.name for item in mounts if item.options == "" and not item.is_read_only}
    unbound = (name for name in names if view.named(Volume, name) is None)
    return sorted(name for name in unbound if not any(local.options for _, local in present(view, name)))


def slots_using(view: View, name: str) -> Iterator[tuple[Service, int, Mounted]]:
    """Yield the services whose present spec mounts the volume, each with a slot that does.

    If all slots of a service mount the volume, the slot is 1.
    """
    if owner := owner_of(name):
        if service := view.service_by_name(owner.service_name):
            mounts = volumes_of_slot(view, service, owner.slot)
            yield from ((service, owner.slot, mounted) for mounted in mounts if mounted.name == name)
        return
    templated = {service.id: service for service in view.find(Service, "volume", TEMPLATED)}
    services = {service.id: service for service in view.find(Service, "volume", name)} | templated
    slots = _likely_slots(view, name) if templated else []
    for service in sorted(services.values(), key=lambda service: service.spec.name):
        for slot in slots if service.id in templated else (1,):
            mounted = next((mounted for mounted in mounted_by(service, slot) if mounted.name == name), None)
            if mounted is not None:
                if not mounted.is_per_slot or slot <= size_of(view, service):
                    yield service, slot, mounted
                break


def _likely_slots(view: View, name: str) -> list[int]:
    """Return the slots for which a template may give this name. Trying all slots would be slow for large services."""
    volume = view.named(Volume, name)
    numbers = {
        int(name[start:end])
        for start in range(len(name))
        for end in range(start + 1, min(start + _SLOT_DIGITS, len(name)) + 1)
        if name[start:end].isdecimal()
    }
    # The tasks of jobs number their slots from 0.
    slots = {1, *numbers, *(number + 1 for number in numbers), volume.slot if volume is not None else 1}
    return sorted(slots - {0})


def users_of(view: View, name: str) -> list[Service]:
    """Return the services that mount the volume, sorted by name."""
    return [service for service, _, _ in slots_using(view, name)]


def tasks_using(view: View, name: str) -> Iterator[tuple[Task, Mounted]]:
    """Yield the tasks of the volume's services, with or without a claim, also ended tasks."""
    for service, slot, mounted in slots_using(view, name):
        tasks = view.tasks_of_slot(service.id, slot) if mounted.is_per_slot else view.tasks_of_service(service.id)
        for task in tasks:
            is_current = task.spec is service.spec.task
            if is_current or name in (item.name for item in volumes_of_slot(view, service, slot, task.spec)):
                yield task, mounted


def claimants(view: View, volume: Volume) -> list[Task]:
    """Return the tasks with a claim on any generation of the volume, also ended tasks."""
    return view.find(Task, "volume", volume.id)


def moving_together(view: View, volume: Volume) -> list[Volume]:
    """Return the volume, and all volumes of its home that must stay with it."""
    return used_together(view, volume, lambda other: other.node_id == volume.node_id)


def used_together(view: View, volume: Volume, counts: Callable[[Volume], bool]) -> list[Volume]:
    """Return the volume, and those that a task or a group uses with it, directly or through others that count."""
    found, unchecked = {volume.id: volume}, [volume]
    slots_of_services: dict[str, set[int]] = {}
    checked_slots: set[tuple[str, int]] = set()
    while unchecked:
        for service, slot, mounted in slots_using(view, unchecked.pop().spec.name):
            if not mounted.is_per_slot and service.id not in slots_of_services:
                slots_of_services[service.id] = _slots_to_check(view, service)
            for each in {slot} if mounted.is_per_slot else slots_of_services[service.id]:
                if (service.id, each) in checked_slots:
                    continue
                bindings = group_bindings(view, service, each) if can_bind(view, service) else []
                if all(binding.mounted.name != mounted.name for binding in bindings):
                    continue
                checked_slots.add((service.id, each))
                for other in (binding.volume for binding in bindings):
                    if other is not None and counts(other) and other.id not in found:
                        found[other.id] = other
                        unchecked.append(other)
    return list(found.values())


def _slots_to_check(view: View, service: Service) -> set[int]:
    if has_slot_volumes(view, service):
        return set(range(1, size_of(view, service) + 1))
    return {1, *own_slots(view, service)}


def leaves_with_drain(view: View, volume: Volume) -> bool:
    """Return whether the volume's home is drained, and the volume must therefore move."""
    home = view.node(volume.node_id)
    return home is not None and home.spec.availability is Availability.DRAIN and moves_on_drain(view, volume, home)


def moves_on_drain(view: View, volume: Volume, home: Node) -> bool:
    if volume.removed or policy_of(view, volume.labels) is Policy.ANY:
        return False
    if home.spec.labels.get(MOVE_ON_DRAIN, "").lower() == "true":
        return True
    return any(policy_of(view, each.labels) is Policy.MOVE for each in moving_together(view, volume))


def must_be_replaced(view: View, task: Task) -> bool:
    """Return whether a task must leave its node because the node is down, drained or removed.

    A task stays on a node that is down if no other node may take it: the task may still run there. It stays on a
    drained node until its volumes have moved. The volumes and paths of its sidecars count too.
    """
    return bool(task.node_id) and must_give_up_node(view, task) and not stays_with_data(view, task)


def stays_with_data(view: View, task: Task) -> bool:
    """Return whether the volumes or paths of a live task keep it on its node, which is down or drained."""
    node = view.node(task.node_id)
    if node is None or not is_live(task):
        return False
    is_drained = node.spec.availability is Availability.DRAIN
    group = [task, *filter(is_wanted, tasks_beside(view, task))]
    if not is_drained and any(is_only_place(view, member) for member in group):
        return True
    claims = [claim for member in group for claim in member.volumes]
    if not claims:
        return False
    volumes = [volume for claim in claims if (volume := view.get(Volume, claim.volume_id)) is not None]
    if is_drained and not any(leaves_with_drain(view, each) for each in volumes):
        return False
    return node.status.state is not NodeState.DOWN or any(policy_of(view, volume.labels).waits for volume in volumes)


def absent_volume(view: View, service: Service, slot: int) -> Volume | None:
    """Return a volume for which the slot has to wait, because its home is down, drained or removed."""
    for binding in group_bindings(view, service, slot):
        volume = binding.volume
        if volume is None or not (volume.node_id and volume.has_data and binding.policy.waits):
            continue
        home = view.node(volume.node_id)
        if is_lost(home) or (must_leave(home) and not is_silent(home) and not leaves_with_drain(view, volume)):
            return volume
    return None
