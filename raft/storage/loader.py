"""Creates new journals, and opens existing journals for writing.

If a journal's last record is incomplete, `open_journal` removes this record.
"""

import os
import secrets
from pathlib import Path

from core.logs import logger
from raft.messages import FIRST, Entry
from raft.storage.errors import writing
from raft.storage.header import Owner
from raft.storage.journal import Contents, Journal, Sync
from raft.storage.reader import Reading, TornRecord
from raft.storage.seal import DataKey

log = logger("raft.storage")


def new_owner(cluster_id: str, node_id: str) -> Owner:
    return Owner(cluster_id, node_id, secrets.randbits(63) + 1)


def create_journal(
    folder: Path, owner: Owner, key: DataKey, entries: list[Entry], sync: Sync = os.fdatasync
) -> Journal:
    """Create a journal with `entries`. Raises StorageFailed."""
    journal = Journal(owner, Contents(), [], folder, key, sync)
    try:
        for entry in (FIRST, *entries):
            journal.append(entry)
        journal.sync()
    except BaseException:
        journal.close()
        raise
    return journal


def open_journal(folder: Path, found: Reading, key: DataKey, sync: Sync = os.fdatasync) -> Journal:
    """Open a journal for writing. `found` contains what was read from the journal. Raises StorageFailed."""
    if found.tear is not None:
        _remove_tear(found.tear)
    _sync_file(found.segments[-1].path, sync)
    return Journal(found.owner, found.contents, found.segments, folder, key, sync)


def _sync_file(path: Path, sync: Sync) -> None:
    """Sync the file, because a killed process may have left records that are written but not synced."""
    with writing(path):
        descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        try:
            sync(descriptor)
        finally:
            os.close(descriptor)


def _remove_tear(tear: TornRecord) -> None:
    with writing(tear.path):
        descriptor = os.open(tear.path, os.O_RDWR | os.O_CLOEXEC)
        try:
            size = os.fstat(descriptor).st_size
            os.ftruncate(descriptor, tear.offset)
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    log.warning(
        "an interrupted write left an incomplete record at the end of the log; it was never acknowledged and is "
        "removed",
        path=str(tear.path),
        offset=tear.offset,
        bytes=size - tear.offset,
    )
