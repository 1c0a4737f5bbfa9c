"""Lets a task's user write to a project's empty folder or single file. All functions block, and raise OSError."""

import os
import stat
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from core.docker.project_files import PLACEHOLDERS
from core.logs import logger
from core.model import MountType, Task
from core.settings.paths import PREFIX, parse_options
from worker.project_files.subpaths import opened

log = logger("worker.project_files")


def may_need_access(data: Path, subpath: str, root: tuple[int, int]) -> bool:
    """Return whether `give_access` would change this part of the volume's folder `data` for some user."""
    with opened(data, subpath, root) as descriptor:
        return _is_unused(_path_of(descriptor))


def give_access(data: Path, subpath: str, root: tuple[int, int], user_id: int) -> None:
    """Give an unused folder of root to the user. Another owner may be a second service, so then all may write."""
    owner = root[0] + user_id
    with opened(data, subpath, root) as descriptor:
        folder = _path_of(descriptor)
        status = folder.stat()
        if owner in (root[0], status.st_uid) or not _is_unused(folder):
            return
        if status.st_uid == root[0]:
            os.chown(folder, owner, -1)
        else:
            folder.chmod(stat.S_IMODE(status.st_mode) | stat.S_IRWXG | stat.S_IRWXO)


def give_file(data: Path, subpath: str, root: tuple[int, int], user_id: int) -> None:
    """Give a volume's single file to the user, unless it has an owner other than root."""
    with opened(data, subpath, root) as descriptor:
        if user_id and os.fstat(descriptor).st_uid == root[0]:
            os.chown(_path_of(descriptor), root[0] + user_id, -1)


def new_folders_of(task: Task) -> list[Path]:
    """Return the project's unused folders of root that the task mounts from its node, for writing. Raises nothing."""
    folders = []
    for mount in task.spec.container.mounts:
        options = parse_options(task.spec.service_labels.get(PREFIX + mount.source, ""))
        if mount.type is not MountType.BIND or mount.read_only or not options.in_project:
            continue
        folder = Path(mount.source)
        with suppress(OSError):
            if folder.resolve() == folder and folder.stat().st_uid == 0 and _is_unused(folder):
                folders.append(folder)
    return folders


def give_to_user(folders: Iterable[Path], owner: int) -> None:
    for folder in folders:
        try:
            os.lchown(folder, owner, -1)
        except OSError as error:  # as on a network's filesystem, where the program may be able to write anyway
            log.warning("cannot give a folder to the task's user", folder=str(folder), error=str(error))


def _is_unused(path: Path) -> bool:
    """Return whether it is an empty folder that others may only read. Someone has chosen any other mode."""
    mode = path.stat().st_mode
    if not stat.S_ISDIR(mode) or mode & stat.S_IRWXO != stat.S_IROTH | stat.S_IXOTH:
        return False
    with os.scandir(path) as entries:
        return all(entry.name in PLACEHOLDERS for entry in entries)


def _path_of(descriptor: int) -> Path:
    """Return a path that no container can redirect with a link."""
    return Path(f"/proc/self/fd/{descriptor}")
