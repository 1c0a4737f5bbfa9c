"""Computes what each node must know and do about volumes."""

from collections.abc import Iterator
from dataclasses import replace

from core.errors import InvalidArgument, NotFound
from core.model import (
    BackupTarget,
    Node,
    Role,
    Volume,
    VolumeHome,
    VolumeImage,
    VolumeJob,
    VolumeJobKind,
    VolumeOrders,
    VolumeTransfer,
)
from core.model.volumes import INCOMING, LATEST, STANDBY
from core.settings import backup_credentials
from core.settings.labels import TEAM
from core.settings.volumes import BACKUP_BEFORE, own_labels, settings_of
from manager.rules.bindings import tasks_using, users_of
from manager.rules.paths import orders_of
from manager.rules.stopped import is_stopped
from manager.rules.tasks import is_live
from manager.rules.teams import team_of
from manager.state.store import View
from manager.storage.volumes.expiry import min_keep_of
from manager.storage.volumes.transfers import job_id, sender_kind, status_of

_Job = tuple[str, VolumeJob]
"""A node's id, and its job."""


def orders_for(view: View, node_id: str) -> VolumeOrders:
    volumes, node = volumes_of_node(view, node_id), view.node(node_id)
    jobs = [job for volume in volumes for place, job in _jobs(view, volume) if place == node_id]
    is_manager = node is not None and node.role is Role.MANAGER
    return VolumeOrders(
        homes=tuple(home for volume in volumes if (home := _home(volume, node_id)) is not None),
        jobs=tuple(jobs if is_manager else map(for_worker, jobs)),
        paths=orders_of(view, node_id),
    )


def for_worker(job: VolumeJob) -> VolumeJob:
    """Return the job without the target's password, which also opens other volumes' backups and the cluster's."""
    if not job.credentials:
        return job
    try:
        credentials = backup_credentials.for_repository(job.credentials, job.of_volume or job.name)
    except InvalidArgument:  # the job then fails for its lack of a password
        credentials = b""
    return replace(job, credentials=credentials, has_derived_password=True)


def job_on_repository(view: View, node_id: str, wanted_id: str) -> VolumeJob:
    """Return a job of the node as a manager would get it, with the target's password. Raises NotFound."""
    for volume in volumes_of_node(view, node_id):
        for place, job in _jobs(view, volume):
            if (place, job.id) == (node_id, wanted_id) and job.credentials:
                return job
    raise NotFound("the job has ended, or belongs to another node")


def volumes_of_node(view: View, node_id: str) -> list[Volume]:
    """Return the volumes in which the node has a part, and those of which it has an earlier generation."""
    node = view.node(node_id)
    reported = node.volumes.volumes if node is not None and node.volumes is not None else ()
    marked = (view.get(Volume, local.volume_id) for local in reported if local.volume_id)
    found = {volume.id: volume for volume in (*view.find(Volume, "node", node_id), *marked) if volume is not None}
    return list(found.values())


def _home(volume: Volume, node_id: str) -> VolumeHome | None:
    if volume.removed:
        return None
    home = VolumeHome(volume.id, volume.spec.name, volume.generation)
    if volume.node_id == node_id:
        settings = settings_of(volume.labels)
        return replace(
            home,
            is_home=True,
            has_data=volume.has_data,
            is_installed=volume.is_installed,
            origin=volume.origin,
            labels=volume.mount_labels,
            keeps_mirror=settings.backup is not None or settings.standby is not None,
        )
    if volume.moved_from != node_id:
        return home
    # The source's data may expire only after the new home has put its copy into place.
    return replace(home, was_moved=True) if volume.is_installed else None


def _jobs(view: View, volume: Volume) -> Iterator[_Job]:
    for removal in volume.removals:
        yield removal.node_id, replace(_job(view, removal.id, volume, VolumeJobKind.REMOVE), copy_id=removal.copy_id)
    if volume.backup_check.run_id:
        yield volume.backup_check.node_id, _check_job(view, volume)
    transfer = volume.transfer
    if transfer is not None and transfer.is_active:
        if transfer.is_move:
            yield from _copy_jobs(view, volume, transfer.id, transfer.to_node, sender_kind(transfer))
        else:
            yield transfer.to_node, _restore_job(view, volume, transfer)
        return
    if volume.standby.run_id:
        yield from _copy_jobs(view, volume, volume.standby.run_id, volume.standby.place, VolumeJobKind.SEND_STANDBY)
    if volume.backup.run_id and not volume.backup.waits_for:
        yield volume.node_id, _backup_job(view, volume)


def _check_job(view: View, volume: Volume) -> VolumeJob:
    check = volume.backup_check
    job = _job(view, check.run_id, volume, VolumeJobKind.CHECK_BACKUP)
    job = replace(job, data_at=check.data_at, tag=_own_tag(volume))
    job = _with_repository(view, job, volume.backup.place, volume.spec.name)
    if check.home_id in check.tried and volume.snapshots:  # the node may not read the backup
        return replace(job, labels=frozendict(), credentials=b"", snapshot=volume.newest_snapshot.id)
    return job


def _backup_job(view: View, volume: Volume) -> VolumeJob:
    job = replace(
        _job(view, volume.backup.run_id, volume, VolumeJobKind.BACKUP),
        tag=volume.data_tag,
        data_at=volume.backup.data_at,
        is_manual=volume.backup.is_manual,
        release=volume.backup.release,
        partners=volume.backup.partners,
        run_id=volume.backup.run_id,
        min_keep=min_keep_of(view, volume.backup.place, volume.spec.name),
        keeps_all=volume.backup.follows_restore and not volume.backup.failures,  # a retry may need to make room
    )
    if BACKUP_BEFORE in job.labels and _is_at_rest(view, volume.spec.name):  # no task could run the command
        job = replace(job, labels=frozendict({key: value for key, value in job.labels.items() if key != BACKUP_BEFORE}))
    return _with_repository(view, job, volume.backup.place, volume.spec.name)


def _is_at_rest(view: View, name: str) -> bool:
    """Return whether the volume has no task because a service is stopped."""
    has_task = any(is_live(task) for task, _ in tasks_using(view, name))
    return not has_task and any(is_stopped(view, service) for service in users_of(view, name))


def _job(view: View, run_id: str, volume: Volume, kind: VolumeJobKind) -> VolumeJob:
    labels, team = dict(own_labels(volume.labels)), team_of(view, volume.spec.name)
    labels |= {TEAM: team.spec.name} if team else {}
    return VolumeJob(
        job_id(run_id, volume, kind), kind, volume.id, volume.spec.name, volume.generation, labels=frozendict(labels)
    )


def _copy_jobs(view: View, volume: Volume, run_id: str, to_node: str, kind: VolumeJobKind) -> Iterator[_Job]:
    """Yield the receiver's job, and the sender's job once the receiver is ready."""
    source, target = view.node(volume.node_id), view.node(to_node)
    if source is None or target is None:
        return
    is_standby = kind is VolumeJobKind.SEND_STANDBY

    def job_with(peer: Node, own_kind: VolumeJobKind) -> VolumeJob:
        return replace(
            _job(view, run_id, volume, own_kind),
            copy_id=STANDBY if is_standby else INCOMING,
            peer_id=peer.id,
            peer_addr=peer.status.addr,
            ticket=f"{run_id}-{volume.id}",
            partners=volume.standby.partners if is_standby else (),
            run_id=run_id,
        )

    images = () if is_standby else _images(view, volume)
    yield target.id, replace(job_with(source, VolumeJobKind.RECEIVE), images=images)
    if status_of(view, target.id, run_id, volume, VolumeJobKind.RECEIVE).is_ready:
        yield source.id, job_with(target, kind)


def _restore_job(view: View, volume: Volume, transfer: VolumeTransfer) -> VolumeJob:
    job = replace(
        _job(view, transfer.id, volume, VolumeJobKind.RESTORE),
        copy_id=INCOMING,
        images=_images(view, volume),
        snapshot=transfer.snapshot,
        of_volume=transfer.of_volume,
        without_lock=volume.awaits_restore,
    )
    if transfer.snapshot == LATEST:
        job = _from_own_backups(view, job, transfer)
    return _with_repository(view, job, transfer.target, transfer.of_volume)


def _from_own_backups(view: View, job: VolumeJob, transfer: VolumeTransfer) -> VolumeJob:
    """Return the job limited to the source volume's own snapshots, if that volume is backed up to the target.

    The node chooses among them, because the repository may have newer ones than the managers know.
    """
    source = view.named(Volume, transfer.of_volume)
    if source is None or source.backup.place.lower() != transfer.target.lower():
        return job
    job = replace(job, tag=_own_tag(source))
    if not source.snapshots:
        return job
    return replace(job, data_at=source.newest_snapshot.at)


def _own_tag(volume: Volume) -> str:
    if volume.snapshots:
        return volume.newest_snapshot.tag
    # The original of a restored cluster may have made its first backup after the cluster's.
    return volume.data_tags[-2] if volume.cluster_restores else volume.data_tag


def _images(view: View, volume: Volume) -> tuple[VolumeImage, ...]:
    containers = (service.spec.task.container for service in users_of(view, volume.spec.name))
    return tuple(dict.fromkeys(VolumeImage(container.image, container.registry_auth) for container in containers))


def _with_repository(view: View, job: VolumeJob, target_name: str, name: str) -> VolumeJob:
    target = view.named(BackupTarget, target_name)
    secret = view.secret_by_name(target.spec.secret) if target is not None else None
    if target is None or secret is None:
        return job
    keeps_all = job.keeps_all or (job.kind is VolumeJobKind.BACKUP and bool(target.check.run_id))
    return replace(job, repository=target.repository(name), credentials=secret.spec.data, keeps_all=keeps_all)
