"""Stores the node's epoch and its removal again after a write has failed, as on a full disk."""

import asyncio
from pathlib import Path

from worker.session.known_epoch import KnownEpoch

RETRY_SECONDS = 5.0


async def keep_epoch_stored(known: KnownEpoch, path: Path) -> None:
    """Bring the file up to date until cancelled. Otherwise, a restart would return the node to a replaced cluster."""
    while True:
        await asyncio.sleep(RETRY_SECONDS)
        stored = KnownEpoch(path, known.is_manager)  # it writes only what is news to it
        if known.is_superseded:
            stored.supersede(known.epoch)
        else:
            stored.enter(known.epoch.number)
