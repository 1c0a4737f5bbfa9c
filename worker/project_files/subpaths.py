"""Mounts a part of a volume for engines that can only mount whole volumes.

Containers write to the volume, and could replace a folder by a link to any path of the host. So the part is opened
without following links, and mounted at a place that only the daemon changes. The engine gets this place as the source
of a bind mount.
"""

import os
import stat
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath

from core.files import make_private_folder
from core.linux.mounts import BIND, mount, unmount
from worker.task_errors import TaskError


class Subpaths:
    """All methods block, and raise OSError. Nothing in `folder` may be deleted recursively: it is a volume's data."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def source(self, task_id: str, number: int) -> Path:
        return self._folder / f"{task_id}-{number}"

    def reserve(self, task_id: str, number: int) -> None:
        """Create the source, because the engine checks it when it creates the container."""
        make_private_folder(self._folder)
        with suppress(FileExistsError):
            self.source(task_id, number).mkdir()

    def provide(self, task_id: str, number: int, data: Path, subpath: str, root: tuple[int, int]) -> None:
        """Create `subpath` in the volume's folder `data` unless it exists, and mount it if the source is reserved."""
        place = self.source(task_id, number)
        with opened(data, subpath, root) as descriptor:
            if place.exists():
                unmount(place)
                if place.is_dir() and not stat.S_ISDIR(os.fstat(descriptor).st_mode):
                    place.rmdir()
                    place.touch()
                mount(f"/proc/self/fd/{descriptor}", place, flags=BIND)

    def release(self, task_id: str) -> None:
        for place in list(self._folder.glob(f"{task_id}-*")):
            unmount(place)
            if place.is_dir():
                place.rmdir()
            else:
                place.unlink()

    def sweep(self, keep: Collection[str]) -> None:
        """Release the mounts of all tasks except `keep`."""
        for task_id in {place.name.partition("-")[0] for place in self._folder.glob("*")}.difference(keep):
            self.release(task_id)


@contextmanager
def opened(data: Path, subpath: str, root: tuple[int, int]) -> Iterator[int]:
    """Yield a descriptor of the file or folder. Missing folders are created for `root`, as the engine does it."""
    descriptor = os.open(data, os.O_PATH | os.O_CLOEXEC)
    try:
        for name in PurePosixPath(subpath).parts:
            if name in ("/", ".."):
                raise TaskError(f"{subpath} is outside the volume")
            with suppress(FileExistsError):
                os.mkdir(name, dir_fd=descriptor)
                folder = os.open(name, os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=descriptor)
                try:
                    os.fchown(folder, *root)
                    os.fchmod(folder, 0o755)
                finally:
                    os.close(folder)
            descriptor, parent = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=descriptor), descriptor
            os.close(parent)
            if stat.S_ISLNK(os.fstat(descriptor).st_mode):
                raise TaskError(f"{name} is a symbolic link in the volume; mount the link's target instead")
        yield descriptor
    finally:
        os.close(descriptor)
