"""Starts a container, records its end, and removes what it has left on the host.

The daemon may be killed between any two steps. So the state `running` is written before the task's program is released,
and the folder `rootfs` exists from before the first change of the host until after the last one is undone.
"""

import asyncio
import socket
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Any

from core.linux import mounts
from core.linux.priority import remove_cpu_priority
from core.logs import logger
from core.model import RunOptions
from core.settings.sidecars import NETWORK
from worker.executor.native import logs, monitor, process, sidecars
from worker.executor.native.compiled_filters import CompiledFilters
from worker.executor.native.confinement.build import build_config
from worker.executor.native.confinement.facts import Bind, Place
from worker.executor.native.confinement.mounts import shm_options
from worker.executor.native.container import NativeContainer
from worker.executor.native.folder import TaskFolder
from worker.executor.native.mounts import mount_overlay
from worker.executor.native.network.tasks import Connection, TaskNetworks
from worker.executor.native.records import State, Status, current_boot, write_json, write_state
from worker.executor.native.volumes.tasks import TaskVolumes
from worker.executor.sharing import SHAREABLE, shares, with_mounts
from worker.network import Attachment
from worker.task_errors import TaskError, TemporaryError

_KILLED = 137
_UNKNOWN_EXIT = 255
"""Docker's exit code for a container that has ended with its host."""
_MONITOR_KILLED = "its monitor process (conmon) was killed"
_MONITOR_SECONDS = 10.0
_POLL_SECONDS = 0.02
_SHORT_ID = 12

log = logger("worker.native")


class Lifecycle:
    """The caller never overlaps two calls about the same container."""

    def __init__(self, networks: TaskNetworks, volumes: TaskVolumes) -> None:
        self._networks = networks
        self._volumes = volumes
        self._filters = CompiledFilters()

    async def set_up(
        self, container: NativeContainer, attachments: Sequence[Attachment], main: NativeContainer | None
    ) -> None:
        """Create the container's first process, which waits for `release`, and record that the container runs.

        `main` is a sidecar's main container. Raises TaskError, TemporaryError and OSError. The caller must then call
        `tear_down`.
        """
        folder, hostname = container.folder, _hostname(container)
        if folder.rootfs.exists():  # an earlier attempt was interrupted
            await self.tear_down(container)
        monitor.clear(folder)
        folder.rootfs.mkdir()
        with ExitStack() as opened:
            joined = sidecars.joined(container, main, opened) if container.task.main else sidecars.Joined()
            if main is not None and shares(container.task, NETWORK):
                hostname, connection = _hostname(main), sidecars.joined_network(main)
            else:
                connection = await self._networks.connect(container.task, attachments, folder.path, hostname)
            opened.enter_context(closing(connection))
            config = await self._write_bundle(container, connection, hostname, joined)
            options = logs.monitor_options(container.task, folder)
            created = await monitor.create(container, options, [held.fileno() for held in connection.sockets])
        self._filters.keep(config, container.runtime.root / container.id)
        for pid, _ in created:
            remove_cpu_priority(pid)  # the runtime has set the task's OOM score; the monitor needs the daemon's
        container.cgroup.parent.limit_pids()
        state = State(
            Status.RUNNING, created.process, created.monitor, connection.address, connection.ports, time.time_ns()
        )
        write_state(folder.state, state)
        container.state = state

    async def release(self, container: NativeContainer) -> str:
        """Let the task's program run. Return the runtime's error, if any. The runtime refuses a second release."""
        assert container.state.monitor is not None
        start = asyncio.create_task(process.run(container.runtime.command("start", container.id)))
        ended = asyncio.create_task(container.state.monitor.wait())
        try:
            await asyncio.wait((start, ended), return_when=asyncio.FIRST_COMPLETED)
            if not start.done():  # crun would wait forever for a first process that was killed meanwhile
                ended.result()
                return ""
            code, errors = start.result()
        except OSError as error:
            return str(error)
        finally:
            start.cancel()
            ended.cancel()
            await asyncio.wait((start, ended))
        return (monitor.runtime_error(errors) or f"exit code {code}") if code else ""

    def record_end(self, container: NativeContainer, error: str = "") -> None:
        """Record the end of a container whose monitor has ended, or which has failed to start with `error`."""
        if error:
            code, at = monitor.exit_code_of(error), time.time_ns()
        elif found := monitor.read_exit(container.folder):
            code, at = found
        elif container.record.boot != current_boot():
            code, at = _UNKNOWN_EXIT, time.time_ns()
        else:
            code, at, error = _KILLED, time.time_ns(), _MONITOR_KILLED
        is_oom = container.cgroup.had_oom_kill()
        container.state = replace(
            container.state,
            status=Status.EXITED,
            process=None,
            monitor=None,
            finished_at=at,
            exit_code=code,
            is_oom=is_oom,
            error=error,
        )
        try:
            write_state(container.folder.state, container.state)
        except OSError as failure:  # a full disk must not hide the end
            log.warning("cannot record the end of a container", task=container.task.id, error=str(failure))

    async def tear_down(self, container: NativeContainer) -> None:
        """Kill the container's processes, and remove its cgroup, links and mounts. Raises TemporaryError."""
        if not container.folder.rootfs.exists():
            return
        try:
            await asyncio.to_thread(_end_processes, container)
            await self._networks.disconnect(container.folder.path)
            await self._volumes.unmount(container.folder.path)
            await asyncio.to_thread(_unmount_root, container.folder)
        except (OSError, TaskError) as error:
            raise TemporaryError(f"cannot clean up after the container: {error}") from error

    async def delete(self, folder: TaskFolder) -> None:
        """Delete a task's folder and its unnamed volumes, after `tear_down`. Raises TemporaryError."""
        try:
            folder.record.unlink(missing_ok=True)  # without it, a new daemon continues the deletion
            mounts.unmount(folder.image_root)
            await _delete(folder.path)
        except (OSError, TaskError) as error:
            raise TemporaryError(f"cannot remove the container: {error}") from error

    async def _write_bundle(
        self, container: NativeContainer, connection: Connection, hostname: str, joined: sidecars.Joined
    ) -> Mapping[str, Any]:
        """Mount the root and the volumes, and write and return the OCI configuration."""
        record, folder = container.record, container.folder
        await asyncio.to_thread(_mount_root, container)
        volumes = await self._volumes.mount(record.task, record.image_config, folder.path, folder.rootfs)
        files = [(Path(mount.source), mount.target, True) for mount in record.files]
        binds = [Bind(*bind) for bind in (*connection.binds, *files)]
        volumes, shm = volumes | dict(joined.volumes), joined.shm or _mount_shm(container)
        place = Place(
            folder.rootfs, record.cgroup, connection.namespace, hostname, binds, volumes, shm, joined.namespaces
        )
        task = with_mounts(record.task, record.inherited)
        config = self._filters.added_to(await asyncio.to_thread(build_config, task, record.image_config, place))
        write_json(folder.config, config)
        return config


def _mount_root(container: NativeContainer) -> None:
    folder = container.folder
    try:
        mount_overlay(container.record.layers, folder.rootfs)
    except OSError as error:
        raise TaskError(f"cannot mount the image with overlayfs in {folder.path}: {error.strerror}") from error


def _mount_shm(container: NativeContainer) -> str:
    """Mount a shareable /dev/shm on the host, because nothing can be bound from another container. Return its path."""
    options, path = container.task.spec.container.run_options or RunOptions(), container.folder.shm
    if options.ipc != SHAREABLE:
        return ""
    path.mkdir(exist_ok=True)
    mounts.mount("shm", path, "tmpfs", mounts.NO_SUID_DEV_EXEC, shm_options(options))
    return str(path)


def _unmount_root(folder: TaskFolder) -> None:
    mounts.unmount(folder.shm)
    mounts.unmount(folder.rootfs)
    folder.rootfs.rmdir()


def _hostname(container: NativeContainer) -> str:
    spec = container.task.spec
    shares_name = "host" in spec.node_networks or (spec.container.run_options or RunOptions()).uts == "host"
    return spec.container.hostname or (socket.gethostname() if shares_name else container.id[:_SHORT_ID])


def _end_processes(container: NativeContainer) -> None:
    """Remove the cgroup. The monitor of an interrupted start can still be about to create it."""
    end = time.monotonic() + _MONITOR_SECONDS
    while monitor.is_alive(container.folder):
        if time.monotonic() > end:
            raise TimeoutError("its monitor process (conmon) does not end")
        container.cgroup.remove()
        time.sleep(_POLL_SECONDS)
    container.cgroup.remove()
    container.runtime.forget(container.id)


async def _delete(path: Path) -> None:
    """Delete a tree. A task can create one that is too deep for `shutil.rmtree`."""
    code, errors = await process.run(("rm", "-rf", "--one-file-system", "--", str(path)))
    if code:
        raise OSError(errors.partition("\n")[0])
