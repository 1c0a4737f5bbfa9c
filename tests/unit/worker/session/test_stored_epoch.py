import asyncio
from pathlib import Path

import pytest

from core.epochs import Epoch
from worker.session.known_epoch import RETRY_SECONDS, KnownEpoch

RECOVERED = Epoch(5, "founder", ("192.0.2.1:2377",))


@pytest.mark.parametrize(("is_manager", "is_superseded"), [(True, True), (False, True), (False, False)])
async def test_epoch_is_stored_once_when_the_disk_works_again(tmp_path: Path, is_manager, is_superseded) -> None:
    path = tmp_path / "missing" / "epoch.json"
    known = KnownEpoch(path, lambda: is_manager)
    keeping = asyncio.create_task(known.keep_stored())
    known.supersede(RECOVERED)
    if not is_superseded:
        known.enter(RECOVERED.number)
    await asyncio.sleep(2.5 * RETRY_SECONDS)

    path.parent.mkdir()
    await asyncio.sleep(RETRY_SECONDS)
    restarted = KnownEpoch(path, lambda: is_manager)
    assert (restarted.epoch, restarted.is_superseded, restarted.removal) == (known.epoch, is_superseded, known.removal)

    written = path.stat().st_ino
    await asyncio.sleep(RETRY_SECONDS)
    assert path.stat().st_ino == written
    keeping.cancel()
