"""Reads a volume's snapshots from a backup target. The managers store them only while the volume exists."""

from pathlib import Path

from core.errors import FailedPrecondition
from core.model import BackupSnapshot, BackupTarget
from core.settings.volumes import check_name
from manager.state.store import View, lookup
from manager.storage.volumes.runs import why_no_target
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository
from worker.volumes.restic_output import Fault


async def read_snapshots(view: View, target_ref: str, name: str, cache: Path) -> list[BackupSnapshot]:
    """Return the snapshots of all volumes with this name, oldest first. Damaged ones have only their id."""
    check_name(name)
    target = lookup(view, BackupTarget, target_ref)
    secret = view.secret_by_name(target.spec.secret)
    if secret is None:
        raise FailedPrecondition(why_no_target(view, target.spec.name))
    try:
        repository = Repository(target.repository(name), secret.spec.data, cache)
        if not await repository.opens_without([Fault.MISSING]):
            return []
        listing = await repository.listing()
        return [*map(BackupSnapshot, listing.damaged), *listing.snapshots]
    except VolumeError as error:
        raise FailedPrecondition(f"this manager cannot read the backups on {target.spec.name}: {error}") from None
