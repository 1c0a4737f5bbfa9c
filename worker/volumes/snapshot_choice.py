"""Chooses the snapshot to restore. A repository can also have those of other volumes with the same name."""

from collections.abc import Mapping
from datetime import UTC, datetime
from itertools import takewhile

from core.clock import SECOND
from core.model import BackupSnapshot, VolumeJob
from core.model.backups import owner_in, parse_owner
from core.model.volumes import LATEST
from core.settings.retention import Snapshots, without_future
from worker.volumes.interfaces import VolumeError

_MOST_CHOICES = 5


def choose_snapshot(snapshots: Snapshots, job: VolumeJob, now: int) -> BackupSnapshot:
    """Return the snapshot for a job RESTORE or CHECK_BACKUP. Raises VolumeError."""
    if not snapshots:
        raise VolumeError("the backup repository has no snapshots: check the names of the volume and of the target")
    if job.snapshot not in ("", LATEST):
        return _with_id(snapshots, job.snapshot)
    snapshot = _newest(without_future(snapshots, max(now, job.data_at)), job)
    if snapshot.at < job.data_at:  # such as in a local folder of an earlier home
        raise VolumeError(
            "the repository that this node sees lacks the newest backup. To restore its older data, add "
            f"--from {snapshot.id}"
        )
    return snapshot


def matching_partner(newest: BackupSnapshot, snapshots: Snapshots, name: str, of_partner: Snapshots) -> BackupSnapshot:
    """Return the snapshot with the time of the partner's newest one, or else `newest`.

    They differ if the node was lost after it had stored only a part of a backup's volumes.
    """
    ends = {item.owner: item.at for item in of_partner}.values()
    own = [item for item in snapshots if item.owner == newest.owner and item.at <= newest.at]
    together = takewhile(lambda item: name in item.partners, reversed(own))
    return next((item for item in together if item.at in ends), newest)


def without_partial_backups(by_volume: Mapping[str, Snapshots]) -> dict[str, Snapshots]:
    """Return each volume's snapshots up to the newest one that its partners have too."""
    found = dict(by_volume)
    for volume, snapshots in by_volume.items():
        if snapshots:
            newest = snapshots[-1]
            for name in newest.partners:
                newest = matching_partner(newest, snapshots, name, by_volume.get(name, ()))
            found[volume] = [item for item in snapshots if item.at <= newest.at]
    return found


def without_partners(job: VolumeJob, by_volume: Mapping[str, Snapshots]) -> list[BackupSnapshot]:
    """Return the snapshots that failed runs since the last good backup have stored for only a part of the volumes."""
    times = {name: {item.at for item in snapshots} for name, snapshots in by_volume.items()}
    later = [item for item in by_volume[job.name] if item.tag == job.tag and 0 < job.data_at < item.at]
    return [item for item in later if any(item.at not in times[name] for name in item.partners if name in times)]


def are_of_one_cluster(snapshots: Snapshots) -> bool:
    """Return whether there are backups of a cluster, and all are of the newest one or from before its restore."""
    if not snapshots:
        return False
    tag = snapshots[-1].tag
    cluster_id, restored_at = parse_owner(tag)
    others = (item for item in snapshots if item.tag != tag)
    return all(parse_owner(item.tag)[0] == cluster_id and item.at <= restored_at for item in others)


def _with_id(snapshots: Snapshots, wanted: str) -> BackupSnapshot:
    found = [snapshot for snapshot in snapshots if snapshot.id.startswith(wanted.lower()[:8])]
    if len(found) != 1:
        problem = "several snapshots that begin with" if found else "no snapshot"
        raise VolumeError(f"the backup repository has {problem} {wanted}: see `pyswarm volume backups`")
    return found[0]


def _newest(snapshots: Snapshots, job: VolumeJob) -> BackupSnapshot:
    """Return the volume's newest snapshot. A job without a tag also accepts those of a single other volume."""
    newest = {snapshot.owner: snapshot for snapshot in snapshots}
    owner = owner_in(job.tag) if job.tag else job.volume_id
    if owner in newest:
        return newest[owner]
    if len(newest) == 1 and not job.tag:
        return snapshots[-1]
    choices = sorted(newest.values(), key=lambda snapshot: snapshot.at)[-_MOST_CHOICES:]
    raise VolumeError(
        "the repository only has backups of other clusters, or of removed volumes with this name. To restore the "
        f"newest of one of them, add {' or '.join(map(_flag_for, choices))}"
    )


def _flag_for(snapshot: BackupSnapshot) -> str:
    moment = datetime.fromtimestamp(snapshot.at // SECOND, UTC)
    return f"--from {snapshot.id} ({moment:%Y-%m-%d %H:%M} UTC)"
