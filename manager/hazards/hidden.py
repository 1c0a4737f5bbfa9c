"""Rules for changes after which a service no longer finds the data of a named volume or a folder."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product

from core.docker.images import PROJECT_PATH, is_cluster_image
from core.model import Service, Volume
from core.settings.hazards import HazardCode
from core.settings.labels import STACK
from core.settings.socket_mounts import normal_path
from core.settings.unnamed_volumes import is_unnamed
from manager.hazards.proposal import Hazard, Proposal, listed, promotions, service_changes, services_named
from manager.hazards.writers import has_same_image, is_same_program
from manager.rules.bindings import present, users_of
from manager.rules.data import DataMount, abandoned_volumes, data_mounts, written_data
from manager.rules.data_settings import PATH, changed_setting, data_settings
from manager.rules.databases import holds_database, is_database
from manager.rules.mounts import mount_targets, mounted_by
from manager.state.store import View

LEAVE_DATA = "To continue without that data, which is not deleted, add `--leave-data {}`"


def changed_mounts(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for each volume or folder with data that a service loses, or that a new mount covers in part."""
    for old, new in service_changes(view, proposal):
        yield from _changed_mounts(view, proposal, old, new) if old else _abandoned_volumes(view, proposal, new)
    for old, new in promotions(view, proposal):  # the update has been accepted before
        yield from (hazard._replace(refusal="") for hazard in _changed_mounts(view, proposal, old, new))


def _changed_mounts(view: View, proposal: Proposal, old: Service, new: Service) -> Iterator[Hazard]:
    name, new_mounts = new.spec.name, data_mounts(view, new)
    added_targets = sorted(mount_targets(new.spec.task.container) - mount_targets(old.spec.task.container))
    for mount in data_mounts(view, old):
        if not mount.hosts or mount.is_cache or mount.name in proposal.left_data or is_unnamed(mount.name):
            continue
        kept = [item for item in new_mounts if item.name == mount.name]
        if any(item.target == mount.target for item in kept):
            for target in (target for target in added_targets if target.startswith(f"{mount.target}/")):
                message = f"the new mount of {name} at {target} hides what {mount} has at this path"
                yield Hazard(HazardCode.HIDDEN, message)
        elif not kept:
            place = listed(mount.hosts) if mount.is_local else "the storage behind it"
            message = _no_longer_mounted(str(mount), name, place) + _rename_advice(mount, new_mounts)
            is_refused = mount.writes and _starts_without_data(view, proposal, mount, old, new)
            yield Hazard(HazardCode.HIDDEN, message, _refusal(view, mount, old, new) if is_refused else "")


def _starts_without_data(view: View, proposal: Proposal, lost: DataMount, old: Service, new: Service) -> bool:
    """Return whether the service finds no data of its own in the place of the `lost` mount."""
    successor = next((mount for mount in data_mounts(view, new) if mount.target == lost.target), None)
    container = new.spec.task.container
    if successor is None and not (has_same_image(old.spec, new.spec) or is_database(container)):
        return False  # another program, such as a proxy in place of a database
    if successor is None:  # a folder may have only code, and a rollback returns to a version that needed no mount
        return holds_database(container, lost.target) or (lost.is_volume and not proposal.is_rollback)
    if not successor.hosts:  # another folder may be the same one after a move, so the client checks it
        return lost.is_volume or successor.is_volume
    others = (user for user in users_of(view, successor.name) if user.id != new.id)
    return not proposal.is_rollback and not all(is_same_program(user.spec, new.spec) for user in others)


def _refusal(view: View, lost: DataMount, old: Service, new: Service) -> str:
    """Return the refusal, unless the client decides: it checks the volumes of a project's folders."""
    has_successor = any(mount.target == lost.target for mount in data_mounts(view, new))
    is_left_to_client = _is_of_project(old, lost.target) and (_is_of_project(new, lost.target) or not has_successor)
    return "" if is_left_to_client else LEAVE_DATA.format(lost.name)


def _is_of_project(service: Service, target: str) -> bool:
    mounts = (mount for mount in service.spec.task.container.mounts if normal_path(mount.target) == target)
    return any(mount.volume is not None and PROJECT_PATH in mount.volume.labels for mount in mounts)


def changed_settings(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if a service still mounts its data, but looks for it elsewhere."""
    removed = services_named(view, proposal.removed)
    for old, new in service_changes(view, proposal):
        mounts = [mount for mount in data_mounts(view, new) if mount.hosts and mount.target and not mount.is_cache]
        for mount in {mount.name: mount for mount in mounts if mount.name not in proposal.left_data}.values():
            earlier, is_same_service = _earlier_settings(view, mount, new, [old] if old else removed)
            present_settings = [_settings_of(new, other) for other in mounts if other.name == mount.name]
            for before in earlier:
                changes = [changed_setting(before, after) for after in present_settings]
                if all(changes):
                    is_path_harmless = proposal.is_rollback or not is_same_service
                    is_refused = mount.writes and not (changes[0] == PATH and is_path_harmless)
                    yield from _on_setting(new, mount, changes[0], before[PATH], is_refused, is_update=old is not None)


def _earlier_settings(
    view: View, mount: DataMount, new: Service, predecessors: Sequence[Service]
) -> tuple[Sequence[Mapping[str, str]], bool]:
    """Return the settings of each earlier mount of the same data, and whether the same program has had them."""
    for service in predecessors:
        if earlier := [other for other in data_mounts(view, service) if other.name == mount.name]:
            are_built = all(is_cluster_image(item.spec.task.container.image) for item in (service, new))
            is_same = are_built or has_same_image(service.spec, new.spec)  # a build's name follows that of its service
            return [_settings_of(service, other) for other in earlier], is_same
    volume = view.named(Volume, mount.name)
    if volume is None or not volume.data_settings or users_of(view, mount.name):
        return [], False
    return [volume.data_settings], volume.service_name == new.spec.name


def _settings_of(service: Service, mount: DataMount) -> dict[str, str]:
    return data_settings(service.spec.task.container, mount.target, mount.subpath)


def _on_setting(
    service: Service, mount: DataMount, setting: str, old_target: str, is_refused: bool, *, is_update: bool
) -> Iterator[Hazard]:
    name = service.spec.name
    if setting == PATH:
        message = (
            f"{name} gets {mount} at {mount.target} instead of {old_target}. If it still uses {old_target}, it starts "
            "without its data. Files outside all mounts end with their task, so first save those with `pyswarm cp`"
        )
    else:
        undone = "the change" if mount.target == old_target else f"the mount's change from {old_target}"
        message = (
            f"after the change of {setting}, {name} would not find its data in {mount}, and may overwrite it. Undo "
            f"{undone}, or first move or convert the data"
        )
    if is_refused:
        yield Hazard(HazardCode.HIDDEN, message, f"If the change is right, add `--leave-data {mount.name}`")
    elif is_update:
        yield Hazard(HazardCode.HIDDEN, message)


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
                    "Remove them, or copy the data to a volume with a new name",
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
                yield Hazard(HazardCode.HIDDEN, cause + advice, _refusal(view, mount, removed, new))


def renamed_after_removal(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a new service with an empty volume in the place of one that a removed service of the stack has left."""
    if proposal.deployment is None:
        return
    changes = list(service_changes(view, proposal))
    added = [new for old, new in changes if old is None]
    in_use = {mount.name for _, new in changes for mount in data_mounts(view, new)}.union(proposal.left_data)
    left: dict[str, list[Volume]] = {}
    for volume in view.all(Volume) if added else ():
        is_of_stack = volume.labels.get(STACK) == proposal.deployment.stack and PROJECT_PATH not in volume.labels
        has_lost_service = volume.service_name not in proposal.specs and not users_of(view, volume.spec.name)
        if is_of_stack and has_lost_service and volume.has_data and not volume.removed:
            left.setdefault(volume.data_settings.get(PATH, ""), []).append(volume)
    for new in added:
        for mount in (mount for mount in data_mounts(view, new) if mount.writes and mount.target and not mount.hosts):
            for volume in left.get(mount.target, ()):
                name = volume.spec.name
                if name not in in_use and volume.data_settings.keys() == _settings_of(new, mount).keys():
                    message = (
                        f"{new.spec.name} would start with the empty {mount}, and not with volume {name} of the "
                        f"removed service {volume.service_name}. To keep the data, give the volume `name: {name}`"
                    )
                    yield Hazard(HazardCode.HIDDEN, message, LEAVE_DATA.format(name))


def _rename_advice(old: DataMount, new_mounts: Sequence[DataMount]) -> str:
    """Return further sentences if a mount without known data takes the place of `old`.

    Another folder may be the same one after a move, so the client checks it.
    """
    new = next((mount for mount in new_mounts if mount.target == old.target), None)
    if new is None or is_unnamed(old.name) or new.hosts or not (old.is_volume or new.is_volume):
        return ""
    if not (old.is_volume and new.is_volume and new.is_local):
        return f". The service starts with {new}. Unless you have copied the data there, mount {old} again"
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
    mounted = {mount.name for mount in mounts}
    has_none = mounted.isdisjoint(volume.spec.name for volume in former)
    empty = [mount.target for mount in mounts if mount.writes and not mount.hosts]
    with_data = [mount.target for mount in mounts if mount.hosts]
    for volume in former:
        name, target = volume.spec.name, volume.data_settings.get(PATH)
        if name in mounted or name in proposal.left_data or not (target or (mounts and has_none)):
            continue
        lost = [target] if target else empty
        is_lost = any(path not in with_data and not _is_of_project(service, path) for path in lost)
        is_refused = is_lost and proposal.deployment is not None and PROJECT_PATH not in volume.labels
        message = _no_longer_mounted(f"volume {name}", service.spec.name, volume.hostname)
        if is_refused:
            message += f". To keep the data, mount it again: in a compose file, give the volume `name: {name}`"
        yield Hazard(HazardCode.HIDDEN, message, LEAVE_DATA.format(name) if is_refused else "")


def _no_longer_mounted(data: str, service: str, hosts: str) -> str:
    return f"{data} is no longer mounted by {service}; its data stays on {hosts}"
