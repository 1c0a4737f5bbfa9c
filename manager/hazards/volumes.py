"""Rules for the settings of volumes, and for the commands about volumes and paths."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.model import CopyKind, HostPath, Node, Service, Volume, VolumeAction, VolumeCommand, VolumeCopy
from core.settings.hazards import HazardCode
from core.settings.volumes import BACKUP, FAMILY, Policy, Sharing, settings_of
from manager.hazards.proposal import Hazard, Proposal, service_changes
from manager.orchestrator.start_conditions import has_completed
from manager.rules.bindings import default_policy, policy_of, present, size_of, slots_using, users_of
from manager.rules.data import DataMount, written_with
from manager.rules.mounts import mounted_by
from manager.rules.nodes import hostname_of
from manager.rules.tasks import is_live
from manager.state.store import View
from manager.storage.volumes import advice, partners

_MAX_SLOTS = 100
"""The volumes of a service's further slots are not judged."""
_OTHER_DATA = {
    VolumeAction.FORGET: "an empty volume",
    VolumeAction.ADOPT: "the adopted data",
    VolumeAction.RESTORE: "the restored data",
}


class LabelChange(NamedTuple):
    volume: Volume
    labels: Mapping[str, str]
    """The value of `Volume.labels` after the change."""


def label_changes(view: View, proposal: Proposal) -> Iterator[LabelChange]:
    """Yield the volumes that get other labels, from `volume update`, the mounts of services or the cluster's plan."""
    changed = [*_with_new_mount_labels(view, proposal), *_with_new_own_labels(view, proposal)]
    changed += _with_new_default(view, proposal)
    return (change for change in changed if change.labels != change.volume.labels)


def _with_new_default(view: View, proposal: Proposal) -> Iterator[LabelChange]:
    if FAMILY.valid({BACKUP: proposal.cluster_backup}):
        covered = (volume for volume in view.all(Volume) if volume.default_backup and volume.has_data)
        yield from (LabelChange(item, replace(item, default_backup=proposal.cluster_backup).labels) for item in covered)


def _with_new_own_labels(view: View, proposal: Proposal) -> Iterator[LabelChange]:
    for command in proposal.volume_commands:
        if command.action is VolumeAction.UPDATE and (volume := _volume_of(view, command)):
            kept = {key: value for key, value in volume.spec.labels.items() if key not in command.removed_labels}
            spec = replace(volume.spec, labels=frozendict({**kept, **command.labels}))
            yield LabelChange(volume, replace(volume, spec=spec).labels)


def _with_new_mount_labels(view: View, proposal: Proposal) -> Iterator[LabelChange]:
    by_volume: dict[str, dict[str, Mapping[str, str]]] = {}
    for _, service in service_changes(view, proposal):
        slots = min(size_of(view, service), _MAX_SLOTS) or 1
        for slot in range(1, slots + 1):
            for mounted in mounted_by(service, slot):
                by_volume.setdefault(mounted.name, {})[service.spec.name] = mounted.labels
    for name, by_service in by_volume.items():
        volume = view.named(Volume, name)
        if volume is None:
            continue
        for service, _, mounted in slots_using(view, name):
            if service.spec.name not in proposal.specs and service.spec.name not in proposal.removed:
                by_service[service.spec.name] = mounted.labels
        labels: dict[str, str] = {}
        for user in sorted(by_service, reverse=True):  # the first service's labels take precedence
            labels.update(by_service[user])
        yield LabelChange(volume, replace(volume, mount_labels=frozendict(labels)).labels)


def weaker_settings(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for volume, labels in label_changes(view, proposal):
        old, new = settings_of(volume.labels), settings_of(labels)
        subject = f"volume {volume.spec.name}"
        if old.backup and not new.backup:
            yield Hazard(HazardCode.SETTINGS, f"{subject} gets no more backups")
        if old.standby and not new.standby:
            yield Hazard(HazardCode.SETTINGS, f"the standby copy of {subject} is no longer updated")
        if old.sharing is Sharing.ONE and new.sharing is Sharing.ALL:
            yield Hazard(
                HazardCode.SECOND_WRITER,
                f"{subject} now allows several writers, which damages a database server's data",
            )
        if policy_of(view, volume.labels).waits and not policy_of(view, labels).waits:
            yield _may_start_empty(volume)


def weaker_default(view: View, proposal: Proposal) -> Iterator[Hazard]:
    if proposal.volume_placement in (Policy.PREFER, Policy.ANY) and default_policy(view).waits:
        for volume in view.all(Volume):
            if volume.has_data and not settings_of(volume.labels).placement:
                yield _may_start_empty(volume)


def _may_start_empty(volume: Volume) -> Hazard:
    message = f"with this placement, tasks may start on another node without the data of volume {volume.spec.name}"
    return Hazard(HazardCode.SPLIT, message)


def commands(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for command in _with_partners(view, proposal):
        volume = _volume_of(view, command)
        name = volume.spec.name if volume else command.name
        services = [item for item in users_of(view, name) if item.spec.name not in proposal.removed]
        users = ", ".join(service.spec.name for service in services)
        if command.action is VolumeAction.REMOVE and not (users or command.copy_id):
            yield from _deletion(view, name, volume)
        if volume is None or not volume.has_data or not users:
            continue
        if command.action is VolumeAction.MOVE:
            yield Hazard(HazardCode.MOVED, f"the tasks of {users} stop while the last changes of {name} are copied")
        elif _replaces_data(volume, command):
            yield from _replacement(view, volume, services, _OTHER_DATA[command.action])


def _replacement(view: View, volume: Volume, services: Sequence[Service], other_data: str) -> Iterator[Hazard]:
    if running := ", ".join(service.spec.name for service in services if not _has_ended(view, service)):
        yield Hazard(
            HazardCode.HIDDEN,
            f"the tasks of {running} restart with {other_data}, without the present data of "
            f"volume {volume.spec.name} on {volume.hostname}",
        )


def _has_ended(view: View, service: Service) -> bool:
    has_tasks = any(map(is_live, view.tasks_of_service(service.id)))
    return service.cron is None and not has_tasks and has_completed(view, service)


def _with_partners(view: View, proposal: Proposal) -> Iterator[VolumeCommand]:
    """Yield the commands, and one for each further volume that they restore or adopt."""
    for command in map(_about_changed_volume, proposal.volume_commands):
        yield command
        for other in partners.changed_with(view, command):
            yield replace(command, name=other.spec.name, new_name="")


def _about_changed_volume(command: VolumeCommand) -> VolumeCommand:
    """Return the command with the name of the volume whose data it replaces."""
    if command.replaces and command.new_name:
        return replace(command, name=command.new_name, new_name="", alone=True)
    return command


def mixed_data(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for all other data of the same tasks that a restore, an adoption or `forget` leaves unchanged."""
    forgotten = {command.name for command in proposal.volume_commands if command.action is VolumeAction.FORGET}
    for command in map(_about_changed_volume, proposal.volume_commands):
        volume = _volume_of(view, command)
        if volume is None or not _replaces_data(volume, command):
            continue
        replaced = partners.names_of([volume, *partners.changed_with(view, command)])
        for name in replaced:
            for mount in written_with(view, name):
                if mount.name not in (*replaced, command.copy_id) and not {name, mount.name} <= forgotten:
                    yield Hazard(HazardCode.SPLIT, _on_kept_data(command, volume, mount))


def _on_kept_data(command: VolumeCommand, volume: Volume, kept: DataMount) -> str:
    message = f"{kept} keeps its present data on {', '.join(kept.hosts)}"
    if kept.is_volume and command.copy_id and not command.alone:
        message += f", because it has no copy that was set aside with {command.copy_id}"
    elif kept.is_volume and partners.may_have_unknown_partners(volume, command):
        message += ", unless it was backed up in the same pause"
    return (
        f"{message}. That may not fit {_OTHER_DATA[command.action]} in place of {volume.spec.name}, and a database "
        "could be damaged by data of different times"
    )


def _deletion(view: View, name: str, volume: Volume | None) -> Iterator[Hazard]:
    hosts = ", ".join(sorted(hostname_of(node) for node, _ in present(view, name)))
    if not hosts:
        return
    backup = "No backup of it is known"
    if volume is not None and volume.backup.data_at:
        backup = f"Its last backup is of {advice.time_of(volume.backup.data_at)}"
    yield Hazard(HazardCode.DELETED, f"this deletes the data of volume {name} on {hosts}. {backup}")


def removed_copies(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for command in proposal.volume_commands:
        if command.action is not VolumeAction.REMOVE:
            continue
        volume = _volume_of(view, command)
        for node, copy in advice.copies_of(view, volume.spec.name if volume else command.name):
            if copy.id == command.copy_id and node.id == command.node:
                yield from _deletion_of_copy(view, volume, node, copy)


def _deletion_of_copy(view: View, volume: Volume | None, node: Node, copy: VolumeCopy) -> Iterator[Hazard]:
    """Yield nothing for a mirror or an incomplete copy, which only repeat the volume's data."""
    place = f"volume {copy.name} on {hostname_of(node)}"
    if copy.kind is CopyKind.SET_ASIDE:
        message = f"this deletes the earlier data of {place}, which was set aside at {advice.time_of(copy.at)}"
        yield Hazard(HazardCode.DELETED, message)
    elif copy.kind is CopyKind.STANDBY:
        message = f"this deletes the standby copy of {place}, with the data of {advice.time_of(copy.at)}"
        if volume is None or advice.obstacle_of(view, volume) in (advice.DOWN, advice.REMOVED, advice.LOST):
            message += ". The volume itself is not available, so this may be its last copy"
        yield Hazard(HazardCode.DELETED, message)


def refusal_of_local_removal(view: View, node_id: str, name: str) -> Hazard | None:
    """Return the refusal of `docker volume rm` on a node, whose client cannot show a warning.

    The engine allows the removal while no container exists, as during a restart or with 0 replicas.
    """
    volume = view.named(Volume, name)
    if volume is None or volume.node_id != node_id or not volume.has_data:
        return None
    users = ", ".join(service.spec.name for service in users_of(view, name))
    if not users or policy_of(view, volume.labels) is Policy.ANY:
        return None
    return Hazard(
        HazardCode.DELETED,
        f"volume is in use by {users}, whose next task would start without the data of {name}",
        "Remove it from the services first, or add --force",
    )


def _replaces_data(volume: Volume, command: VolumeCommand) -> bool:
    if command.action is VolumeAction.ADOPT:
        return command.copy_id not in ("", volume.origin) or command.node not in (volume.node_id, volume.hostname)
    return command.action in _OTHER_DATA and command.new_name in ("", command.name)


def _volume_of(view: View, command: VolumeCommand) -> Volume | None:
    return view.named(Volume, command.name) or view.get(Volume, command.name)


def adopted_paths(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for name, node in proposal.adopted_paths.items():
        path = view.named(HostPath, name)
        if path is not None and path.is_home and path.node_id != node.id:
            yield Hazard(
                HazardCode.HIDDEN,
                f"tasks get the folder {name} of {hostname_of(node)}. The data on {path.hostname} is not copied",
            )
