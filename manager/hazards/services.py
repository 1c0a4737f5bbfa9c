"""Rules for changes that hide the data of a service, or stop its tasks."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import product

from core.docker.images import PROJECT_PATH
from core.known_software import software_of
from core.model import ContainerSpec, Mount, MountType, Node, Service, ServiceMode, Task, TaskState, Volume
from core.settings.hazards import HazardCode
from core.settings.paths import SHARED
from core.settings.routes import is_router
from core.settings.socket_mounts import normal_path
from core.settings.stops import StopReason
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import PLACEMENT, Policy
from core.words import shortened
from manager.hazards.proposal import Hazard, Proposal, for_services, listed, promotions, service_changes, services_named
from manager.hazards.writers import is_same_program
from manager.rules.bindings import has_order_start_first, present, size_of, users_of
from manager.rules.conditions import RUNS, condition_of
from manager.rules.data import DataMount, abandoned_volumes, data_mounts, node_with_cache, unbound_data, written_data
from manager.rules.databases import holds_database, is_database
from manager.rules.mounts import mount_targets, mounted_by
from manager.rules.nodes import hostname_of
from manager.rules.sidecars import is_sidecar, main_of, members_of
from manager.rules.tasks import may_have, replaces_tasks, satisfies
from manager.rules.update_order import has_local_data, starts_first
from manager.state.store import View
from manager.stops.gate import why_must_stay
from manager.stops.guards import Awaited
from manager.storage.volumes import problems

_LONGEST_LIST = 200
"""In bytes."""
LEAVE_DATA = "To continue without that data, which is not deleted, add `--leave-data {}`"


def mount_settings(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the problems of new mounts, and of those that get more replicas."""
    for old, new in service_changes(view, proposal):
        has_same_mounts = old is not None and data_mounts(view, old) == data_mounts(view, new)
        if old is None or not has_same_mounts or size_of(view, new) > size_of(view, old):
            yield from (Hazard(HazardCode.SETTINGS, text) for text in problems.of_spec(view, new.spec))


def hidden_data(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for each mount whose data the service no longer finds at the same path."""
    for old, new in service_changes(view, proposal):
        yield from _changed_mounts(view, proposal, old, new) if old else _abandoned_volumes(view, proposal, new)
    for old, new in promotions(view, proposal):  # the update has been accepted before
        yield from (hazard._replace(refusal="") for hazard in _changed_mounts(view, proposal, old, new))


def options_for_local_volumes(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a new driver or driver_opts for a volume with data on its home's disk. Only other nodes would use them."""
    for old, new in service_changes(view, proposal):
        known = {mounted.name for mounted in mounted_by(old, 1) if mounted.options} if old else set()
        for mounted in mounted_by(new, 1):
            volume = view.named(Volume, mounted.name)
            if volume is None or not volume.has_data or not mounted.options or mounted.name in known:
                continue
            if any(node.id == volume.node_id and not local.options for node, local in present(view, mounted.name)):
                yield Hazard(
                    HazardCode.SPLIT,
                    f"volume {mounted.name} keeps its data on the disk of {volume.hostname}, whatever its driver and "
                    f"driver_opts say, so {new.spec.name} would find other data on other nodes",
                    "Remove them, or give the volume a new name",
                )


def renamed_with_volumes(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if a new service has an empty volume at the path at which a removed one has its data."""
    changes = list(service_changes(view, proposal))
    mounted = {mount.name for _, new in changes for mount in data_mounts(view, new)}.union(proposal.left_data)
    added = [new for old, new in changes if old is None]
    for removed in services_named(view, proposal.removed):
        left = [mount for mount in written_data(view, removed) if mount.name not in mounted]
        for mount, new in product(left, added):
            if advice := _rename_advice(mount, data_mounts(view, new)):
                cause = f"{new.spec.name} does not get {mount} of the removed service {removed.spec.name}"
                yield Hazard(HazardCode.HIDDEN, cause + advice, _refusal(mount.name, new, mount.target))


def _refusal(volume: str, service: Service, target: str) -> str:
    """Return the refusal of an empty volume at `target`. The client checks the volumes of a project's folders."""
    mounts = (mount for mount in service.spec.task.container.mounts if normal_path(mount.target) == target)
    if any(mount.volume is not None and PROJECT_PATH in mount.volume.labels for mount in mounts):
        return ""
    return LEAVE_DATA.format(volume)


def _changed_mounts(view: View, proposal: Proposal, old: Service, new: Service) -> Iterator[Hazard]:
    new_mounts = data_mounts(view, new)
    added_targets = sorted(mount_targets(new.spec.task.container) - mount_targets(old.spec.task.container))
    for mount in data_mounts(view, old):
        if not mount.hosts or mount.is_cache or mount.name in proposal.left_data or is_unnamed(mount.name):
            continue
        kept = [item for item in new_mounts if item.name == mount.name]
        starts_empty = _loses_database(view, new, mount, kept)
        if kept:
            texts = _changes_of_kept(new.spec.name, mount, kept, added_targets)
            refusal = LEAVE_DATA.format(mount.name) if starts_empty or _moves_alone(old, new, mount, kept) else ""
            yield from (Hazard(HazardCode.HIDDEN, text, refusal) for text in texts)
            continue
        place = _hosts(mount) if mount.is_local else "the storage behind it"
        advice = _rename_advice(mount, new_mounts)
        refusal = ""
        if starts_empty:
            refusal = _refusal(mount.name, old, mount.target)
        elif advice and mount.writes:
            refusal = _refusal(mount.name, old, mount.target) or _refusal(mount.name, new, mount.target)
        yield Hazard(HazardCode.HIDDEN, _no_longer_mounted(str(mount), new.spec.name, place) + advice, refusal)


def _moves_alone(old: Service, new: Service, mount: DataMount, kept: Sequence[DataMount]) -> bool:
    """Return whether a writable mount leaves its path, although nothing tells the program of another one."""
    before, after = old.spec.task.container, new.spec.task.container
    has_same_settings = (before.env, before.dir) == (after.env, after.dir)
    has_moved = mount.writes and all(item.target != mount.target for item in kept)
    return has_moved and has_same_settings and is_same_program(old.spec, new.spec)


def _loses_database(view: View, new: Service, old: DataMount, kept: Sequence[DataMount]) -> bool:
    """Return whether a database would find no database at its data directory. `kept` are the volume's new mounts."""
    container = new.spec.task.container
    if not (old.is_volume and old.writes):
        return False
    successors = (item for item in container.mounts if normal_path(item.target) == old.target)
    if any(_may_have_database(view, item, container) for item in successors):
        return False
    return holds_database(container, old.target) and not any(holds_database(container, item.target) for item in kept)


def _may_have_database(view: View, mount: Mount, server: ContainerSpec) -> bool:
    """Return False for a tmpfs, and for a volume that only other programs use, as after a swap of two names."""
    users = users_of(view, mount.source) if mount.type is MountType.VOLUME else ()
    if users:
        return any(_is_same_database(service.spec.task.container, server) for service in users)
    return mount.type is not MountType.TMPFS


def _is_same_database(one: ContainerSpec, other: ContainerSpec) -> bool:
    """Return False if `one` is no database, or if the images are known to be different ones."""
    programs = {software_of(one.image), software_of(other.image)} - {None}
    return is_database(one) and len(programs) <= 1


def _changes_of_kept(
    name: str, mount: DataMount, kept: Sequence[DataMount], added_targets: Sequence[str]
) -> Iterator[str]:
    """Describe what the service `name` no longer finds in a volume or folder that it still mounts."""
    in_place = next((item for item in kept if item.target == mount.target), None)
    if in_place is None:
        yield (
            f"{name} gets {mount} at {kept[0].target} instead of {mount.target}. If it still uses {mount.target}, "
            "it starts without its data, and what it writes there is not in this mount"
        )
    elif in_place.subpath != mount.subpath:
        yield f"{name} gets another subpath of {mount} at {mount.target}, and no longer finds its data there"
    else:
        for target in added_targets:
            if target.startswith(f"{mount.target}/"):
                yield f"the new mount of {name} at {target} hides what {mount} has at this path"


def _rename_advice(old: DataMount, new_mounts: Sequence[DataMount]) -> str:
    """Return further sentences if a mount without known data takes the place of `old`.

    Another folder may be the same one after a move, so the client checks it.
    """
    new = next((mount for mount in new_mounts if mount.target == old.target), None)
    if new is None or is_unnamed(old.name) or new.hosts or not new.is_local or not (old.is_volume or new.is_volume):
        return ""
    if not (old.is_volume and new.is_volume):
        return f". The service starts with {new}, which may be empty. Mount {old} again, or first copy the data"
    text = f". The service starts with the empty {new}. To keep the data, mount the old volume"
    if old.is_per_slot:  # with the first slot's name, all replicas would share one volume
        return f"{text}: in a compose file, keep its `name:`"
    return f"{text}: in a compose file, give the volume `name: {old.name}`"


def _abandoned_volumes(view: View, proposal: Proposal, service: Service) -> Iterator[Hazard]:
    """Yield the volumes of a removed service that a new one of the same name does not mount.

    Refuse only a deployment, because a single service with a common name may be unrelated to the removed one.
    """
    mounts = data_mounts(view, service)
    former = [volume for volume in abandoned_volumes(view, service) if not is_unnamed(volume.spec.name)]
    if not mounts or {mount.name for mount in mounts} & {volume.spec.name for volume in former}:
        return
    empty = next((mount for mount in mounts if mount.writes and _is_empty_volume(mount)), None)
    for volume in (volume for volume in former if volume.spec.name not in proposal.left_data):
        name = volume.spec.name
        refusal = _refusal(name, service, empty.target) if empty and proposal.deployment else ""
        message = _no_longer_mounted(f"volume {name}", service.spec.name, volume.hostname)
        yield Hazard(HazardCode.HIDDEN, message, refusal)


def _is_empty_volume(mount: DataMount) -> bool:
    return mount.is_volume and mount.is_local and not mount.hosts


def _no_longer_mounted(data: str, service: str, hosts: str) -> str:
    return f"{data} is no longer mounted by {service}; its data stays on {hosts}"


def fewer_replicas(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for old, new in service_changes(view, proposal):
        if old is None or new.spec.mode is not ServiceMode.REPLICATED:
            continue
        size = size_of(view, new)
        if size >= size_of(view, old):
            continue
        if size == 0:
            yield from _stop(view, old, "is scaled to 0")
            yield from _lost_logs(view, old)
            continue
        surplus = [task for task in running_tasks(view, old) if task.slot > size]
        if own := [mount for mount in _served(view, old, surplus) if mount.is_per_slot]:
            yield Hazard(HazardCode.STOPPED, f"{old.spec.name} is scaled to {size}, and {_stops_serving(own)}")
        for mount in unbound_data(view, old):
            if mount.writes and len(mount.hosts) > 1:
                yield Hazard(
                    HazardCode.HIDDEN,
                    f"{mount} has separate data on {_hosts(mount)}. With fewer replicas, {old.spec.name} may no "
                    "longer serve all of it",
                )


def _lost_logs(view: View, service: Service) -> Iterator[Hazard]:
    """Yield a hazard if a service is scaled to 0 while it crashes, since its logs have the cause."""
    has_failed = any(task.status.state is TaskState.FAILED for task in view.tasks_of_service(service.id))
    if has_failed and not running_tasks(view, service):
        name = service.spec.name
        message = f"{name} is scaled to 0, which deletes the logs of its failed tasks. `pyswarm stop` keeps logs"
        yield Hazard(HazardCode.STOPPED, message, service=name)


def removals(view: View, proposal: Proposal) -> Iterator[Hazard]:
    deleted = {command.name for command in proposal.volume_commands}
    for service in services_named(view, proposal.removed):
        if deleted.isdisjoint(mount.name for mount in written_data(view, service)):
            yield from _stop(view, service, "is removed")


def _stop(view: View, service: Service, cause: str) -> Iterator[Hazard]:
    if mounts := _served(view, service, running_tasks(view, service)):
        name = service.spec.name
        yield Hazard(HazardCode.STOPPED, f"{name} {cause}, and {_stops_serving(mounts)}", service=name)


def _stops_serving(mounts: Sequence[DataMount]) -> str:
    places = shortened(", ".join(f"{mount} on {_hosts(mount)}" for mount in mounts), _LONGEST_LIST)
    return f"stops serving {places}. The data stays"


def excluded_homes(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if new constraints exclude a node on which the service has data."""
    for old, new in service_changes(view, proposal):
        if old is None or old.spec.task.placement == new.spec.task.placement:
            continue
        for task in running_tasks(view, old):
            node = view.node(task.node_id)
            if node is not None and not satisfies(node, new.spec.task):
                yield from unmet_constraints(view, new, task, node, proposal.is_planned and bool(task.slot))


def unmet_constraints(
    view: View, service: Service, task: Task, node: Node, awaits_successor: bool = False
) -> Iterator[Hazard]:
    """Yield a hazard for the data that a task leaves on a node that does not suit `service`."""
    name = service.spec.name
    code, effect = HazardCode.STOPPED, "stops"
    if awaits_successor:
        code, effect = HazardCode.LEFT_OVER, "runs only until another node can take it"
    for mount in _served(view, service, [task]):
        if mount.is_local:
            yield Hazard(
                code,
                f"{hostname_of(node)} no longer meets the constraints of {name}, so its task there {effect}, but "
                f"{mount} stays there until you move it",
                service=name,
            )


def restarts(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for restarted in restarted_services(view, proposal):
        service = main_of(view, restarted) or restarted
        tasks = running_tasks(view, service)
        updated = replace(service, spec=proposal.specs.get(service.spec.name, service.spec))
        if len(tasks) != 1 or (
            has_order_start_first(view, updated) and not problems.exclusive_after_update(view, updated)
        ):
            continue
        mounts = [mount for mount in _served(view, service, tasks) if not _is_shared(view, mount)]
        if mounts:
            message = f"{service.spec.name} is down while it restarts, because it has only one task on {mounts[0]}"
            yield Hazard(HazardCode.RESTARTED, message, service=restarted.spec.name)


def _is_shared(view: View, mount: DataMount) -> bool:
    """Return whether several services write to the volume by design, like a web server and its worker."""
    return mount.is_volume and mount.allows_writers and len(users_of(view, mount.name)) > 1


def restarted_services(view: View, proposal: Proposal) -> list[Service]:
    """Return the services whose tasks are replaced.

    The specs of a deployment lack digests and ids, so they cannot be compared. Its client names these services later.
    """
    names = list(proposal.restarted)
    if proposal.deployment is None:
        for old, new in service_changes(view, proposal):
            if old is not None and replaces_tasks(old.spec.task, new.spec.task):
                names.append(new.spec.name)
    return services_named(view, names)


def rebalances(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Say why a rebalance moves no task of a service."""
    for service in services_named(view, proposal.rebalanced):
        for mount in (mount for member in members_of(view, service) for mount in unbound_data(view, member)):
            if mount.is_volume:
                advice = f"If it is a cache, give it the label {PLACEMENT}={Policy.ANY}"
            else:
                advice = f"If each node's own will do, give the service the label {SHARED}={mount.target}"
            message = f"{service.spec.name} stays where it is: on another node, {mount} would lack its data. {advice}"
            yield Hazard(HazardCode.LEFT_OVER, message)


def rebalanced_tasks(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield the migrations that a rebalance leaves alone, and the services that are down while their task moves."""
    interrupted = []
    for service in services_named(view, proposal.rebalanced):
        name = service.spec.name
        tasks = running_tasks(view, service)
        waits = filter(None, (why_must_stay(view, task, StopReason.REBALANCE) for task in tasks))
        if job := next((wait for wait in waits if wait.awaited is Awaited.JOB), None):
            yield Hazard(HazardCode.LEFT_OVER, f"{name} stays where it is: {job.text}", service=name)
        elif len(tasks) == 1 and not proposal.starts_first and _may_move_stop_first(view, service, tasks[0]):
            interrupted.append(name)
    message = (
        f"down for a moment, if the rebalance moves the only task: {listed(interrupted)}. If two tasks may run at the "
        "same time, add --start-first"
    )
    yield from for_services(HazardCode.RESTARTED, message, interrupted)


def _may_move_stop_first(view: View, service: Service, task: Task) -> bool:
    if not task.slot or is_sidecar(service) or is_router(task) or starts_first(view, service):
        return False
    if has_local_data(view, task) or node_with_cache(view, task):
        return False
    if any(unbound_data(view, member) for member in members_of(view, service)):
        return False
    return any(may_have(view, node, service) for node in view.nodes() if node.id != task.node_id)


def running_tasks(view: View, service: Service) -> list[Task]:
    if service.spec.mode.is_job:
        return []
    return [task for task in view.tasks_of_service(service.id) if condition_of(view, task) in RUNS]


def _served(view: View, service: Service, tasks: Sequence[Task]) -> list[DataMount]:
    """Return the data that these tasks of the service and their sidecars write."""
    found = {}
    for member in members_of(view, service):
        for slot in sorted({task.slot or 1 for task in tasks}):
            found.update({mount.name: mount for mount in written_data(view, member, slot)})
    return list(found.values())


def _hosts(mount: DataMount) -> str:
    return shortened(", ".join(mount.hosts), _LONGEST_LIST)
