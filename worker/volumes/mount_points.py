"""Remembers the mount points of the disks on which tasks have their paths, to notice a disk that is not mounted."""

import os
from contextlib import suppress
from hashlib import sha256
from itertools import takewhile
from pathlib import Path
from threading import Lock
from typing import NamedTuple

from core.files import make_private_folder, replace_private_file
from core.linux.filesystems import is_on_network, mount_point_of
from core.logs import logger
from core.settings.paths import is_data

_ROOT = Path("/")
_NETWORK = b"on a network filesystem\n"
"""The last line of a share's record."""

log = logger("worker.volumes")


class MissingDisk(NamedTuple):
    point: Path
    record: Path
    is_network: bool

    def __str__(self) -> str:
        return f"waits for the disk at {self.point}: mount it. If its data has moved, delete {self.record} there"


class MountPoints:
    """Keeps one file in `folder` for each mount point. A user deletes the file if the disk is gone for good."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._writing = Lock()

    def check(self, path: str) -> MissingDisk | None:
        """Record the path's mount point. Return its disk if that is not mounted. This call may block."""
        if not path.startswith("/") or "\0" in path or not is_data(path):
            return None
        real = Path(os.path.realpath(path))
        present = mount_point_of(real)
        for folder in takewhile(lambda folder: folder != present, (real, *real.parents)):
            record = self._record_of(folder)
            with suppress(OSError):  # there is no such record
                return MissingDisk(folder, record, record.read_bytes().endswith(_NETWORK))
        if present != _ROOT and os.path.exists(real):
            self._remember(present)
        return None

    def _remember(self, point: Path) -> None:
        record = self._record_of(point)
        try:
            if not record.exists():
                content = os.fsencode(point) + b"\n" + (_NETWORK if is_on_network(point) else b"")
                with self._writing:
                    make_private_folder(self._folder)
                    replace_private_file(record, content)
        except OSError as error:  # a full disk must not keep tasks from starting
            log.warning("cannot record a mount point", path=str(point), error=str(error))

    def _record_of(self, point: Path) -> Path:
        """Return a short name, because the managers keep only 200 characters of a path's error."""
        return self._folder / sha256(os.fsencode(point)).hexdigest()[:12]
