"""A host's own file system, in an image file. Unlike a folder, it can lose unsynced data as in a power cut."""

import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyswarm.tools.dev.shell import LabError, run

IMAGE = "disk.img"
"""The file's name in the host's folder. Only the host's mount namespace has the file system."""
_FS_IOC_SHUTDOWN = 0x8004587D
_NOLOGFLUSH = 2
_FIFREEZE, _FITHAW = 0xC0045877, 0xC0045878


def create(image: Path, size: int) -> None:
    """Create a sparse file with an ext4 of `size` bytes."""
    partial = image.with_suffix(".new")
    with partial.open("wb") as file:
        file.truncate(size)
    run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", str(partial))
    partial.rename(image)


def devices(image: Path) -> list[str]:
    """Return MAJOR:MINOR of the loop devices that use the file."""
    return run("losetup", "--noheadings", "--output=MAJ:MIN", f"--associated={image}").split()


def shut_down(folder: Path, image: Path) -> None:
    """Stop all writes to the folder's file system, and drop its unsynced data. Raises LabError as `_opened` does."""
    with _opened(folder, image) as descriptor:
        fcntl.ioctl(descriptor, _FS_IOC_SHUTDOWN, struct.pack("I", _NOLOGFLUSH))


@contextmanager
def frozen(folder: Path, image: Path) -> Iterator[None]:
    """Let all writes to the folder's file system hang until the block ends. Raises LabError as `_opened` does."""
    with _opened(folder, image) as descriptor:
        fcntl.ioctl(descriptor, _FIFREEZE)
        try:
            yield
        finally:
            fcntl.ioctl(descriptor, _FITHAW)


@contextmanager
def _opened(folder: Path, image: Path) -> Iterator[int]:
    """Open the folder. Raises LabError unless its file system is the one in `image`: another could be the machine's."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        device = os.fstat(descriptor).st_dev
        if f"{os.major(device)}:{os.minor(device)}" not in devices(image):
            raise LabError(f"{folder} is not on the file system in {image}, so it is left alone")
        yield descriptor
    finally:
        os.close(descriptor)
