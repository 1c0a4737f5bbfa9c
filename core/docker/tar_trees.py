"""Packs the tar archives of `cp`, and unpacks all tar archives.

Every path is opened relative to its folder, and no symbolic link is followed. So neither an archive nor a running
container can lead these functions out of the folder that they get. They look up no names of users, because that would
load libraries from a container's root.
"""

import errno
import os
import shutil
import stat
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import IO, NamedTuple

Owner = tuple[int, int]
"""A user id and a group id."""
CONTENT = "."
"""As the name of a packed folder: the archive has only its content."""

_CHUNK = 1 << 16
_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_TYPES = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
}


def root_name(path: str) -> str:
    """Return the name that a path has in its archive. As in Docker, `FOLDER/.` means the folder's content."""
    name = os.path.basename(path.rstrip("/"))
    return CONTENT if name in ("", "..") else name


def pack(folder: int, name: str, packed_name: str, owner: Owner | None = None) -> Iterator[bytes]:
    """Yield an archive of `name` in the open `folder`, without devices and sockets. Raises OSError."""
    yield from _pack(folder, name, packed_name, owner)
    yield bytes(2 * tarfile.BLOCKSIZE)


def _pack(folder: int, name: str, path: str, owner: Owner | None) -> Iterator[bytes]:
    with _naming(path):
        status = os.lstat(name, dir_fd=folder)
        if (kind := _TYPES.get(stat.S_IFMT(status.st_mode))) is None:
            return
        entry = tarfile.TarInfo(path)
        entry.type, entry.mode, entry.mtime = kind, stat.S_IMODE(status.st_mode), int(status.st_mtime)
        entry.uid, entry.gid = owner or (status.st_uid, status.st_gid)
        entry.size = status.st_size if entry.isreg() else 0
        entry.linkname = os.readlink(name, dir_fd=folder) if entry.issym() else ""
        if entry.isreg():
            yield from _pack_file(folder, name, entry, status)
        elif path != CONTENT:
            yield entry.tobuf()
        if entry.isdir():
            with _opened(name, _FOLDER, folder) as inner:
                for child in sorted(os.listdir(inner)):
                    with suppress(FileNotFoundError):  # it was removed meanwhile
                        yield from _pack(inner, child, f"{path}/{child}", owner)


def _pack_file(folder: int, name: str, entry: tarfile.TarInfo, status: os.stat_result) -> Iterator[bytes]:
    with _opened(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, folder) as file:
        if not os.path.samestat(os.fstat(file), status):
            raise OSError(errno.ESTALE, "it was replaced while it was read")
        yield entry.tobuf()
        rest = entry.size
        while rest:
            if not (data := os.read(file, min(rest, _CHUNK))):
                raise OSError(errno.ESTALE, "it became shorter while it was read")
            rest -= len(data)
            yield data
    if padding := -entry.size % tarfile.BLOCKSIZE:
        yield bytes(padding)


def unpack(
    archive: tarfile.TarFile,
    folder: int,
    root_name: str = "",
    keeps_owners: bool = False,
    owner: Owner | None = None,
    entries: Iterable[tarfile.TarInfo] | None = None,
) -> None:
    """Write the archive's `entries`, by default all, into the open `folder`. Raises OSError and TarError.

    `root_name` replaces the first part of each path. With `keeps_owners`, files get `owner`, or else their owners in
    the archive; without it, they lose the bits setuid and setgid. A file is replaced only when its content is complete.
    """
    _Unpacker(archive, folder, root_name, keeps_owners, owner).write_all(archive if entries is None else entries)


class _Unpacker(NamedTuple):
    """The steps of `unpack`, with its arguments."""

    archive: tarfile.TarFile
    folder: int
    root_name: str
    keeps_owners: bool
    owner: Owner | None

    def write_all(self, entries: Iterable[tarfile.TarInfo]) -> None:
        folders = []
        devices = []
        for entry in entries:
            parts = self._parts_of(entry.name)
            if not parts:
                continue
            if entry.ischr() or entry.isblk():
                devices.append(entry.name)
            elif entry.isdir():
                with _naming("/".join(parts)), _entered(self.folder, parts):  # this creates the folder
                    folders.append((parts, entry))
            else:
                self._replace_file(entry, parts)
        for parts, entry in reversed(folders):  # only now, because a folder may be read-only
            with _naming("/".join(parts)), _entered(self.folder, parts) as inner:
                self._set_status(entry, inner)
        if devices:
            raise OSError(errno.EPERM, f"all was copied but {len(devices)} device files, such as this one", devices[0])

    def _parts_of(self, path: str) -> list[str]:
        """Return the parts of the path that an entry gets below the destination."""
        parts = [part for part in path.split("/") if part not in ("", ".")]
        if ".." in parts or "\0" in path:
            raise OSError(errno.EINVAL, "the archive has a path that leads out of the destination", path)
        if self.root_name:
            return [self.root_name, *parts[1:]]
        return parts

    def _replace_file(self, entry: tarfile.TarInfo, parts: Sequence[str]) -> None:
        """Create a file, link or pipe under a temporary name, and then rename it."""
        with (
            _naming("/".join(parts)),
            _entered(self.folder, parts[:-1]) as parent,
            _replacing(parts[-1], parent) as temporary_name,
        ):
            self._create_file(entry, temporary_name, parent)

    def _create_file(self, entry: tarfile.TarInfo, name: str, parent: int) -> None:
        if entry.issym():
            os.symlink(entry.linkname, name, dir_fd=parent)
            if self.keeps_owners:
                os.chown(name, *self._owner_of(entry), dir_fd=parent, follow_symlinks=False)
            os.utime(name, (entry.mtime, entry.mtime), dir_fd=parent, follow_symlinks=False)
        elif entry.islnk():
            target = self._parts_of(entry.linkname) or [CONTENT]
            with _entered(self.folder, target[:-1]) as target_parent:
                os.link(target[-1], name, src_dir_fd=target_parent, dst_dir_fd=parent, follow_symlinks=False)
        elif entry.isfifo():
            os.mkfifo(name, entry.mode & 0o777, dir_fd=parent)
        else:
            with _opened(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, parent) as file:
                _write(self.archive.extractfile(entry), file)
                self._set_status(entry, file)

    def _set_status(self, entry: tarfile.TarInfo, descriptor: int) -> None:
        """Set the owner, mode and times of an open file or folder."""
        mode = entry.mode & 0o7777
        if self.keeps_owners:
            os.chown(descriptor, *self._owner_of(entry))
        else:
            mode &= ~(stat.S_ISUID | stat.S_ISGID)
        os.chmod(descriptor, mode)
        os.utime(descriptor, (entry.mtime, entry.mtime))

    def _owner_of(self, entry: tarfile.TarInfo) -> Owner:
        return self.owner or (entry.uid, entry.gid)


def reason_of(error: Exception) -> str:
    """Return the text for an error of `pack` or `unpack`."""
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return f"the tar archive is invalid or incomplete: {error}"


def _write(content: IO[bytes] | None, descriptor: int) -> None:
    assert content is not None, "only links, folders and special files have no content"
    with open(descriptor, "wb", closefd=False) as file:
        shutil.copyfileobj(content, file)


@contextmanager
def _replacing(name: str, folder: int) -> Iterator[str]:
    """Yield a new name in `folder`, which replaces `name` at the end of the block."""
    new = f".pyswarm-cp-{os.urandom(8).hex()}"
    try:
        yield new
        os.rename(new, name, src_dir_fd=folder, dst_dir_fd=folder)
    finally:  # also after a rename, which does nothing if both names are links to one file
        with suppress(OSError):
            os.unlink(new, dir_fd=folder)


@contextmanager
def _entered(folder: int, parts: Sequence[str]) -> Iterator[int]:
    """Open a folder below `folder`, and create the missing ones on the way."""
    current = os.dup(folder)
    try:
        for part in parts:
            current, former = _open_folder(part, current), current
            os.close(former)
        yield current
    finally:
        os.close(current)


def _open_folder(name: str, parent: int) -> int:
    """Return a descriptor of the folder, which is created if it is missing."""
    try:
        return os.open(name, _FOLDER, dir_fd=parent)
    except FileNotFoundError:
        with suppress(FileExistsError):
            os.mkdir(name, 0o755, dir_fd=parent)
        return os.open(name, _FOLDER, dir_fd=parent)
    except OSError as error:
        if error.errno in (errno.ENOTDIR, errno.ELOOP):
            raise OSError(errno.ENOTDIR, f"the destination has a file or link in place of folder {name}") from None
        raise


@contextmanager
def _opened(name: str, flags: int, folder: int) -> Iterator[int]:
    descriptor = os.open(name, flags, 0o600, dir_fd=folder)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextmanager
def _naming(path: str) -> Iterator[None]:
    """Give an OSError the whole path, unless it has one."""
    try:
        yield
    except OSError as error:
        if "/" not in str(error.filename):
            error.filename = path
        raise
