"""Brings a project's edits into a volume, and keeps what tasks have saved there.

The volume's record has the versions that it was given. A file is replaced or deleted only if it still has that version,
or the one that the deployment has seen. The rule is the same for a deployment, a revert and a rollback.
Containers can change the volume meanwhile, so no symbolic link in it is followed.
"""

import errno
import json
import os
import shutil
import stat
import tempfile
import time
from pathlib import Path, PurePosixPath
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

from core.docker.file_versions import (
    ABSENT,
    DATA,
    FOLDER,
    SPECIAL,
    TORN,
    Listing,
    Versions,
    has_same_content,
    version_of_file,
    version_of_link,
)
from core.docker.project_files import PLACEHOLDERS
from core.files import make_private_folder, replace_private_file
from core.linux.file_calls import sync_filesystem
from core.logs import logger
from worker.project_files.subpaths import opened
from worker.task_errors import TaskError
from worker.volumes.disk import GIVEN, REPLACED
from worker.volumes.image_trees import Destination

INTERRUPTED = "interrupted"
"""The archive of a volume whose update was cut off."""
_UNREACHABLE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG)

log = logger("worker.volumes")


class Given(NamedTuple):
    archive: str
    """The reference of the archive that the volume has got last."""
    versions: Versions


class VolumeFiles:
    """The files in the volume's folder `data`. All methods block, and raise OSError.

    A volume's single file is overwritten `in_place`. Running containers have mounted its inode, and would go on saving
    to a deleted file after a rename.
    """

    def __init__(self, data: Path, in_place: bool = False) -> None:
        self._data = data
        self._in_place = in_place
        self._record = data.with_name(GIVEN)

    def given(self) -> Given | None:
        """Return the record, if there is one. After an interrupted update, it has the files that have arrived."""
        try:
            record = json.loads(self._record.read_bytes())
            archive, versions, pending = record["archive"], record["versions"], record["pending"]
        except FileNotFoundError:
            return None
        except ValueError, KeyError, TypeError:
            log.warning("ignoring the damaged record of a volume's project files", path=str(self._record))
            return None
        versions |= {key: version for key, version in pending.items() if self.present(key) == version}
        return Given(archive, {key: version for key, version in versions.items() if version})

    def is_empty(self) -> bool:
        """Return whether the volume has at most placeholders and empty files."""
        with os.scandir(self._data) as entries:
            used = (entry.stat(follow_symlinks=False) for entry in entries if entry.name not in PLACEHOLDERS)
            return all(stat.S_ISREG(status.st_mode) and not status.st_size for status in used)

    def present(self, key: str) -> str:
        """Return the version that the volume has at this path."""
        path = _path_of(key)
        if path is None:
            return ABSENT
        try:
            with Destination(self._data).opened(os.path.dirname(path)) as folder:
                return _version_in(folder, path.name)
        except OSError as error:
            if error.errno not in _UNREACHABLE:
                raise
            return ABSENT

    def update(self, archive: str, listing: Listing, source: Path, root: tuple[int, int]) -> None:
        """Move the changed files from the unpacked archive `source` into the volume."""
        given = self.given()
        versions = dict(given.versions) if given else listing.presumed
        changes = _changes_of(listing, versions)
        self.record(INTERRUPTED, versions, changes)
        deleted = sorted((key for key in changes if changes[key] == ABSENT), reverse=True)
        written = sorted(key for key in changes if changes[key] != ABSENT)
        for key in (*deleted, *written):
            # Without a record, nothing shows that the version which the deployment has seen is not the tasks' own.
            known = versions.get(key, ABSENT) if given else ABSENT
            if self._change(key, known, listing, source, root) or changes[key] == ABSENT:
                versions[key] = changes[key]
        sync_filesystem(self._data)
        self.record(archive, versions)

    def record(self, archive: str, versions: Versions, pending: Versions | None = None) -> None:
        record = {"archive": archive, "versions": versions, "pending": pending or {}}
        replace_private_file(self._record, json.dumps(record).encode())

    def _change(self, key: str, given: str, listing: Listing, source: Path, root: tuple[int, int]) -> bool:
        """Give a path the archive's version, unless tasks have changed it. Return whether it has that version now."""
        path, present, wanted = _path_of(key), self.present(key), listing.files.get(key, ABSENT)
        if present == wanted:
            return True
        is_unchanged = has_same_content(present, given) or has_same_content(present, wanted)
        is_replaceable = is_unchanged or given == TORN or present == listing.update.replaces.get(key)
        if path is None or present in (DATA, SPECIAL) or not is_replaceable:
            return False
        try:
            with opened(self._data, str(path.parent), root) as folder:
                if present not in (ABSENT, FOLDER) and not is_unchanged:
                    self._keep(folder, path)
                if self._in_place and present not in (ABSENT, FOLDER) and _is_file(source / path):
                    self._overwrite(key, folder, path.name, source / path)
                else:
                    _put(folder, path.name, present, source / path if wanted else None)
        except TaskError:  # a parent has become a link
            return False
        except OSError as error:
            if error.errno not in (errno.ENOTEMPTY, errno.ENOTDIR):
                raise
            return False
        return True

    def _overwrite(self, key: str, folder: int, name: str, new: Path) -> None:
        with open(os.open(name, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder), "wb") as file:
            self.record(INTERRUPTED, {key: TORN})
            with new.open("rb") as content:
                shutil.copyfileobj(content, file)
            file.truncate()
            os.fchmod(file.fileno(), _merged_mode(os.fstat(file.fileno()).st_mode, new.stat().st_mode))

    def _keep(self, folder: int, path: PurePosixPath) -> None:
        """Keep the version that tasks have saved, outside the volume's data."""
        make_private_folder(self._data.with_name(REPLACED))
        kept = self._data.with_name(REPLACED) / time.strftime("%Y%m%d-%H%M%S", time.gmtime()) / path
        kept.parent.mkdir(parents=True, exist_ok=True)
        while os.path.lexists(kept):
            kept = kept.with_name(f"{kept.name}~")
        os.link(path.name, kept, src_dir_fd=folder, follow_symlinks=False)
        if self._in_place and _is_file(kept):
            replace_private_file(kept, kept.read_bytes())  # the link would get the new content
        sync_filesystem(self._data)


def _changes_of(listing: Listing, given: Versions) -> dict[str, str]:
    """Return the new version of each path that differs between the archive and the given files."""
    written = {key: version for key, version in listing.files.items() if version != given.get(key)}
    return written | dict.fromkeys(given.keys() - listing.wanted.keys(), ABSENT)


def _path_of(key: str) -> PurePosixPath | None:
    """Return None for a key that names nothing inside the volume."""
    name = unquote_to_bytes(key)
    if b"\0" in name or not {b"", b".", b".."}.isdisjoint(name.split(b"/")):
        return None
    return PurePosixPath(os.fsdecode(name))


def _is_file(path: Path) -> bool:
    return path.is_file() and not path.is_symlink()


def _version_in(folder: int, name: str) -> str:
    mode = os.lstat(name, dir_fd=folder).st_mode
    if stat.S_ISLNK(mode):
        return version_of_link(os.readlink(os.fsencode(name), dir_fd=folder))
    if not stat.S_ISREG(mode):
        return FOLDER if stat.S_ISDIR(mode) else SPECIAL
    with open(os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder), "rb") as file:
        return version_of_file(name, file, mode) if stat.S_ISREG(os.fstat(file.fileno()).st_mode) else SPECIAL


def _put(folder: int, name: str, present: str, new: Path | None) -> None:
    """Replace an entry of the folder by `new`, or delete it. A folder is created without its content."""
    status = new.lstat() if new is not None else None
    is_folder = status is not None and stat.S_ISDIR(status.st_mode)
    if present == FOLDER:
        os.rmdir(name, dir_fd=folder)
    elif present and (new is None or is_folder):
        os.unlink(name, dir_fd=folder)
    elif present and new is not None:
        _take_over(os.lstat(name, dir_fd=folder), new)
    if new is None or status is None:
        return
    if is_folder:
        new = Path(tempfile.mkdtemp(dir=new.parent))
        os.chown(new, status.st_uid, status.st_gid)
        new.chmod(stat.S_IMODE(status.st_mode))
    os.utime(new, follow_symlinks=False)  # also in a rollback, so that caches notice the change
    os.rename(new, name, dst_dir_fd=folder)


def _take_over(old: os.stat_result, new: Path) -> None:
    """Give a file the owner and mode of the one that it replaces, which tasks may have set."""
    mode = new.lstat().st_mode
    if stat.S_ISREG(old.st_mode) and stat.S_ISREG(mode):
        os.chown(new, old.st_uid, old.st_gid)
        new.chmod(_merged_mode(old.st_mode, mode))


def _merged_mode(old: int, new: int) -> int:
    """Return the old mode with the new one's rights to execute."""
    return old & 0o666 | new & 0o111
