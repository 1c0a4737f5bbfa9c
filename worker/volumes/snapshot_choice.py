"""Chooses the snapshot to restore. A repository can also have those of other volumes with the same name."""

from datetime import UTC, datetime

from core.clock import SECOND
from core.model.volumes import LATEST, BackupSnapshot, VolumeJob, volume_id_in
from core.settings.retention import Snapshots
from worker.volumes.interfaces import VolumeError

_MOST_CHOICES = 5


def choose_snapshot(snapshots: Snapshots, job: VolumeJob) -> BackupSnapshot:
    """Return the snapshot for a job RESTORE or CHECK_BACKUP. Raises VolumeError."""
    if not snapshots:
        raise VolumeError("the backup repository has no snapshots: check the names of the volume and of the target")
    if job.snapshot not in ("", LATEST):
        return _with_id(snapshots, job.snapshot)
    snapshot = _newest(snapshots, job)
    if snapshot.at < job.data_at:  # such as in a local folder of an earlier home
        raise VolumeError(
            "the repository that this node sees lacks the newest backup. To restore its older data, add "
            f"--from {snapshot.id}"
        )
    return snapshot


def _with_id(snapshots: Snapshots, wanted: str) -> BackupSnapshot:
    found = [snapshot for snapshot in snapshots if snapshot.id.startswith(wanted.lower()[:8])]
    if len(found) != 1:
        problem = "several snapshots that begin with" if found else "no snapshot"
        raise VolumeError(f"the backup repository has {problem} {wanted}: see `pyswarm volume backups`")
    return found[0]


def _newest(snapshots: Snapshots, job: VolumeJob) -> BackupSnapshot:
    """Return the volume's newest snapshot. A job without a tag also accepts those of a single other volume."""
    newest = {snapshot.volume_id: snapshot for snapshot in snapshots}
    own_id = volume_id_in(job.tag) if job.tag else job.volume_id
    if own_id in newest:
        return newest[own_id]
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
