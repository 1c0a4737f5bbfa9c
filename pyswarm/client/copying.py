"""Copies files between this machine and a container, with the rules of `docker cp`."""

import json
import os
import posixpath
import tarfile
from base64 import b64decode
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import PurePosixPath
from types import SimpleNamespace
from typing import NamedTuple

from core.docker.tar_trees import CONTENT, pack, reason_of, root_name, unpack
from core.errors import InvalidArgument
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.container_command import CommandFailed, output_of
from pyswarm.client.errors import OperationFailed
from pyswarm.common import api

_GO_FOLDER = 1 << 31
"""The bit of a folder in Go's file modes."""
_ROOT = (0, 0)
_CANNOT_RUN = (126, 127)
"""The exit codes for a missing program."""
_SYSTEM_FOLDERS = ("/dev", "/proc", "/sys")
_DESCRIBE = """
if [ -L "$1" ]; then echo link; readlink -f "$1" || readlink "$1"
elif [ -d "$1" ]; then echo folder
elif [ -e "$1" ]; then echo file
fi
"""
_PACK = 'cd -P "$1" && exec tar -cf - -- "$2"'
_UNPACK = 'cd -P "$1" && exec tar -xf -'


class Remote(NamedTuple):
    """A path in a container."""

    client: Client
    container: str
    path: str

    @property
    def _call(self) -> str:
        return f"{path_to('/containers', self.container)}/archive"

    def describe(self) -> api.PathStat | None:
        """Return Docker's description of the path; None if it does not exist or cannot be read."""
        text = self.client.header(self._call, {"path": self.path}, "X-Docker-Container-Path-Stat")
        return json.loads(b64decode(text)) if text else None

    def followed(self) -> Remote:
        """Return the target if the path is a symbolic link."""
        target = (self.describe() or {}).get("linkTarget")
        return self._replace(path=posixpath.join(posixpath.dirname(self.path), target)) if target else self

    def read(self) -> Iterator[bytes]:
        """Yield the path as a tar archive."""
        return self.client.stream(self._call, {"path": self.path})

    def write(self, archive: Iterable[bytes]) -> None:
        """Unpack a tar archive into this folder."""
        query = {"path": self.path, "noOverwriteDirNonDir": True}
        self.client.put(self._call, archive, {"Content-Type": "application/x-tar"}, query)

    def check_replacement(self, is_folder: bool) -> None:
        """Refuse to replace a file at this path with a folder, or the reverse. Here, the engine does it in `write`."""


class RemoteWithTar(Remote):
    """Uses the container's own `sh` and `tar`, and so needs only the right to `exec`.

    Teams may not use the engine's calls for archives, because root on the node would work with their files and links.
    """

    def describe(self) -> api.PathStat | None:
        kind, _, target = b"".join(self._run(_DESCRIBE, self.path)).partition(b"\n")
        if not kind:
            return None
        return {"mode": _GO_FOLDER if kind == b"folder" else 0, "linkTarget": os.fsdecode(target.removesuffix(b"\n"))}

    def read(self) -> Iterator[bytes]:
        if self.describe() is None:
            raise OperationFailed(f"cannot copy: {self.path} does not exist in the container, or cannot be read")
        if root_name(self.path) == CONTENT:
            return self._run(_PACK, self.path, CONTENT)
        source: Remote = self._replace(path=self.path.rstrip("/"))
        if self.path.endswith("/"):
            source = source.followed()
        return self._run(_PACK, posixpath.dirname(source.path), root_name(source.path))

    def write(self, archive: Iterable[bytes]) -> None:
        for _ in self._run(_UNPACK, self.path, data=archive):
            pass

    def check_replacement(self, is_folder: bool) -> None:
        found = self.describe()
        if found is not None and bool(found["mode"] & _GO_FOLDER) != is_folder:
            kind = "folder" if is_folder else "file"
            raise InvalidArgument(f"cannot replace {self.path} with a {kind}: remove it, or choose another name")

    def _run(self, script: str, path: str, name: str = "", data: Iterable[bytes] = ()) -> Iterator[bytes]:
        options = {
            "Cmd": ["sh", "-c", script, "sh", posixpath.join("/", path), name],
            "User": "0",
            "Env": ["TAR_OPTIONS=--no-unquote"],  # GNU tar would interpret the backslashes in a name
        }
        try:
            yield from output_of(self.client, self.container, options, data)
        except CommandFailed as error:
            reason = error.message
            if error.exit_code in _CANNOT_RUN:
                reason = "a deployer, and a copy in a tmpfs, need `sh`, `tar` and `readlink` in the image: add them"
            raise OperationFailed(f"cannot copy: {reason}") from None


def remote_path(client: Client, container: str, path: str) -> Remote:
    """Return the path with the way of copying that the user may use, and that reaches the path."""
    if client.is_admin and not _is_hidden_from_engine(client, container, path):
        return Remote(client, container, path)
    return RemoteWithTar(client, container, path)


def _is_hidden_from_engine(client: Client, container: str, path: str) -> bool:
    """Return whether the path is in a filesystem that exists only inside the container.

    The engine would copy to the folder underneath and report success, and the container would never see the file.
    """
    found = client.get(ApiPath[api.ContainerMounts](f"{path_to('/containers', container)}/json"))
    is_hidden = dict.fromkeys((*_SYSTEM_FOLDERS, *(found["HostConfig"].get("Tmpfs") or ())), True)
    is_hidden |= {mount["Destination"]: mount["Type"] == "tmpfs" for mount in found["Mounts"] or ()}
    place = PurePosixPath(posixpath.normpath(posixpath.join("/", path)))
    innermost = max(filter(place.is_relative_to, is_hidden), key=len, default=None)
    return innermost is not None and is_hidden[innermost]


def download(source: Remote, destination: str, follows_link: bool, keeps_owners: bool) -> None:
    """Copy a file or folder from a container. Nothing is written outside `destination`."""
    name, chunks = root_name(source.path), (source.followed() if follows_link else source).read()
    reader = SimpleNamespace(read=lambda _: next(chunks, b""))
    with _errors(), tarfile.open(fileobj=reader, mode="r|") as archive:
        folder = os.path.realpath(destination)
        if name == CONTENT:
            if not os.path.exists(folder):
                os.mkdir(folder)
        elif not os.path.isdir(folder):
            if os.path.exists(destination) and not os.path.isfile(folder):
                raise InvalidArgument(f"{destination} is neither a file nor a folder: for standard output, write -")
            _check_not_folder(destination, (first := archive.next()) is not None and first.isdir())
            folder, name = os.path.split(folder)
        with _opened(folder) as descriptor:
            unpack(archive, descriptor, "" if name == CONTENT else name, keeps_owners)
        for _ in chunks:  # raises an error if the response is incomplete
            pass


def upload(source: str, destination: Remote, follows_link: bool, keeps_owners: bool) -> None:
    """Copy a file or folder into a container. Without `keeps_owners`, the copies belong to root."""
    name, target = root_name(source), destination.followed()
    is_followed = follows_link or name == CONTENT or source.endswith("/")
    path = os.path.realpath(source) if is_followed else source
    with _errors():
        os.lstat(source)
        if not (os.path.isfile(path) or os.path.isdir(path) or os.path.islink(path)):
            raise InvalidArgument(
                f"{source} is neither a file nor a folder: for a tar archive at standard input, write -"
            )
    is_folder = os.path.isdir(path) and not os.path.islink(path)
    if not (target.describe() or {"mode": 0})["mode"] & _GO_FOLDER:
        _check_not_folder(destination.path, is_folder)
        above, name = posixpath.split(target.path.rstrip("/"))
        target = target._replace(path=above or "/")
    target._replace(path=posixpath.join(target.path, name)).check_replacement(is_folder)

    def chunks() -> Iterator[bytes]:
        with _errors(), _opened(os.path.dirname(path) or ".") as folder:
            yield from pack(folder, os.path.basename(path) or ".", name, None if keeps_owners else _ROOT)

    target.write(chunks())


def _check_not_folder(destination: str, copies_folder: bool) -> None:
    """Raise InvalidArgument if a file would get the name of a missing folder."""
    if destination.endswith(("/", "/.")) and not copies_folder:
        raise InvalidArgument(f"the folder {destination} does not exist: create it, or name the new file")


@contextmanager
def _opened(folder: str) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except (OSError, tarfile.TarError, ValueError, OverflowError) as error:
        raise OperationFailed(f"cannot copy: {reason_of(error)}") from None
