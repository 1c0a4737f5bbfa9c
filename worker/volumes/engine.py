"""What the node needs from a container engine to keep volumes."""

from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

from core.model import VolumeImage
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


class EngineVolume(NamedTuple):
    name: str
    options: str = ""
    """The result of `core.volumes.options_digest`."""
    is_local: bool = True
    """Whether the volume has a folder in the `VolumesFolder`. Volumes of plugins have none."""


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

    async def remove_container(self, container_id: str) -> None:
        """Remove the container if it exists. Fails if it runs."""
        ...

    async def pull(self, image: VolumeImage) -> None:
        """Pull the image unless the node has it."""
        ...

    async def close(self) -> None: ...
