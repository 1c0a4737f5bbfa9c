"""Keeps a task from starting while a container of Docker Swarm on this node writes to the same data."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from core.docker.engine_swarm import owns_container
from core.model import MountType, Task
from core.settings.paths import is_data
from core.settings.socket_mounts import normal_path
from worker.engine.calls import Engine, EngineError
from worker.task_errors import BlockedError


class SwarmTask(NamedTuple):
    id: str
    service: str


def swarm_task_of(entry: Mapping[str, Any]) -> SwarmTask | None:
    """Return the task of a container in the engine's list, or None unless Docker Swarm has created the container."""
    labels = entry["Labels"] or {}
    if not owns_container(labels=labels, names=entry["Names"] or ()):
        return None
    return SwarmTask(labels["com.docker.swarm.task.id"], labels.get("com.docker.swarm.service.name", ""))


class SwarmWriters:
    """The guard of one task. Its methods may raise EngineGone and EngineError."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._blocker = ""
        """The id of the container that the last check has found."""

    async def check(self, task: Task) -> None:
        """Raise BlockedError if a container of Swarm writes to the task's data. Expand the task's templates first."""
        sources = _written_by(task)
        for entry in await self._engine.live_containers_with(sources) if sources else ():
            if (other := swarm_task_of(entry)) and (source := _common(entry, sources)):
                self._blocker, service = entry["Id"], other.service
                raise BlockedError(
                    f"Docker Swarm's service {service} writes to {source} on this node, so the task waits until Swarm "
                    "has stopped it (see `pyswarm migrate status`)"
                )

    async def wait(self) -> None:
        """Wait until the container that the last check has found has stopped."""
        if self._blocker:
            with suppress(EngineError):  # the container was removed
                await self._engine.wait(self._blocker)
            self._blocker = ""


def _written_by(task: Task) -> list[str]:
    """Return the names of the volumes and the paths of the node to which the task may write."""
    mounts = [mount for mount in task.spec.container.mounts if mount.source and not mount.read_only]
    paths = [mount.source for mount in mounts if mount.type is MountType.BIND and is_data(mount.source)]
    volumes = [mount.source for mount in mounts if mount.type is MountType.VOLUME]
    return sorted({*volumes, *paths, *map(normal_path, paths)})


def _common(entry: Mapping[str, Any], sources: Collection[str]) -> str:
    """Return one of `sources` that the listed container mounts writable, or an empty string."""
    written = (mount.get("Name") or mount["Source"] for mount in entry["Mounts"] or () if mount["RW"])
    return next((source for source in written if source in sources), "")
