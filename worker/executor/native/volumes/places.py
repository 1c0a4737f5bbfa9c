"""Mounts devices and subpaths of volumes on the host, so that the runtime can bind them into a container.

    NAME/TASK-N.device   the file system of a volume with driver options
    NAME/TASK-N.subpath  a part of a volume. Containers could replace its path by a link before the runtime reads it.

Each task has its own mounts, so the kernel counts the users of a file system. Nothing here may be deleted recursively.
"""

import os
import socket
import stat
from contextlib import suppress
from pathlib import Path

from core.files import make_private_folder
from core.linux import mounts
from core.linux.mounts import BIND, RECURSIVE, REMOUNT
from worker.executor.native.volumes.options import DeviceMount
from worker.volumes.disk import mount_id
from worker.volumes.interfaces import VolumeError

_DEVICE, _SUBPATH = ".device", ".subpath"


class Places:
    """The methods block, and raise OSError and VolumeError. Calls about the same volume must not overlap."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def mount_device(self, volume: str, user: str, mount: DeviceMount) -> tuple[Path, bool]:
        """Return the mount, and whether no other task has it. `user` is TASK-N."""
        place = self._new(volume, user + _DEVICE)
        place.mkdir()
        own = mount_id(place.parent)
        others = (place.with_name(name) for name in os.listdir(place.parent) if name.endswith(_DEVICE))
        # A second mount of a tmpfs would be another, empty one.
        if (other := next((path for path in others if mount_id(path) != own), None)) is not None:
            mounts.mount(other, place, flags=BIND | RECURSIVE)
        else:
            _mount(mount, place)
        return place, other is None

    def mount_subpath(self, volume: str, user: str, descriptor: int) -> Path:
        place = self._new(volume, user + _SUBPATH)
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            place.mkdir()
        else:
            place.touch()
        mounts.mount(f"/proc/self/fd/{descriptor}", place, flags=BIND | RECURSIVE)
        return place

    def of_task(self, task_id: str) -> list[Path]:
        """Return the task's mounts. The name of each one's parent is that of its volume."""
        return [
            self._folder / volume / name
            for volume in _names(self._folder)
            for name in _names(self._folder / volume)
            if name.rpartition("-")[0] == task_id
        ]

    def release(self, place: Path) -> None:
        mounts.unmount(place)
        if place.is_dir():
            place.rmdir()
        else:
            place.unlink(missing_ok=True)
        with suppress(OSError):  # other tasks use the volume
            place.parent.rmdir()

    def _new(self, volume: str, name: str) -> Path:
        make_private_folder(self._folder)
        make_private_folder(self._folder / volume)
        return self._folder / volume / name


def _mount(mount: DeviceMount, place: Path) -> None:
    try:
        if mount.server:
            mount = mount.with_address(str(socket.getaddrinfo(mount.server.strip("[]"), None)[0][4][0]))
    except (OSError, UnicodeError) as error:
        raise VolumeError(f"cannot resolve the server {mount.server}: {error}") from None
    try:
        mounts.mount(mount.device, place, mount.kind, mount.flags, ",".join(mount.data))
        if mount.flags & BIND and mount.flags & ~(BIND | RECURSIVE):  # a bind mount ignores its other flags
            mounts.mount("", place, flags=mount.flags | REMOUNT)
    except OSError as error:
        reason = f"cannot mount {mount.device} (type {mount.kind}): {error.strerror}"
        raise VolumeError(f"{reason}; check the volume's driver options") from None


def _names(folder: Path) -> list[str]:
    try:
        return os.listdir(folder)
    except FileNotFoundError:
        return []
