"""Reads and prepares a container's root file system, without following links out of it. All functions block."""

import errno
import os
import stat
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Any

from core.linux.inside_root import opened_inside, read_inside
from core.settings.teams import is_system_path
from worker.executor.native.confinement.facts import User
from worker.executor.native.confinement.mounts import NETWORK_FILES
from worker.executor.native.confinement.users import find_user
from worker.task_errors import TaskError

_MOST_BYTES = 16 * 2**20
_MOST_LINKS = 40
_SYSTEM_FOLDERS = ("dev", "proc", "sys", "etc")


def user_in(root: Path, wanted: str, added_groups: Sequence[str] = ()) -> User:
    """Return the ids for `USER[:GROUP]` in a container. Raises TaskError."""
    return find_user(wanted, added_groups, _text(root, "/etc/passwd"), _text(root, "/etc/group"))


def _text(root: Path, path: str) -> str:
    try:
        return read_inside(root, path, _MOST_BYTES).decode(errors="replace")
    except FileNotFoundError, NotADirectoryError:
        return ""
    except OSError as error:
        raise TaskError(f"cannot read {path} of the container: {error.strerror}") from error


def prepare_root(root: Path) -> None:
    """Replace links at the targets of the system's mounts, and add the files that programs expect from Docker.

    Call this before the container starts. Raises OSError.
    """
    with opened_inside(root, "/") as top:
        for name in _SYSTEM_FOLDERS:
            if _kind(top, name) != stat.S_IFDIR and not (name == "etc" and _is_folder(root, name)):
                _remove(top, name)
                os.mkdir(name, dir_fd=top)
                os.chmod(name, 0o755, dir_fd=top)  # noqa: S103
        if not _kind(top, ".dockerenv"):
            os.mknod(".dockerenv", stat.S_IFREG | 0o755, dir_fd=top)
    with opened_inside(root, "/etc") as etc:
        for name in (PurePath(path).name for path in NETWORK_FILES):
            if _kind(etc, name) != stat.S_IFREG:
                _remove(etc, name)
                os.mknod(name, stat.S_IFREG | 0o644, dir_fd=etc)
        if not _kind(etc, "mtab"):
            os.symlink("/proc/mounts", "mtab", dir_fd=etc)


def prepare_targets(root: Path, mounts: Sequence[dict[str, Any]], working_folder: str) -> None:
    """Create folders and complete the options of `mounts`, so that crun gives the same result as Docker with runc.

    crun creates nothing behind dangling links, and makes missing parents sticky. runc gives a tmpfs the mode of the
    folder that it hides. Call this before the container starts, while nothing else changes its root. Raises OSError.
    """
    make_folders(_resolved(root, working_folder)[0])
    earlier: dict[Path, dict[str, Any]] = {}
    for mount in mounts:
        target, has_links = _resolved(root, mount["destination"])
        outer = next((path for path in reversed(earlier) if target.is_relative_to(path)), root)
        lacks_mode = mount["type"] == "tmpfs" and not any(item.startswith("mode=") for item in mount["options"])
        if lacks_mode and (outer == root or earlier[outer]["type"] == "bind"):
            top = root if outer == root else Path(earlier[outer]["source"])
            with suppress(OSError), opened_inside(top, f"/{target.relative_to(outer)}", os.O_PATH) as hidden:
                mount["options"].append(f"mode={stat.S_IMODE(os.fstat(hidden).st_mode):o}")
        if has_links and not target.exists():
            is_folder = mount["type"] != "bind" or Path(mount["source"]).is_dir()
            make_folders(target if is_folder else target.parent)
            if not is_folder:
                target.touch()
        elif outer == root != target:
            make_folders(target.parent)
        earlier[target] = mount


def check_teams_targets(root: Path, volumes: Collection[str], mounts: Sequence[dict[str, Any]]) -> None:
    """Raise TaskError if the image's volumes, or links in it or in a mount, lead a mount over the system's folders."""
    earlier: list[tuple[Path, Path]] = []
    for mount in mounts:
        path = mount["destination"]
        # The image's links count under a mount too, because they may be copied into it.
        for target, has_links in (_resolved(root, path), _resolved(root, path, earlier)):
            if (has_links or path in volumes) and (target == root or is_system_path(str(target.relative_to(root)))):
                raise TaskError(f"the mount at {path} would replace a part of /proc, /sys or /dev: choose another path")
        earlier.append((target, Path(mount["source"] if mount["type"] == "bind" else os.devnull)))


def _resolved(root: Path, path: str, mounted: Sequence[tuple[Path, Path]] = ()) -> tuple[Path, bool]:
    """Return the host's path for a container's `path`, which need not exist, and whether it has links.

    `mounted` has the target and the source of each mount that hides a part of `root`. With it, a path ends where it
    would leave a system folder, because the kernel's links there may lead back.
    """
    parts, done, links = list(PurePath(path).parts), root, 0
    while parts:
        name = parts.pop(0)
        sources = (source / done.relative_to(at) for at, source in reversed(mounted) if done.is_relative_to(at))
        entry = next(sources, done) / name
        if name.startswith("/"):
            done = root
        elif name == "..":
            if mounted and is_system_path(str(done.relative_to(root))):
                break
            done = root if done == root else done.parent
        elif not entry.is_symlink():
            done /= name
        elif (links := links + 1) > _MOST_LINKS:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
        else:
            parts[:0] = entry.readlink().parts
    return done, links > 0


def make_folders(path: Path) -> None:
    """Create a folder and its missing parents with the mode 755, whatever the daemon's umask is."""
    for folder in (*reversed(path.parents), path):
        if not folder.exists():
            folder.mkdir(exist_ok=True)
            folder.chmod(0o755)


def _kind(folder: int, name: str) -> int:
    """Return the type of a folder's entry; 0 if there is none."""
    try:
        return stat.S_IFMT(os.stat(name, dir_fd=folder, follow_symlinks=False).st_mode)
    except FileNotFoundError:
        return 0


def _is_folder(root: Path, path: str) -> bool:
    with suppress(OSError), opened_inside(root, path, os.O_PATH | os.O_DIRECTORY):
        return True
    return False


def _remove(folder: int, name: str) -> None:
    with suppress(FileNotFoundError):
        os.unlink(name, dir_fd=folder)
