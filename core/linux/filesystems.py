"""Finds out on which kind of filesystem a path is, and how full it is."""

import os
import re
from pathlib import Path
from typing import NamedTuple

from core.model.paths import NETWORK_FILESYSTEMS

_MOUNTS = Path("/proc/self/mountinfo")
_ESCAPE = re.compile(r"\\([0-7]{3})")


class Usage(NamedTuple):
    """Bytes or inodes, as `df` counts them: without those that only root may use."""

    used: int
    free: int

    @property
    def share(self) -> float:
        """The used part, from 0 to 1."""
        return self.used / max(1, self.used + self.free)


class Space(NamedTuple):
    bytes: Usage
    inodes: Usage
    """Both numbers are 0 on a filesystem without a limit, such as btrfs."""

    @property
    def share(self) -> float:
        """The used part of the bytes or of the inodes, whichever is larger."""
        return max(self.bytes.share, self.inodes.share)


def space_of(path: Path) -> Space:
    """Return the space of the filesystem that has the path. Raises OSError."""
    disk = os.statvfs(path)
    size = Usage((disk.f_blocks - disk.f_bfree) * disk.f_frsize, disk.f_bavail * disk.f_frsize)
    inodes = Usage(disk.f_files - disk.f_ffree, disk.f_favail) if disk.f_files else Usage(0, 0)
    return Space(size, inodes)


def is_on_network(path: Path) -> bool:
    """Return whether the path is on a network filesystem. This call may block, and raises OSError."""
    return _filesystem_type(path) in NETWORK_FILESYSTEMS


def network_mounts() -> list[Path]:
    """Return the mount points of all network filesystems. This call does not wait for their servers."""
    points = []
    for line in _MOUNTS.read_text(errors="replace").splitlines():
        place, _, source = line.partition(" - ")
        if source.partition(" ")[0] in NETWORK_FILESYSTEMS:
            escaped = place.split(" ")[4]
            points.append(Path(_ESCAPE.sub(lambda code: chr(int(code[1], 8)), escaped)))
    return points


def mount_point_of(path: Path) -> Path:
    """Return the mount point of the nearest folder that exists at or above the path. This call may block.

    The path must be absolute, and have no symbolic links. Unlike `os.path.ismount`, this also finds bind mounts.
    """
    point, own_id = Path("/"), ""
    for folder in (path, *path.parents):
        try:
            mount_id = _mount_id(folder, os.O_DIRECTORY)  # this flag triggers an automount
        except OSError:
            continue
        if own_id and mount_id != own_id:
            break
        point, own_id = folder, mount_id
    return point


def _filesystem_type(path: Path) -> str:
    return filesystem_type(_MOUNTS.read_text(errors="replace"), _mount_id(path))


def _mount_id(path: Path, flags: int = 0) -> str:
    descriptor = os.open(path, os.O_PATH | flags)
    try:
        info = Path(f"/proc/self/fdinfo/{descriptor}").read_text().split()
    finally:
        os.close(descriptor)
    return info[info.index("mnt_id:") + 1]


def filesystem_type(mountinfo: str, mount_id: str) -> str:
    """Return the type of a mount in the text of /proc/self/mountinfo; empty if it is not listed."""
    lines = (line for line in mountinfo.splitlines() if line.startswith(f"{mount_id} "))
    return next(lines, "").partition(" - ")[2].partition(" ")[0]
