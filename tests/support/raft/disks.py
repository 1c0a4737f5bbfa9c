"""Simulates power failures, which lose unsynced data, and crashes at certain points of writing.

A `Platter` records the synced data. `lose_power` restores the folder from this record.
"""

import json
import os
import shutil
import signal
import stat
import time
from collections.abc import Callable
from pathlib import Path
from random import Random

_SECTOR = 512
_SYNC_SECONDS = 0.003

DEATHS = ("before the snapshot is renamed", "after the snapshot is renamed", "after the log is compacted")
"""Points at which a process can kill itself while a snapshot replaces log entries."""
UNSYNCED = "before the log is synced"
"""A power failure at this point loses the last log entries."""


class Platter:
    """A record of the synced data: a hard link to each synced file, and a list of the syncs.

    A sync takes some time, so that tests also kill processes during a sync.
    """

    def __init__(self, folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        self._folder = folder
        self._ledger = os.open(folder / "ledger", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC)

    def sync(self, descriptor: int) -> None:
        """Record a sync of a file or folder. `Disk` calls this instead of fsync and fdatasync."""
        status = os.fstat(descriptor)
        time.sleep(_SYNC_SECONDS)
        path = Path(os.readlink(f"/proc/self/fd/{descriptor}"))
        if stat.S_ISDIR(status.st_mode):
            self._note({"folder": status.st_ino, "names": {entry.name: entry.inode() for entry in os.scandir(path)}})
        else:
            kept = self._folder / str(status.st_ino)
            if not kept.exists():
                os.link(path, kept)
            self._note({"file": status.st_ino, "size": status.st_size})

    def sync_all(self, folder: Path) -> None:
        for path in (folder, *folder.rglob("*")):
            descriptor = os.open(path, os.O_RDONLY)
            self.sync(descriptor)
            os.close(descriptor)

    def close(self) -> None:
        os.close(self._ledger)

    def _note(self, row: dict[str, object]) -> None:
        os.write(self._ledger, json.dumps(row).encode() + b"\n")


class Disk:
    """Replaces the functions of `os` that sync and rename files. Call `install` before importing modules that sync."""

    def __init__(self) -> None:
        self._fsync: Callable[[int], None] = os.fsync
        self._fdatasync: Callable[[int], None] = os.fdatasync
        self._replace = os.replace
        self._dies: str = ""
        self._renamed = False

    def install(self) -> None:
        os.fsync, os.fdatasync, os.replace = self._file_synced, self._data_synced, self._replaced  # type: ignore[assignment]

    def record(self, platter: Platter) -> None:
        """Record all syncs from now on."""
        self._fsync = self._fdatasync = platter.sync

    def die(self, where: str) -> None:
        """Let this process kill itself at the point `where`, or never if `where` is empty."""
        assert where in (*DEATHS, UNSYNCED, "")
        self._dies, self._renamed = where, False

    def stop_syncing(self) -> None:
        self._fdatasync = lambda descriptor: None

    def _file_synced(self, descriptor: int) -> None:
        self._fsync(descriptor)

    def _data_synced(self, descriptor: int) -> None:
        self._reach(UNSYNCED, True)
        self._fdatasync(descriptor)
        self._reach("after the log is compacted", self._renamed)

    def _replaced(self, source: Path, target: Path) -> None:
        snapshot = target.name == "snapshot"
        self._reach("before the snapshot is renamed", snapshot)
        self._replace(source, target)
        self._reach("after the snapshot is renamed", snapshot)
        self._renamed = self._renamed or snapshot

    def _reach(self, where: str, here: bool) -> None:
        if here and self._dies == where:
            os.kill(os.getpid(), signal.SIGKILL)


def lose_power(folder: Path, record: Path, rng: Random | None = None) -> int:
    """Restore `folder` to the synced state in `record`, and return the number of unsynced bytes in files that lose
    data.

    If `rng` is given, a random part of the unsynced data survives, as on a real disk.
    """
    files: dict[int, int] = {}
    folders: dict[int, dict[str, int]] = {}
    for row in map(json.loads, (record / "ledger").read_text().splitlines()):
        if "file" in row:
            files[row["file"]] = row["size"]
        else:
            folders[row["folder"]] = row["names"]
    gone = 0

    def rebuild(inode: int, at: Path) -> None:
        nonlocal gone
        if inode in folders:
            at.mkdir(mode=0o700)
            for name, child in folders[inode].items():
                rebuild(child, at / name)
        else:
            written = (record / str(inode)).read_bytes() if inode in files else b""
            left = _after_loss(written, files.get(inode, 0), rng)
            gone += written != left and len(written) - files.get(inode, 0)
            at.touch(mode=0o600)
            at.write_bytes(left)

    rebuilt = folder.with_name(folder.name + ".rebuilt")
    rebuild(folder.stat().st_ino, rebuilt)
    shutil.rmtree(folder)
    shutil.rmtree(record)
    rebuilt.rename(folder)
    platter = Platter(record)
    platter.sync_all(folder)
    platter.close()
    return gone


def _after_loss(written: bytes, synced: int, rng: Random | None) -> bytes:
    ways: list[Callable[[Random], bytes]] = [
        lambda rng: written[:synced],
        lambda rng: written[: rng.randint(synced, len(written))],
        lambda rng: written,
        lambda rng: _without_sectors(written, synced, rng),
    ]
    return written[:synced] if rng is None else rng.choice(ways)(rng)


def _without_sectors(written: bytes, synced: int, rng: Random) -> bytes:
    left = bytearray(written)
    for start in range(synced // _SECTOR * _SECTOR, len(written), _SECTOR):
        if rng.random() < 0.5:
            first, last = max(start, synced), min(start + _SECTOR, len(written))
            left[first:last] = bytes(last - first)
    return bytes(left)
