"""Checks the paths that services mount, creates the folders that the managers order, and guards the starts of tasks."""

import asyncio
import os
import stat
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path

from core.docker.project_files import PLACEHOLDERS
from core.linux.filesystems import is_on_network
from core.model import (
    MountType,
    NodeVolumes,
    PathKind,
    PathOrder,
    PathState,
    RestartCondition,
    RestartPolicy,
    Task,
    VolumeOptions,
)
from core.model.paths import is_lost, is_same
from core.settings.paths import bound_path, is_data
from core.settings.socket_mounts import normal_path
from core.settings.volumes import is_name
from worker.executor import VolumeGuard
from worker.task_errors import TaskError, TemporaryError
from worker.threads import in_own_thread
from worker.volumes.engine import VolumeEngine
from worker.volumes.interfaces import VolumeError
from worker.volumes.mount_points import MountPoints

INTERVAL = 3.0
"""Seconds between two checks."""
TIMEOUT = 2.0
"""Seconds after which a check counts as failed. A call on a lost network filesystem may never return."""
START_TIMEOUT = 30.0
"""Replaces TIMEOUT before the start of a task, which fails with the check."""
_INT63 = 2**63 - 1


class PathWatch:
    """Adds the states of paths to the node's report about volumes."""

    def __init__(self, mount_points: MountPoints) -> None:
        self._mount_points = mount_points
        self._orders: tuple[PathOrder, ...] = ()
        self._send: Callable[[NodeVolumes], None] | None = None
        self._volumes: NodeVolumes | None = None
        self._states: dict[str, PathState] = {}
        self._checks: dict[PathOrder, asyncio.Future[PathState]] = {}
        self._wake = asyncio.Event()

    def offer(self, orders: tuple[PathOrder, ...], send: Callable[[NodeVolumes], None]) -> None:
        if send != self._send:
            self._volumes = None  # a new session must not get a report that belongs to earlier orders
        self._orders, self._send = orders, send
        self._wake.set()

    def report_volumes(self, report: NodeVolumes) -> None:
        self._volumes = report
        self._report()

    def order_for(self, path: str) -> PathOrder | None:
        return next((order for order in self._orders if order.path == path), None)

    async def check_now(self, order: PathOrder) -> PathState:
        check = in_own_thread(partial(self._state_of, replace(order, creates=False)))
        await asyncio.wait([check], timeout=START_TIMEOUT)
        return self._result(order, check)

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._wake.clear()
            await self._check(self._orders)
            self._report()
            with suppress(TimeoutError):
                async with asyncio.timeout(INTERVAL if self._orders else None):
                    await self._wake.wait()

    async def _check(self, orders: tuple[PathOrder, ...]) -> None:
        blocked = {order: check for order, check in self._checks.items() if not check.done()}
        new = {order: in_own_thread(partial(self._state_of, order)) for order in orders if order not in blocked}
        self._checks = blocked | new
        if new:
            await asyncio.wait(new.values(), timeout=TIMEOUT)
        self._states = {order.path_id: self._result(order, self._checks[order]) for order in orders}

    def _state_of(self, order: PathOrder) -> PathState:
        """Return the state of the path, which is unknown while its disk is not mounted. This call may block."""
        missing = self._mount_points.check(order.path)
        return _failed(order, str(missing)) if missing else check_path(order)

    def _result(self, order: PathOrder, check: asyncio.Future[PathState]) -> PathState:
        state = check.result() if check.done() else _failed(order, f"gets no response from {order.path}")
        return _keep_content(self._states.get(order.path_id), state)

    def _report(self) -> None:
        if self._send is not None and self._volumes is not None:
            self._send(replace(self._volumes, paths=tuple(self._states.values())))


class PathGuard:
    """Implements `worker.executor.VolumeGuard`: adds a check of the folders with a home to the guard of volumes.

    The leader places a task by the node's last report, which may be older than a reboot or an unmount.
    `has_assignments` returns whether a leader has sent tasks, and thus its orders, since the daemon's start.
    """

    def __init__(self, volumes: VolumeGuard, watch: PathWatch, has_assignments: Callable[[], bool]) -> None:
        self._volumes = volumes
        self._watch = watch
        self._has_assignments = has_assignments

    async def before_create(self, task: Task) -> None:
        await self._volumes.before_create(task)
        await self._check(task)  # the engine may create a missing folder

    async def before_start(self, task: Task) -> Callable[[], None]:
        with ExitStack() as locks:
            locks.callback(await self._volumes.before_start(task))
            await self._check(task)
            return locks.pop_all().close

    async def _check(self, task: Task) -> None:
        for path in filter(is_data, _bind_sources(task)):
            order = self._watch.order_for(path)
            if order is not None and order.data is not None:
                state = await self._watch.check_now(order)
                if _lacks_data(task, order.data, state, order.is_home):
                    cause = f"this node {state.error}" if state.error else f"{path} does not have its data on this node"
                    raise TaskError(f"{cause}: mount or restore the folder; see `pyswarm path ls`")
            elif order is None and not self._has_assignments():
                state = await self._watch.check_now(PathOrder(path=path))
                if state.kind is not PathKind.CONTENT:
                    raise TemporaryError(f"waiting for a manager, which knows whether {path} must have data")


class MountGuard:
    """Implements `worker.executor.VolumeGuard`: lets a task wait for the disks of its paths, before `inner` checks it.

    It needs no manager and no labels, and also covers volumes with `o: bind`. A replica that lacks a share fails
    instead, because other nodes may have that.
    """

    def __init__(self, inner: VolumeGuard, mount_points: MountPoints, engine: VolumeEngine) -> None:
        self._inner = inner
        self._mount_points = mount_points
        self._engine = engine

    async def before_create(self, task: Task) -> None:
        await self._check(task)  # the executor may create a missing folder, or fill a volume from the image
        await self._inner.before_create(task)

    async def before_start(self, task: Task) -> Callable[[], None]:
        await self._check(task)
        return await self._inner.before_start(task)

    async def remember(self, tasks: Iterable[Task]) -> None:
        """Record the mount points of tasks that an earlier daemon has started."""
        for task in tasks:
            with suppress(TaskError, TemporaryError):
                await self._check(task)

    async def _check(self, task: Task) -> None:
        for path in (*_bind_sources(task), *await self._bound_paths(task)):
            check = in_own_thread(partial(self._mount_points.check, path))
            await asyncio.wait([check], timeout=START_TIMEOUT)
            if check.done() and (missing := check.result()):  # only a filesystem that is mounted can block the check
                may_run_elsewhere = missing.is_network and _is_always_replaced(task)
                raise (TaskError if may_run_elsewhere else TemporaryError)(f"this node {missing}")

    async def _bound_paths(self, task: Task) -> list[str]:
        """Return the paths behind the task's volumes. A volume that exists keeps the options of its creation."""
        paths = []
        for mount in (mount for mount in task.spec.container.mounts if mount.type is MountType.VOLUME):
            try:
                volume = await self._engine.volume(mount.source) if is_name(mount.source) else None
            except VolumeError as error:
                raise TemporaryError(str(error)) from error
            paths.append(volume.bound_path if volume else bound_path((mount.volume or VolumeOptions()).driver_options))
        return [path for path in paths if path]


def _is_always_replaced(task: Task) -> bool:
    """Return whether the scheduler tries other nodes after a failure, without a limit."""
    policy = task.spec.restart or RestartPolicy()
    is_replica = bool(task.slot) and task.job_iteration is None
    return is_replica and policy.condition is RestartCondition.ANY and not policy.max_attempts


def _bind_sources(task: Task) -> list[str]:
    binds = (mount for mount in task.spec.container.mounts if mount.type is MountType.BIND and not mount.files)
    return [normal_path(mount.source) for mount in binds]


def _lacks_data(task: Task, data: PathState, found: PathState, is_home: bool) -> bool:
    """Apart from the home, a global service and a node with its own content may be meant to use another folder."""
    if is_home:
        return is_lost(data, found)
    is_emptier = data.kind is PathKind.CONTENT and found.kind is not PathKind.CONTENT
    return bool(task.slot) and is_emptier and not is_same(data, found)


def _keep_content(before: PathState | None, state: PathState) -> PathState:
    """Keep the kind of a folder that has become empty. Each change of a report is a write to the Raft log."""
    filled = replace(state, kind=PathKind.CONTENT)
    return filled if state.kind is PathKind.EMPTY and filled == before else state


def check_path(order: PathOrder) -> PathState:
    """Return the state of the path, after creating it if the order says so. This call may block."""
    path = Path(order.path)
    try:
        for folder in (*reversed(path.parents), path) if order.creates else ():
            if not folder.exists():
                _create(folder)
    except (OSError, ValueError) as error:
        return _failed(order, f"cannot create {path}: {getattr(error, 'strerror', error)}")
    try:
        found = path.stat()
        kind = PathKind.EMPTY if _is_empty(path, found) else PathKind.CONTENT
        is_network, device = is_on_network(path), _device(found)
    except FileNotFoundError, NotADirectoryError:
        return PathState(order.path_id, order.since)
    except (OSError, ValueError) as error:
        return _failed(order, f"cannot read {path}: {getattr(error, 'strerror', error)}")
    is_folder = stat.S_ISDIR(found.st_mode)
    return PathState(order.path_id, order.since, kind, is_folder, is_network, device, found.st_ino & _INT63)


def _create(folder: Path) -> None:
    """Create a folder as the Docker Engine would, whatever the daemon's umask is."""
    folder.mkdir(exist_ok=True)
    folder.chmod(0o755)


def _failed(order: PathOrder, error: str) -> PathState:
    return PathState(order.path_id, order.since, PathKind.UNKNOWN, error=error)


def _is_empty(path: Path, found: os.stat_result) -> bool:
    if not stat.S_ISDIR(found.st_mode):
        return stat.S_ISREG(found.st_mode) and not found.st_size
    try:
        with os.scandir(path) as entries:
            return all(entry.name in PLACEHOLDERS for entry in entries)
    except PermissionError:
        return False  # root may not list a database's folder on NFS with `root_squash`


def _device(found: os.stat_result) -> int:
    """Return a number for the filesystem. Clones of a virtual machine have equal device and inode numbers."""
    digest = sha256(Path("/proc/sys/kernel/random/boot_id").read_bytes() + str(found.st_dev).encode()).digest()
    return int.from_bytes(digest[:8]) & _INT63
