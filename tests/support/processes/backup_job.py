"""Runs a job BACKUP with the code of a released version since 0.3.0, which must be in PYTHONPATH.

Usage: python -P backup_job.py FOLDER REPOSITORY MODE VOLUME_ID < CREDENTIALS

FOLDER takes the place of the volume's mirror, or in the mode `live` of the engine's folder.
"""

import asyncio
import sys
import time
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

from core.model import Volume, VolumeJob
from worker.volumes.backups import Backups


class Source:
    def __init__(self, folder: Path) -> None:
        self._folder = folder

    async def folder(self, job):
        return self._folder

    @asynccontextmanager
    async def paused(self, jobs):
        copy = SimpleNamespace(data=self._folder, at=time.time_ns())
        yield copy if isinstance(jobs, VolumeJob) else [copy]  # since 0.5.0, one pause can serve several jobs


async def main(folder: str, repository: str, mode: str, volume_id: str) -> None:
    source = Source(Path(folder))
    job = VolumeJob(
        labels={"pyswarm.volume.backup-mode": mode},
        repository=repository,
        credentials=sys.stdin.buffer.read(),
        tag=Volume(volume_id).data_tag,
    )
    await Backups(source, None, source, Path(folder).with_name("cache")).back_up(job, lambda status: None)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
