"""Records backup targets: restic repositories that the job BACKUP has written."""

import asyncio
import os
import shutil
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from core.model import Volume, VolumeJob
from core.settings.volumes import BACKUP_MODE
from tests.support.servers.repositories import CREDENTIALS, new_repository
from worker.volumes.backups import Backups

MODES = {"pause": "data", "live": "_data"}
"""The modes of backups, each with the name of the folder that restic reads."""
OWN_VOLUME, OTHER_VOLUME = "production", "staging"
OWNER = (999, 998)


class _Folder:
    """Takes the place of a volume's mirror, or in the mode `live` of the engine's folder."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def folder(self, _job: VolumeJob) -> Path:
        return self._path

    @asynccontextmanager
    async def paused(self, _jobs: object) -> AsyncIterator[Any]:
        yield [SimpleNamespace(data=self._path, at=time.time_ns())]


def record_targets(targets: Path, scratch: Path) -> None:
    """Back up two volumes in each mode. The repository `targets/MODE` has the backups up to those of this mode.

    Each volume has the file `rows`, with the volume's id and the mode.
    """
    repository = new_repository(scratch / "repository")
    for mode, name in MODES.items():
        data = scratch / name
        data.mkdir()
        os.chown(data, *OWNER)
        for volume_id in (OWN_VOLUME, OTHER_VOLUME):
            (data / "rows").write_text(f"{volume_id} {mode}")
            tag = Volume(volume_id).data_tag
            job = VolumeJob(labels={BACKUP_MODE: mode}, repository=repository, credentials=CREDENTIALS, tag=tag)
            asyncio.run(_back_up(job, data))
        shutil.copytree(repository, targets / mode)


async def _back_up(job: VolumeJob, data: Path) -> None:
    source = _Folder(data)
    await Backups(source, None, source, None, data.with_name("cache")).back_up(job, lambda _status: None)
