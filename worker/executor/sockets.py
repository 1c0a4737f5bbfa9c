"""Replaces a task's mounts of the engine's socket and of pyswarm's sockets by sockets that outlive the daemon."""

import asyncio
import dataclasses
import os
import stat
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from enum import Enum
from pathlib import Path, PurePosixPath
from typing import Protocol

from core.errors import Unavailable
from core.model import Mount, MountType, RestartCondition, Task
from core.settings.socket_mounts import ENGINE, LABEL, normal_path, wants_engine
from worker.task_errors import TaskError, UnhealthyError

_EVERY_USER = 0o666


class Kind(Enum):
    """The socket of the host that a task asks for."""

    ENGINE = "docker"
    API = "pyswarm"
    DISCOVERY = "discovery"


class SocketProvider(Protocol):
    """Keeps a socket open for each kind. Only root can enter `folder`, which contains their files."""

    folder: Path

    async def provide(self, kind: Kind) -> Path:
        """Return the socket's file. Raises OSError and Unavailable."""
        ...

    def is_open(self, path: Path) -> bool: ...


def has_binds(task: Task) -> bool:
    return any(mount.type is MountType.BIND for mount in task.spec.container.mounts)


class SocketMounts:
    """`paths` are the host's sockets. A task that mounts one of them gets the socket of `provider` instead."""

    def __init__(self, paths: Mapping[Kind, Path], provider: SocketProvider) -> None:
        self._paths = paths
        self._provider = provider
        self._warnings: dict[str, str] = {}
        """By task id."""

    @property
    def warnings(self) -> tuple[str, ...]:
        """One text for each running task whose socket does not lead to pyswarm's API."""
        return tuple(self._warnings.values())

    async def replace(self, task: Task) -> Task:
        """Return the task with the mounts that its container gets. Raises TaskError."""
        container = task.spec.container
        mounts = tuple([await self._replaced(mount, task) for mount in container.mounts])
        spec = dataclasses.replace(task.spec, container=dataclasses.replace(container, mounts=mounts))
        return dataclasses.replace(task, spec=spec)

    @contextmanager
    def checked(self, task: Task, sources: Iterable[str]) -> Iterator[None]:
        """Raise UnhealthyError if a running task has lost its socket, and a new task would replace it.

        If the task continues with a useless socket, show a warning until the block ends.

        `sources` are the host paths of the container's mounts. Only a container that an earlier version has created
        mounts the host's sockets themselves.
        """
        kinds = {normal_path(str(path)): kind for kind, path in self._paths.items()}
        is_restarted = task.spec.restart is None or task.spec.restart.condition is not RestartCondition.NONE
        for source in map(Path, sources):
            kind = kinds.get(normal_path(str(source)))
            if kind is Kind.API or (source.parent == self._provider.folder and not self._provider.is_open(source)):
                problem = "its mounted socket of pyswarm's API was closed while the daemon was down"
                if is_restarted:
                    raise UnhealthyError(f"the task was stopped because {problem}; a new task gets a new socket")
            elif kind is Kind.ENGINE and not wants_engine(task.spec.container.labels):
                problem = f"an earlier version has started it, so its {source} is the Docker Engine, not pyswarm's API"
            else:
                continue
            advice = f"replace the task with `pyswarm service update --force {task.service_name}`"
            self._warnings[task.id] = f"task {task.name}: {problem}; {advice}"
        try:
            yield
        finally:
            self._warnings.pop(task.id, None)

    async def _replaced(self, mount: Mount, task: Task) -> Mount:
        if mount.type is not MountType.BIND:
            return mount
        kind = await asyncio.to_thread(self._kind_of, mount.source)  # the source may be on a slow network file system
        if kind is None or (kind is Kind.ENGINE and wants_engine(task.spec.container.labels)):
            return mount
        if kind is Kind.ENGINE:
            _check_not_propagated(mount, task.spec.container.mounts)
        try:
            path = await self._provider.provide(kind)
            self._set_access(kind, path)
        except (OSError, Unavailable) as error:
            raise TaskError(f"mount {mount.target}: the socket of pyswarm's API cannot be provided: {error}") from error
        # Without the bind options, the engine does not create a folder in place of a missing file.
        return dataclasses.replace(mount, source=str(path), bind=None)

    def _kind_of(self, source: str) -> Kind | None:
        real = os.path.realpath(source)
        return next((kind for kind, path in self._paths.items() if os.path.realpath(path) == real), None)

    def _set_access(self, kind: Kind, path: Path) -> None:
        """Copy the owner, group and mode of the host's socket. Every user in a container may use discovery."""
        if kind is Kind.DISCOVERY:
            path.chmod(_EVERY_USER)
            return
        # A node with the native executor may have no socket of an engine.
        original = self._paths[kind if self._paths[kind].exists() else Kind.API].stat()
        os.chown(path, original.st_uid, original.st_gid)
        path.chmod(stat.S_IMODE(original.st_mode))


def _check_not_propagated(socket: Mount, mounts: Iterable[Mount]) -> None:
    """Raise TaskError if `socket` is inside a shared mount. On the host, it could then cover the engine's socket."""
    folders = PurePosixPath(normal_path(socket.target)).parents
    for mount in mounts:
        if mount.bind and "shared" in mount.bind.propagation and PurePosixPath(normal_path(mount.target)) in folders:
            raise TaskError(
                f"mount {socket.target}: it is inside the shared mount {mount.target}, so pyswarm's socket would also "
                f"appear on the host; choose another target, or set the container label {LABEL}={ENGINE}"
            )
