"""Finds the files that have changed since the last complete round.

rsync compares sizes and modification times. That misses writes through mmap, and programs that set the time back. So
each round notes a stamp for each file: a digest of the path, the inode and the ctime. A complete round stores the
stamps with the copy. The next round sends every file whose stamp is not stored there. Stamps are only compared for
equality, so steps of the clock and renamed folders do no harm.

A stamp is stored only if each later write must change it:

- The ctime must be older than the resolution of the filesystem's times.
- A write through mmap changes the ctime only if the page is clean. So the source is synced after the scan, and before
  the files are read. On other filesystems than those in TRACKED, such as tmpfs, no stamp is stored.
- A power cut can keep a write and lose its ctime. So stamps are valid only until the source's host restarts.
"""

import hashlib
import os
import stat
import time
from collections.abc import Iterator, Set
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from core.clock import SECOND
from core.linux.file_calls import filesystem_number

TRACKED = frozenset({0xEF53, 0x58465342, 0x9123683E})
"""The numbers of ext4, XFS and btrfs in statfs(2)."""
TIME_RESOLUTION = SECOND + SECOND // 10
"""ext4 with small inodes stores whole seconds, and the kernel's clock for files is a few milliseconds late."""
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


@dataclass
class Scan:
    """The regular files of a folder. Sizes are bytes on disk, and count hard links once."""

    changed: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The relative paths of the files to send, with their lengths and modification times."""
    unchanged: list[str] = field(default_factory=list)
    """The stamps of the other files."""
    stable: list[str] = field(default_factory=list)
    """The stamps to store when the round is complete."""
    length: int = 0
    """The sum of the lengths of all files, with their holes."""
    size: int = 0
    changed_size: int = 0
    largest: int = 0


def scan(folder: Path, source_id: str, stored: Set[str]) -> Scan:
    found = Scan()
    key = hashlib.blake2b(source_id.encode() + _BOOT_ID.read_bytes()).digest()
    is_tracked = filesystem_number(folder) in TRACKED
    linked: set[int] = set()
    before = time.time_ns()
    for path, status in files(folder):
        facts = b"%d %d %d %d %b" % (status.st_ino, status.st_ctime_ns, status.st_mtime_ns, status.st_size, path)
        stamp = hashlib.blake2b(facts, key=key, digest_size=16).hexdigest()
        size = 0 if status.st_ino in linked else status.st_blocks * 512
        if status.st_nlink > 1:
            linked.add(status.st_ino)
        if stamp in stored:
            found.unchanged.append(stamp)
        else:
            found.changed[os.fsdecode(path)] = (status.st_size, status.st_mtime_ns)
            found.changed_size += size
        if is_tracked and not before - TIME_RESOLUTION < status.st_ctime_ns < time.time_ns() + TIME_RESOLUTION:
            found.stable.append(stamp)
        found.length += status.st_size
        found.size += size
        found.largest = max(found.largest, size)
    return found


def files(folder: Path) -> Iterator[tuple[bytes, os.stat_result]]:
    """Yield the relative path and the status of each regular file. Skip files that vanish meanwhile."""
    root = os.fsencode(folder) + b"/"
    pending = [root]
    while pending:
        with suppress(FileNotFoundError, NotADirectoryError), os.scandir(pending.pop()) as entries:
            for entry in entries:
                try:
                    status = entry.stat(follow_symlinks=False)
                except FileNotFoundError, NotADirectoryError:
                    continue
                if stat.S_ISDIR(status.st_mode):
                    pending.append(entry.path)
                elif stat.S_ISREG(status.st_mode):
                    yield entry.path[len(root) :], status
