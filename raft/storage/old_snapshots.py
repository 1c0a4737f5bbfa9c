"""Keeps replaced snapshots, like Docker's managers (KeepOldSnapshots).

The member does not need these snapshots, so a failure causes only a warning.
"""

import os
from pathlib import Path

from core.logs import logger
from raft.storage.snapshot import FILE

log = logger("raft.storage")


def keep_older(folder: Path, index: int, most: int) -> None:
    """Keep a copy of the current snapshot, whose last entry is `index`. `most` is the maximum number of copies."""
    try:
        # The link exists already if the member crashed right after creating it.
        if most and (folder / FILE).exists() and not (kept := folder / f"{FILE}-{index:020}").exists():
            os.link(folder / FILE, kept)
    except OSError as error:
        log.warning("cannot keep an older snapshot", index=index, error=str(error))
    keep_newest(folder, most)


def keep_newest(folder: Path, most: int) -> None:
    """Delete the oldest kept snapshots if there are more than `most`."""
    try:
        kept = sorted(folder.glob(f"{FILE}-*"))
        for path in kept[: max(0, len(kept) - most)]:
            path.unlink()
    except OSError as error:
        log.warning("cannot delete older snapshots", error=str(error))
