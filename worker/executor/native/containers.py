"""The containers of a node without an engine. Implements `worker.executor.containers.Containers`."""

import asyncio
import hashlib
import os
import shutil
import signal
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Any

from core.clock import SECOND
from core.faults import keep_running
from core.files import make_private_folder
from core.linux.cgroups import Cgroup
from core.logs import logger
from core.model import LogBlock, LogOptions, MountType, RunOptions, Task
from core.settings.defaults import grace_period
from worker.executor.containers import (
    OUT_OF_MEMORY,
    Container,
    ContainerGone,
    NewContainer,
    Running,
    StartError,
    UnnamedFolders,
    unhealthy_error,
)
from worker.executor.native import checks, logs, sidecars
from worker.executor.native.confinement.config import check_native
from worker.executor.native.container import Listener, NativeContainer
from worker.executor.native.folder import TaskFolder
from worker.executor.native.image_folders import pack_image_folder
from worker.executor.native.images.store import NativeImages
from worker.executor.native.lifecycle import Lifecycle
from worker.executor.native.mounts import require_source
from worker.executor.native.network.tasks import TaskNetworks
from worker.executor.native.records import DAMAGED, Record, Status, current_boot, read_record, read_state, write_record
from worker.executor.native.runtime import Runtime, find_runtime, runtime_for
from worker.executor.native.volumes.tasks import TaskVolumes, unnamed_folders
from worker.executor.signals import parse_signal
from worker.network import Attachment
from worker.task_errors import TaskError, TemporaryError

_RECENT_EVENTS = 256
_RETRY_SECONDS = 1.0
_KILL_SECONDS = 30.0
"""The time that a killed container has to end, before the caller is told to retry."""

log = logger("worker.native")


class NativeContainers:
    """`folder` gets `containers/`, with a folder for each task, and `runtime/`."""

    def __init__(
        self,
        folder: Path,
        cgroup_parent: str,
        images: NativeImages,
        networks: TaskNetworks,
        volumes: TaskVolumes,
        run_check: checks.RunCheck,
    ) -> None:
        self.on_change: Callable[[], None] = lambda: None
        self.listeners: set[Listener] = set()
        self.recent = deque[tuple[int, NativeContainer, str]](maxlen=_RECENT_EVENTS)
        """The last calls of the listeners, each with its time in nanoseconds."""
        self._folder = folder / "containers"
        # A crash of the host can damage the runtime's compiled seccomp filters, so each boot gets a new folder.
        self._runtime_root = folder / "runtime" / current_boot()
        self._cgroup_parent = cgroup_parent.rstrip("/")
        self._images = images
        self._networks = networks
        self._volumes = volumes
        self._run_check = run_check
        self._lifecycle = Lifecycle(networks, volumes)
        self._by_task: dict[str, NativeContainer] = {}
        self._jobs: set[asyncio.Task[None]] = set()
        """The starts in progress, and a watcher for each running container."""
        self._best_runtime = cache(find_runtime)
        self._runtime = cache(lambda name: Runtime(name, self._runtime_root))
        self._adopted = asyncio.Event()

    # For the other parts of this backend

    async def ready(self) -> None:
        """Wait until `follow` has found the existing containers."""
        await self._adopted.wait()

    def all(self) -> Sequence[NativeContainer]:
        return list(self._by_task.values())

    def get(self, reference: str) -> NativeContainer | None:
        """Return the container with this name, or the only one whose id begins with `reference`."""
        found = [container for container in self.all() if container.name == reference.removeprefix("/")]
        found = found or [container for container in self.all() if reference and container.id.startswith(reference)]
        return found[0] if len(found) == 1 else None

    async def stop_all(self) -> None:
        """Stop the running containers, each with its own signal and grace period."""
        running = [container for container in self.all() if container.started and container.is_running]
        await asyncio.gather(*map(self.stop, running), return_exceptions=True)

    async def leave(self) -> None:
        """Remove the parent of the containers' cgroups, unless it is in use."""
        await asyncio.to_thread(Cgroup(self._cgroup_parent).remove_if_empty)

    async def close(self) -> None:
        """Stop watching the containers. They keep running, and the next backend repeats an unfinished start."""
        while self._jobs:
            for job in self._jobs:
                job.cancel()
            await asyncio.wait(self._jobs)

    # The methods of `Containers`

    async def follow(self) -> None:
        while not self._adopted.is_set():
            try:
                await self._adopt_all()
            except (OSError, TemporaryError) as error:
                log.warning("cannot read this node's containers; retrying", error=str(error))
                await asyncio.sleep(_RETRY_SECONDS)
        self.on_change()
        await asyncio.Event().wait()

    async def find(self, task_id: str) -> NativeContainer | None:
        await self.ready()
        return self._by_task.get(task_id)

    def known(self) -> Collection[str]:
        if not self._adopted.is_set():
            raise TemporaryError("this node's containers have not been read yet")
        return list(self._by_task)

    async def root(self) -> tuple[int, int]:
        return 0, 0

    async def mounts_subpaths(self) -> bool:
        return True

    def other_writers(self) -> None:
        return None

    async def create(self, new: NewContainer) -> None:
        task, spec = new.task, new.task.spec.container
        if await self.find(task.id) is not None:
            return
        check_native(task)
        runtime = runtime_for(spec, self._best_runtime())
        container_id = os.urandom(32).hex()
        image = await self._images.acquire(task.id, new.image, (spec.run_options or RunOptions()).platform)
        cgroup = f"{self._cgroup_parent}/{container_id}"
        record = Record(
            container_id,
            task,
            cgroup,
            time.time_ns(),
            current_boot(),
            runtime,
            image.id,
            image.config,
            image.layers,
            tuple(new.files),
            sidecars.inherited_mounts(new, _own(new.main.container)) if new.main else (),
        )
        container = self._container(record)
        try:
            await self._store(container)
        except TaskError, TemporaryError:
            self._images.release(task.id)
            await self._lifecycle.delete(container.folder)
            raise
        self._by_task[task.id] = container
        container.emit("create")

    async def start(self, container: Container, task: Task, attachments: Sequence[Attachment]) -> Running:
        own = _own(container)
        async with own.changing:
            if self._by_task.get(task.id) is not own:
                raise ContainerGone
            if own.state.status is Status.CREATED:
                await self._job(self._start(own, attachments))
            elif own.is_running:  # an earlier daemon may have been killed just before this step
                await self._lifecycle.release(own)
        volumes = own.record.image_config.get("Volumes") or ()
        stop_signal = task.spec.container.stop_signal or own.record.image_config.get("StopSignal") or ""
        entrypoint = task.spec.container.command or own.record.image_config.get("Entrypoint") or ()
        state = own.state
        return Running(state.pid, state.address, state.ports, own.check is not None, volumes, stop_signal, entrypoint)

    async def stop(self, container: Container) -> None:
        own = _own(container)
        own.signal(parse_signal(own.stop_signal))
        own.was_signalled = True
        own.unpause()
        await asyncio.wait([own.ended], timeout=grace_period(own.task.spec.container) / SECOND)
        await _kill(own)

    async def remove(self, task_id: str) -> None:
        if (container := await self.find(task_id)) is None:
            return
        async with container.changing:
            if container.started:
                await _kill(container)
            await self._lifecycle.tear_down(container)
            await self._lifecycle.delete(container.folder)
            self._images.release(task_id)
            if self._by_task.pop(task_id, None) is not None:
                container.end(None)
                container.emit("destroy")

    async def user(self, container: Container) -> str:
        record = _own(container).record
        return record.task.spec.container.user or record.image_config.get("User") or ""

    async def mount_sources(self, container: Container) -> Sequence[str]:
        return [mount.source for mount in _own(container).task.spec.container.mounts]

    async def unnamed_folders(self, container: Container) -> UnnamedFolders:
        record = _own(container).record
        folders = unnamed_folders(record.task.spec.container, record.image_config, _own(container).folder.path)
        return UnnamedFolders(folders, record.image_id, record.created_at, _own(container).state.started_at)

    async def image_id(self, container: Container) -> str:
        return _own(container).record.image_id

    async def pack_image_folder(self, container: Container, path: str, write: Callable[[bytes], None]) -> None:
        own = _own(container)
        async with own.changing:
            if self._by_task.get(own.task.id) is not own:
                raise ContainerGone
            await asyncio.to_thread(pack_image_folder, own, path, write)

    async def why_ended(self, container: Container) -> str:
        state = _own(container).state
        return OUT_OF_MEMORY if state.is_oom else state.error

    async def why_unhealthy(self, container: Container) -> str:
        last = _own(container).health.log[-1]
        return unhealthy_error(last.exit_code, last.output)

    def logs(self, container: Container, task: Task, options: LogOptions) -> AsyncGenerator[LogBlock]:
        return logs.read(_own(container), options)

    async def log_folders(self) -> Mapping[str, Path]:
        return {container.task.id: container.folder.path for container in self.all()}

    def _container(self, record: Record) -> NativeContainer:
        folder = TaskFolder(self._folder / record.task.id)
        return NativeContainer(record, folder, self._runtime(record.runtime), self._emit)

    def _emit(self, container: NativeContainer, action: str) -> None:
        self.recent.append((time.time_ns(), container, action))
        for listener in list(self.listeners):
            listener(container, action)

    async def _store(self, container: NativeContainer) -> None:
        """Check a new container's options, and create its folder and its volumes."""
        record, folder = container.record, container.folder
        parse_signal(container.stop_signal)
        logs.monitor_options(record.task, folder)
        try:
            for mount in record.task.spec.container.mounts:
                if mount.type == MountType.BIND:
                    await asyncio.to_thread(require_source, mount)
            folder.path.mkdir(mode=0o700, exist_ok=True)
            await self._volumes.create(record.task)
            write_record(folder.record, record)
        except OSError as error:
            raise TaskError(f"cannot create the container: {error}") from error

    async def _start(self, container: NativeContainer, attachments: Sequence[Attachment]) -> None:
        main = self._by_task.get(container.task.main.id) if container.task.main else None
        try:
            await self._lifecycle.set_up(container, attachments, main)
            for call in container.before_release:
                call()
            error = await self._lifecycle.release(container)
        except (TaskError, OSError) as failure:
            error = str(failure)
        if error:
            self._lifecycle.record_end(container, error)
            await self._finish(container)
            raise StartError(error, container.state.exit_code)
        self._watch(container)
        container.emit("start")

    def _watch(self, container: NativeContainer) -> None:
        container.started = True
        if container.check is None and container.is_running:
            container.record_health(True)
        self._job(keep_running("the watch of a container", lambda: self._follow_to_end(container)))

    def _job(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        job = asyncio.create_task(work)
        self._jobs.add(job)
        job.add_done_callback(self._jobs.discard)
        return job

    async def _follow_to_end(self, container: NativeContainer) -> None:
        if (monitor := container.state.monitor) is not None:
            checking = None
            if check := container.check:
                run = partial(checks.keep_checking, container, check, self._run_check)
                checking = asyncio.create_task(keep_running("a health check", run))
            try:
                await monitor.wait()
            finally:
                if checking is not None:
                    checking.cancel()
                    checks.save(container)
            self._lifecycle.record_end(container)
            if container.state.is_oom:
                container.emit("oom")
            container.emit("die")
        await self._finish(container)

    async def _finish(self, container: NativeContainer) -> None:
        """Report the end only after the clean-up, because the next task may need the same ports and volumes."""
        while True:
            try:
                await self._lifecycle.tear_down(container)
            except TemporaryError as error:
                log.warning("temporary error; retrying", task=container.task.id, error=str(error))
                if container.cgroup.pids():
                    await asyncio.sleep(_RETRY_SECONDS)
                    continue
            break  # `remove` tries again
        container.end(container.state.exit_code)

    async def _adopt_all(self) -> None:
        folders = await asyncio.to_thread(self._prepare_folders)
        await self._networks.start(folder.path for folder in folders)
        for folder in folders:
            if not folder.record.exists():  # its creation or its removal was interrupted
                with suppress(TemporaryError):  # the next daemon tries again
                    await self._lifecycle.delete(folder)
            elif folder.path.name not in self._by_task:
                self._adopt(folder)
                await asyncio.sleep(0)
        self._adopted.set()

    def _prepare_folders(self) -> list[TaskFolder]:
        for folder in (self._folder.parent, self._folder, self._runtime_root):
            make_private_folder(folder)
        for earlier in set(self._runtime_root.parent.iterdir()) - {self._runtime_root}:
            shutil.rmtree(earlier)
        return [TaskFolder(path) for path in self._folder.iterdir() if path.is_dir()]

    def _adopt(self, folder: TaskFolder) -> None:
        task_id = folder.path.name
        try:
            container = self._container(read_record(folder.record))
        except DAMAGED:
            container_id = hashlib.sha256(os.fsencode(task_id)).hexdigest()
            container = self._container(Record(container_id, Task(id=task_id), f"{self._cgroup_parent}/{container_id}"))
        container.ended_with_host = container.record.boot != current_boot()
        try:
            container.state = read_state(folder.state)
        except DAMAGED:
            self._lifecycle.record_end(container)
        # Even a container that seems not to have started may have run, because its state is not synced.
        if container.ended_with_host and container.state.status is not Status.EXITED:
            self._lifecycle.record_end(container)
        checks.restore(container)
        self._images.hold(task_id, container.record.image_id)
        self._by_task[task_id] = container
        if container.state.status is not Status.CREATED:
            self._watch(container)


def _own(container: Container) -> NativeContainer:
    assert isinstance(container, NativeContainer)
    return container


async def _kill(container: NativeContainer) -> None:
    """Kill a started container unless it has ended, and wait for its end. Raises TemporaryError."""
    container.signal(signal.SIGKILL)
    container.unpause()
    done, _ = await asyncio.wait([container.ended], timeout=_KILL_SECONDS)
    if not done:
        raise TemporaryError("the container does not end after SIGKILL; it may wait for a disk or a file server")
