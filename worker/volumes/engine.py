"""What the node needs from its executor's backend to keep volumes."""

from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from pathlib import Path
from typing import NamedTuple, Protocol

from core.linux.filesystems import network_mounts
from worker.task_errors import TaskError, TemporaryError
from worker.volumes.interfaces import VolumeError

VOLUME_LABEL = "io.pyswarm.volume."
"""With a volume's name, the label of a container that has a part of the volume as a bind mount."""


class EngineUnavailable(VolumeError):
    """The engine does not answer. The same call may succeed later."""


class VolumesFolder(NamedTuple):
    path: Path
    """Contains the folder `NAME/_data` for each volume."""
    owner: tuple[int, int] = (0, 0)
    """The user id and group id of a new `_data` folder."""
    mounts: Path | None = None
    """Has the mounts of volumes with driver options, as `NAME/*`. None if they are at `_data`."""

    def mounted_shares(self) -> dict[str, Path]:
        """Return a mount point for each volume that is mounted from a file server. This never waits for a server."""
        parent = (self.mounts or self.path).resolve()
        return {point.parent.name: point for point in network_mounts() if point.parent.parent == parent}


class EngineVolume(NamedTuple):
    name: str
    options: str = ""
    """The result of `core.settings.volumes.options_digest`."""
    is_local: bool = True
    """Whether the volume has a folder in the `VolumesFolder`. Volumes of plugins have none."""
    bound_path: str = ""
    """The result of `core.settings.paths.bound_path`."""


class VolumeContainer(NamedTuple):
    """A container that mounts a volume."""

    id: str
    name: str
    task_id: str
    """Empty if the container belongs to no task."""
    is_running: bool
    """Also true for a paused container."""


class VolumeEngine(Protocol):
    """Each method may raise VolumeError."""

    async def folder(self) -> VolumesFolder: ...

    async def volumes(self) -> Sequence[EngineVolume]:
        """Return the named volumes."""
        ...

    async def volume(self, name: str) -> EngineVolume | None: ...

    def changes(self) -> AsyncIterator[None]:
        """Yield once at the start, and after each creation or removal of a named volume, until the engine stops."""
        ...

    async def create(self, name: str, labels: Mapping[str, str]) -> None: ...

    async def remove(self, name: str) -> None:
        """Remove the volume if it exists. Fails if any container refers to it, even a stopped one."""
        ...

    async def containers(self, name: str) -> Sequence[VolumeContainer]:
        """Return the containers that mount the volume, also stopped ones."""
        ...

    async def containers_of_folder(self, data: Path) -> Sequence[VolumeContainer]:
        """Like `containers`, for the unnamed volume with this data folder."""
        ...

    async def remove_container(self, container_id: str) -> None:
        """Remove the container if it exists. Fails if it runs."""
        ...


class RunningContainer(NamedTuple):
    id: str
    name: str
    is_task: bool
    volume_labels: Mapping[str, Mapping[str, str]]
    """For the name of each volume in the container's spec: the labels of this mount."""


class Pauses(Protocol):
    """Prepares containers for a copy of their volumes. Each call may raise TaskError and TemporaryError."""

    async def running(self, containers: Collection[str]) -> Sequence[RunningContainer]:
        """Return those of the containers with these ids that run or are paused."""
        ...

    async def wait_for_health_checks(self, containers: Collection[str]) -> None:
        """Wait until a pause can neither end the start period of a health check, nor hide a failing one."""
        ...

    def paused(self, containers: Collection[str], seconds: float) -> AbstractAsyncContextManager[None]:
        """Pause the running containers during the block. They resume even if the daemon is killed.

        After `seconds`, resume them, cancel the block and raise TimeoutError. Raises TaskError if a container cannot be
        paused, or has not stayed paused, for example because its task was stopped.
        """
        ...

    async def recover(self) -> None:
        """Resume the containers that an earlier daemon has left paused."""
        ...

    async def execute(self, container: str, command: Sequence[str]) -> tuple[int, str]:
        """Run the command in the container. Return its exit code and the end of its standard error."""
        ...


@contextmanager
def volume_errors(failure: str) -> Iterator[None]:
    """Convert TemporaryError to EngineUnavailable, and TaskError to a VolumeError that begins with `failure`."""
    try:
        yield
    except TemporaryError as error:
        raise EngineUnavailable(str(error)) from error
    except TaskError as error:
        raise VolumeError(f"{failure}: {error}") from error
