"""Deletes expired snapshots, in one repository or in those of volumes that are backed up in one pause."""

import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace

from core.logs import logger
from core.settings.retention import History, Retention, expired_together
from worker.volumes.restic import Repository, ResticError
from worker.volumes.restic_output import Fault

Retentions = Mapping[Repository, Retention]

log = logger("worker.volumes")


async def apply_retention(retentions: Retentions) -> str:
    """Delete the expired snapshots with their data. Return any error."""
    try:
        for repository, ids in (await _expired(retentions)).items():
            await repository.forget("old snapshots cannot be deleted", ids, "--prune")
    except ResticError as error:
        if error.fault is not Fault.LOCKED:
            return f"the backup is stored, but {error}"
        log.info("the backup repository is in use; the next backup deletes the old snapshots")
    return ""


async def making_room[T](retentions: Retentions, store: Callable[[], Awaitable[T]], new_ids: Collection[str] = ()) -> T:
    """Call `store`. If the target is full, delete the expired snapshots and the partial upload, and try again.

    There is one more attempt, and only if a snapshot has expired. `new_ids` are the snapshots that the same run has
    stored already. They displace no others, because the run may still fail.
    """
    is_retry = False
    while True:
        try:
            return await store()
        except ResticError as error:
            if error.fault is not Fault.FULL:
                raise
            what = "the backup target is full, and old data cannot be deleted"
            strict = {key: replace(retention, doubts_gaps=False) for key, retention in retentions.items()}
            expired = await _expired(strict, new_ids)
            for repository, ids in expired.items():
                await repository.forget(what, ids)
            for repository in retentions:
                await repository.prune_without_space(what)
            if not expired or is_retry:
                raise
            is_retry = True


async def _expired(retentions: Retentions, ignored_ids: Collection[str] = ()) -> dict[Repository, list[str]]:
    """Return the ids of the expired snapshots, for the repositories that have any."""
    if not any(retention.keep for retention in retentions.values()):
        return {}
    histories = {}
    for repository, retention in retentions.items():
        snapshots = [item for item in await repository.snapshots() if item.id not in ignored_ids]
        histories[repository] = History(retention, snapshots)
    expired = expired_together(histories, time.time_ns())
    return {repository: [item.id for item in items] for repository, items in expired.items() if items}
