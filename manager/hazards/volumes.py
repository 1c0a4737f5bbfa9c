"""Rules for the settings of volumes, and for the commands about volumes and paths."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from core.model import CopyKind, HostPath, Node, Service, Volume, VolumeAction, VolumeCommand, VolumeCopy
from core.settings.hazards import HazardCode
from core.settings.volumes import BACKUP, Policy, Sharing, settings_of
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


LabelsByVolume = Mapping[str, Mapping[str, str]]


class LabelChange(NamedTuple):
    volume: Volume
    labels: Mapping[str, str]
    """The value of `Volume.labels` after the change."""


def label_changes(view: View, proposal: Proposal) -> Iterator[LabelChange]:
    """Yield the volumes that get other labels, from `volume update` or from the mounts of services."""
    changed = [*_with_new_mount_labels(view, proposal), *_with_new_own_labels(view, proposal)]
    return (change for change in changed if change.labels != change.volume.labels)


def _with_new_own_labels(view: View, proposal: Proposal) -> Iterator[LabelChange]:
    for command in proposal.volume_commands:
        if command.action is VolumeAction.UPDATE and (volume := _volume_of(view, command)):
            kept = {key: value for key, value in volume.spec.labels.items() if key not in command.removed_labels}
            yield LabelChange(volume, {**volume.mount_labels, **kept, **command.labels})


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
        yield LabelChange(volume, replace(volume, mount_labels=labels).labels)


def weaker_settings(view: View, proposal: Proposal) -> Iterator[Hazard]:
    for volume, labels in label_changes(view, proposal):
        old, new = settings_of(volume.labels), settings_of(labels)
        subject = f"volume {volume.spec.name}"
        if old.backup and not new.backup:
            yield Hazard(HazardCode.SETTINGS, f"{subject} gets no more backups")
        if old.standby and not new.standby:
            yield Hazard(HazardCode.SETTINGS, f"the standby copy of {subject} is no longer updated")
        if old.sharing is Sharing.ONE and new.sharing is Sharing.ALL:
            yield Hazard(HazardCode.SECOND_WRITER, f"{subject} now allows several writers, which damages a database")
        if policy_of(view, volume.labels).waits and not policy_of(view, labels).waits:
            yield _may_start_empty(volume)


def partial_backups(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard if a change sets up backups of only some volumes of a task, or a release makes such backups."""
    changes = {volume.spec.name: labels for volume, labels in label_changes(view, proposal)}
    services = {user.spec.name: user for name in changes for user in users_of(view, name)}
    services.update({new.spec.name: new for _, new in service_changes(view, proposal)})
    for name, service in services.items():
        if name in proposal.removed:
            continue
        labels = _labels_of_written(view, service, changes)
        message = _on_partial_backups(labels)
        old = view.service_by_name(name)
        is_new = old is None or message != _on_partial_backups(_labels_of_written(view, old, {}))
        is_release = proposal.deployment is not None and bool(_backed_up_on_migration(labels))
        if message and (is_new or is_release):
            yield Hazard(HazardCode.SETTINGS, message)


def _labels_of_written(view: View, service: Service, changes: LabelsByVolume) -> LabelsByVolume:
    """Return the labels of the local volumes that the service's first task writes, without caches."""
    labels = {}
    for mounted in mounted_by(service, 1):
        volume = view.named(Volume, mounted.name)
        own = changes.get(mounted.name, volume.labels if volume is not None else mounted.labels)
        if not mounted.is_read_only and mounted.options == "" and policy_of(view, own) is not Policy.ANY:
            labels[mounted.name] = own
    return labels


def _backed_up_on_migration(labels: LabelsByVolume) -> list[str]:
    return sorted(name for name in labels if settings_of(labels[name]).backup_on_migration)


def _on_partial_backups(labels: LabelsByVolume) -> str:
    """Return an empty string if no volume is left out. With `backup: off`, the user has chosen to leave one out."""
    planned = sorted(name for name in labels if settings_of(labels[name]).backup is not None)
    missing = {name for name in labels if BACKUP not in labels[name]}
    subject = f"the backups of {', '.join(planned)} leave"
    if requested := _backed_up_on_migration(labels):
        subject = f"the backup of {', '.join(requested)} before a migration leaves"
        terms = {name: partners.backup_terms(settings_of(labels[name])) for name in labels}
        pauses = {terms[name] for name in requested} - {None}
        missing.update(name for name in planned if name not in requested and terms[name] not in pauses)
    if not planned or not missing:
        return ""
    return (
        f"{subject} out {', '.join(sorted(missing))}, which the same tasks write, so a restore could damage a "
        f"database. Give them all the same backup target and mode, or give a volume that needs none {BACKUP}=off"
    )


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
    for command in proposal.volume_commands:
        yield command
        for other in partners.changed_with(view, command):
            yield replace(command, name=other.spec.name, new_name="")


def mixed_data(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Yield a hazard for all other data of the same tasks that a restore, an adoption or `forget` leaves unchanged."""
    forgotten = {command.name for command in proposal.volume_commands if command.action is VolumeAction.FORGET}
    for command in proposal.volume_commands:
        volume = _volume_of(view, command)
        if volume is None or not _replaces_data(volume, command):
            continue
        replaced = partners.names_of([volume, *partners.changed_with(view, command)])
        for name in replaced:
            for mount in written_with(view, name):
                if mount.name not in replaced and not {name, mount.name} <= forgotten:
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
