"""What the jobs of volumes need from the node."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

from core.model import BackupSnapshot, CopyKind, VolumeImage, VolumeJob, VolumeJobStatus


class VolumeError(Exception):
    """Work on a volume has failed. Users see the message, so it says what to do and contains no secret."""


class Storage(Protocol):
    """The node's volumes and their copies. Each method may raise VolumeError."""

    async def folder(self, job: VolumeJob) -> Path:
        """Return the folder with the volume's files. Raises VolumeError unless it has the job's id and generation."""
        ...

    async def work_folder(self, name: str, copy_id: str, kind: CopyKind) -> Path:
        """Create the copy unless it exists, and return its folder.

        The volume's files belong in the subfolder `data`. The caller may keep other files beside it. The folder is on
        the filesystem of the engine's volumes. The copy counts as incomplete from now on, until `complete`.
        """
        ...

    async def complete(self, name: str, copy_id: str, at: int) -> None:
        """Write the copy to disk, and record that it is complete, with data of the time `at` (ns)."""
        ...

    async def complete_folder(self, name: str, copy_id: str) -> Path | None:
        """Return the folder of a complete copy, or None if there is none."""
        ...

    async def copy_time(self, name: str, copy_id: str) -> int:
        """Return the time (ns) of a complete copy's data."""
        ...

    async def replace_copies(self, names: Sequence[str], copy_id: str, by: str) -> None:
        """Give each volume's copy `by` the id `copy_id`, and delete the copies that had this id. This is atomic.

        Do nothing unless all copies `by` are complete, with data of the same time.
        """
        ...

    async def delete_copy(self, name: str, copy_id: str) -> None: ...

    async def containers(self, name: str) -> Sequence[str]:
        """Return the ids of the running and paused containers that mount the volume, also those of no task."""
        ...

    async def pull(self, images: Sequence[VolumeImage]) -> None:
        """Pull the images that the node does not have."""
        ...

    def hold(self, name: str) -> AbstractContextManager[None]:
        """Keep tasks that use the volume from starting until the block ends."""
        ...


class Managers(Protocol):
    """Does the steps of a job with a derived password that need the target's own. Each method may raise VolumeError."""

    async def add_key(self, job: VolumeJob) -> None:
        """Let the job's password open its repository. For a backup, create the repository if it is missing."""
        ...

    async def snapshots_of_partner(self, job: VolumeJob, name: str) -> list[BackupSnapshot]: ...


Report = Callable[[VolumeJobStatus], None]
"""Sends a job's progress to the leader. The field `id` may be empty. A `pause` stays in all later statuses."""
RunJob = Callable[[VolumeJob, Report], Awaitable[VolumeJobStatus]]
"""Runs a job, and returns its result. The caller sets `id` and `is_done`, and reports a VolumeError as `error`."""
