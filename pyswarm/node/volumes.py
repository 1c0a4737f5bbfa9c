"""Puts together the parts that keep a node's volumes."""

import shutil
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

from core.clock import WallClock
from core.model import Task, VolumeJobKind, VolumeOrders
from core.volumes import HOMES, RESTIC, RSYNC
from worker.executor.docker.volumes import DockerVolumes
from worker.volumes.gate import VolumeGate
from worker.volumes.interfaces import RunJob
from worker.volumes.keeper import Send, VolumeKeeper
from worker.volumes.removal import Removal
from worker.volumes.storage import LocalStorage


class VolumeServices:
    """Implements `worker.volumes.Volumes`. `find_task` returns the node's task with the given id, or None."""

    def __init__(self, engine_url: str, find_task: Callable[[str], Task | None]) -> None:
        clock = WallClock()
        self._storage = LocalStorage(DockerVolumes(engine_url), clock)
        jobs: dict[VolumeJobKind, RunJob] = {
            VolumeJobKind.REMOVE: Removal(self._storage, find_task).run,
        }
        self._keeper = VolumeKeeper(self._storage, jobs, clock)
        self.gate = VolumeGate(self._storage, self._keeper, find_task)

    @property
    def features(self) -> tuple[str, ...]:
        return (HOMES, *(program for program in (RSYNC, RESTIC) if shutil.which(program)))

    def offer(self, orders: VolumeOrders, send: Send) -> None:
        self._keeper.offer(orders, send)

    def user_removal(self, name: str) -> AbstractAsyncContextManager[None]:
        return self._keeper.user_removal(name)

    async def run(self) -> None:
        """Run until cancelled."""
        await self._keeper.run()

    async def close(self) -> None:
        await self._storage.close()
