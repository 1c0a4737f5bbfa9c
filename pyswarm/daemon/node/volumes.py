"""Puts together the parts that keep a node's volumes, and check the paths that services mount."""

import asyncio
import shutil
from collections.abc import Callable, Collection
from contextlib import AbstractAsyncContextManager

from core.clock import WallClock
from core.faults import keep_all_running
from core.model import Task, VolumeJobKind, VolumeOrders
from core.settings.volumes import RESTIC, RSYNC
from pyswarm.daemon.node.state import StateDir
from worker.bulk.port import BulkPort
from worker.executor.backend import Backend
from worker.images import Puller
from worker.paths import MountGuard, PathGuard, PathWatch
from worker.volumes.backups import Backups
from worker.volumes.claim_guard import ClaimGuard
from worker.volumes.interfaces import Managers, RunJob
from worker.volumes.mirror import Mirrors
from worker.volumes.mount_points import MountPoints
from worker.volumes.reconciler import Send, VolumeReconciler
from worker.volumes.removal import Removal
from worker.volumes.rules import stopped_for_copies
from worker.volumes.storage import LocalStorage
from worker.volumes.transfers import Transfers


class VolumeServices:
    """Implements `worker.volumes.Volumes`. `find_task` returns the node's task with the given id, or None."""

    def __init__(
        self,
        backend: Backend,
        state: StateDir,
        port: BulkPort,
        puller: Puller,
        managers: Managers,
        find_task: Callable[[str], Task | None],
        has_assignments: Callable[[], bool],
    ) -> None:
        clock = WallClock()
        self.storage = LocalStorage(backend.volumes, clock, backend.images, puller)
        self._pauses = backend.pauses
        mirrors = Mirrors(self.storage, self._pauses)
        backups = Backups(self.storage, self._pauses, mirrors, managers, state.restic_cache)
        transfers = Transfers(self.storage, port, mirrors.paused)
        jobs: dict[VolumeJobKind, RunJob] = {
            **transfers.jobs,
            VolumeJobKind.BACKUP: backups.back_up,
            VolumeJobKind.CHECK_BACKUP: backups.check,
            VolumeJobKind.RESTORE: backups.restore,
            VolumeJobKind.REMOVE: Removal(self.storage, find_task).run,
        }
        self._reconciler = VolumeReconciler(self.storage, jobs, clock)
        mount_points = MountPoints(state.mount_points)
        self._paths = PathWatch(mount_points)
        self._orders = VolumeOrders()
        path_guard = PathGuard(ClaimGuard(self.storage, self._reconciler, find_task), self._paths, has_assignments)
        self.volume_guard = MountGuard(path_guard, mount_points, backend.volumes)
        self._containers = backend.containers
        self._find_task = find_task
        self._has_orders = asyncio.Event()

    @property
    def features(self) -> tuple[str, ...]:
        return tuple(filter(shutil.which, (RSYNC, RESTIC)))

    @property
    def homes(self) -> tuple[str, ...]:
        """The volumes and folders whose data is on this node, by the managers' last orders."""
        volumes = [home.name for home in self._orders.homes if home.is_home and home.has_data]
        folders = [item.path for item in self._orders.paths if item.is_home and item.data and not item.data.is_network]
        return (*sorted(volumes), *sorted(folders))

    def warnings_without_leader(self, tasks: Collection[Task]) -> list[str]:
        """Return a warning for each volume whose task only a leader can start again. `tasks` are the node's."""
        return [
            f"the task of volume {name} was stopped for a move, a restore or a backup. Only a leader can start it "
            "again: bring the managers back. The data on this node is unchanged"
            for name in stopped_for_copies(self._orders.homes, tasks)
        ]

    def offer(self, orders: VolumeOrders, send: Send) -> None:
        self._orders = orders
        self._has_orders.set()
        self._paths.offer(orders.paths, send)
        self._reconciler.offer(orders, self._paths.report_volumes)

    def user_removal(self, name: str) -> AbstractAsyncContextManager[None]:
        return self._reconciler.user_removal(name)

    async def run(self) -> None:
        """Run until cancelled."""
        parts = {
            "the resuming of paused containers": self._pauses.recover,
            "the management of volumes": self._reconciler.run,
            "the check of folders": self._paths.run,
            "the recording of mount points": self._remember_mount_points,
        }
        await keep_all_running(parts)

    async def _remember_mount_points(self) -> None:
        """Cover the tasks that have run since before an upgrade."""
        await self._has_orders.wait()  # by then, the agent has resumed its tasks
        await self._containers.find("")  # waits until the containers are known
        tasks = [task for task_id in self._containers.known() if (task := self._find_task(task_id))]
        await self.volume_guard.remember(tasks)

    async def close(self) -> None:
        await self.storage.close()
