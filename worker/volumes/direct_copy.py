"""Applies the usual changes to a copy on the same node without rsync, whose start takes most of a short pause.

`update` writes the changed files. `finish` then compares all attributes of both trees, and rsync corrects any remaining
difference. No symbolic link is followed to read or write a file. The functions block, and raise OSError.
"""

import errno
import os
import stat
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from io import FileIO
from pathlib import Path

from worker.volumes.rsync_blocks import BLOCK, File, open_regular, write_block

_CHUNK = 16 * BLOCK
"""Two chunks fit into the processor's cache."""
_PART = 64 * _CHUNK
"""Threads compare the parts of a large file at the same time."""
_MOST_THREADS = 4


def update(source: Path, copy: Path, files: Sequence[File]) -> set[str]:
    """Give the copy's files the contents and modification times of the source's. Return the paths of the updated files.

    The others are left to rsync: files with hard links, in new folders, or in the place of another kind of file.
    """
    updated = set()
    with ThreadPoolExecutor(min(len(os.sched_getaffinity(0)), _MOST_THREADS)) as threads:
        for file in files:
            with ExitStack() as opened:
                try:
                    original = opened.enter_context(open_regular(source, file.path, os.O_RDONLY))
                    target = opened.enter_context(_open_target(copy, file.path, os.fstat(original.fileno())))
                except OSError:
                    continue
                if os.fstat(target.fileno()).st_nlink == 1:
                    _write_changes(original, target, file, threads)
                    updated.add(file.path)
    return updated


def _open_target(copy: Path, path: str, original: os.stat_result) -> FileIO:
    """Open the copy's file. Create a missing one with the owner and the mode of the original."""
    try:
        return open_regular(copy, path, os.O_RDWR)
    except FileNotFoundError:
        if original.st_nlink > 1:
            raise
    # A symbolic link in the path would have caused another error, and only this process changes the copy.
    (copy / path).touch(0o600, exist_ok=False)
    os.chown(copy / path, original.st_uid, original.st_gid)
    (copy / path).chmod(stat.S_IMODE(original.st_mode))
    return open_regular(copy, path, os.O_RDWR)


def _write_changes(original: FileIO, target: FileIO, file: File, threads: ThreadPoolExecutor) -> None:
    target.truncate(file.length)
    write_part = partial(_write_part, original, target, file.length)
    if file.length <= _PART:
        write_part(0)
    else:
        list(threads.map(write_part, range(0, file.length, _PART)))
    os.utime(target.fileno(), ns=(file.modified_at, file.modified_at))


def _write_part(original: FileIO, target: FileIO, length: int, begin: int) -> None:
    for start in range(begin, min(begin + _PART, length), _CHUNK):
        size = min(_CHUNK, length - start)
        new = os.pread(original.fileno(), size, start).ljust(size, b"\0")  # before the pause, a file may shrink
        old = os.pread(target.fileno(), size, start)
        if new == old:
            continue
        for offset in range(0, size, BLOCK):
            block = new[offset : offset + BLOCK]
            if not old.startswith(block, offset):
                write_block(target, start + offset, block)


def finish(source: Path, copy: Path) -> bool:
    """Delete the files that the source lacks, and set the folders' times. Return whether the trees are now equal.

    This compares all that rsync keeps, except for the files' contents.
    """
    copied_inodes: dict[int, int] = {}
    pending = [(str(source), str(copy))]
    while pending:
        original, target = pending.pop()
        try:
            wanted, found = os.lstat(original), os.lstat(target)
        except FileNotFoundError:
            return False
        if _attributes(original, wanted) != _attributes(target, found):
            return False
        if stat.S_ISDIR(wanted.st_mode):
            names = os.listdir(original)
            if not _keep_only(target, names):
                return False
            if os.lstat(target).st_mtime_ns != wanted.st_mtime_ns:
                os.utime(target, ns=(wanted.st_atime_ns, wanted.st_mtime_ns))
            pending += [(f"{original}/{name}", f"{target}/{name}") for name in names]
        elif wanted.st_nlink > 1 and copied_inodes.setdefault(wanted.st_ino, found.st_ino) != found.st_ino:
            return False
    return True


def _keep_only(folder: str, names: Sequence[str]) -> bool:
    """Delete the folder's other files. Return False if one of them is a folder."""
    with suppress(IsADirectoryError):
        for name in set(os.listdir(folder)).difference(names):
            os.unlink(f"{folder}/{name}")
        return True
    return False


def _attributes(path: str, status: os.stat_result) -> tuple[object, ...]:
    common = (status.st_mode, status.st_uid, status.st_gid, _extended_attributes(path))
    if stat.S_ISDIR(status.st_mode):
        return common
    link = os.readlink(path) if stat.S_ISLNK(status.st_mode) else ""
    return (common, status.st_size, status.st_mtime_ns, status.st_nlink, status.st_rdev, link)


def _extended_attributes(path: str) -> dict[str, bytes]:
    """Return the extended attributes, which include ACLs and capabilities."""
    try:
        names = os.listxattr(path, follow_symlinks=False)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return {}
    return {name: os.getxattr(path, name, follow_symlinks=False) for name in names}
