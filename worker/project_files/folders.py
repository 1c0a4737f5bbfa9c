"""The project files in a node's state folder.

    archives/DIGEST/content   an unpacked archive, which all read-only mounts share
    tasks/TASK/N              for the task's mount N: a link to the archive's folder, or a folder with the task's copy
    partial/                  what is being unpacked or deleted

Only renames make a folder appear or disappear in `archives` and `tasks`, so each is complete, also after a crash.
"""

import os
import secrets
import shutil
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from core.docker.project_files import ROOT
from core.files import make_private_folder, move_file, sync_folder
from core.linux.file_calls import sync_filesystem

Unpack = Callable[[Path], None]
"""Creates `ROOT` in the given folder."""


class Folders:
    """All methods block, and only one may run at a time. They raise OSError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._archives, self._tasks, self._partial = folder / "archives", folder / "tasks", folder / "partial"

    def source(self, task_id: str, number: int) -> Path:
        """Return the source for a mount that has been provided."""
        return (self._tasks / task_id / str(number)).resolve() / ROOT

    def provide(self, task_id: str, number: int, digest: str, is_shared: bool, unpack: Unpack | None) -> bool:
        """Provide the files for a mount, unless they exist. Return False if this needs `unpack`, which is None."""
        own, shared = self._tasks / task_id / str(number), self._archives / digest.partition(":")[2]
        place = shared if is_shared else own
        if not place.exists():
            if unpack is None:
                return False
            with self._scratch() as partial:
                partial.mkdir(mode=0o700)
                unpack(partial)
                sync_filesystem(partial)
                self._make(place.parent)
                move_file(partial, place)
        if not own.exists():
            self._make(own.parent)
            own.symlink_to(os.path.relpath(shared, own.parent))
            sync_folder(own.parent)
        return True

    def give_to_user(self, task_id: str, number: int, user_id: int, root: tuple[int, int]) -> None:
        """Let the container's user write to the task's copy of a file."""
        path = self.source(task_id, number)
        if path.stat().st_uid == root[0] and user_id:
            os.chown(path, root[0] + user_id, -1)

    def release(self, task_id: str) -> None:
        """Delete the task's copies, and the archives that no task uses."""
        if (self._tasks / task_id).exists():
            self._delete(self._tasks / task_id)
            self._delete_unused_archives()

    def sweep(self, keep: Collection[str]) -> None:
        """Delete all but the files of the tasks `keep`."""
        if self._partial.exists():
            shutil.rmtree(self._partial)
        for task in list(self._tasks.glob("*")):
            if task.name not in keep:
                self._delete(task)
        self._delete_unused_archives()

    def _delete_unused_archives(self) -> None:
        used = {link.readlink().name for link in self._tasks.glob("*/*") if link.is_symlink()}
        for archive in list(self._archives.glob("*")):
            if archive.name not in used:
                self._delete(archive)

    def _make(self, folder: Path) -> None:
        make_private_folder(self._folder)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        sync_folder(folder.parent)

    def _delete(self, folder: Path) -> None:
        with self._scratch() as partial:
            move_file(folder, partial)

    @contextmanager
    def _scratch(self) -> Iterator[Path]:
        """Yield an unused path. Afterwards, delete the folder that is there."""
        self._make(self._partial)
        path = self._partial / secrets.token_hex(8)
        try:
            yield path
        finally:
            if path.exists():
                shutil.rmtree(path)
