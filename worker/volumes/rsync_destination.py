"""The receiving end of a copy, in a child process."""

import asyncio
import os
import socket
from collections.abc import Sequence
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Protocol

from core.errors import ResourceExhausted, Unavailable
from core.linux.file_calls import sync_filesystem
from core.units import format_size
from worker.volumes import rsync_blocks, rsync_files, rsync_jail, rsync_output
from worker.volumes.rsync_blocks import File

STAMPS = "copied-files"


class Destination(Protocol):
    """A copy on this node or on another one."""

    async def stamps(self) -> Sequence[str]:
        """Return the stamps (worker.volumes.rsync_files) of the files that the copy is known to have."""
        ...

    async def store(self, stamps: Sequence[str], sync: bool) -> None:
        """Replace the stamps. New stamps need `sync`, which first writes the copy to disk."""
        ...

    async def updatable(self, paths: Sequence[str]) -> Sequence[str]:
        """Return the paths of the files that `update` can change."""
        ...

    async def update(self, sock: socket.socket, files: Sequence[File]) -> None:
        """Receive the changed blocks of the files (worker.volumes.rsync_blocks), and close the socket."""
        ...

    async def serve(self, sock: socket.socket) -> None:
        """Receive files from the rsync at the other end of `sock`, and close the socket."""
        ...


class LocalDestination:
    """Methods raise ResourceExhausted if the disk is full, and OSError."""

    def __init__(self, folder: Path) -> None:
        self._data = folder / "data"
        self._stamps = folder / STAMPS
        self._shares_files = False
        self._data.mkdir(exist_ok=True)
        rsync_jail.add_destination(self._data)

    async def link_to(self, other: Path) -> None:
        """Fill this empty copy with hard links to the files of the complete copy `other`.

        rsync replaces a changed file, so `other` stays as it is. Only regular files are linked, because rsync changes
        the attributes of other files in place.
        """
        data = other / "data"
        command = ["rsync", "-qrptogAX", "--numeric-ids", "-@-1", f"--link-dest={data}", f"{data}/", str(self._data)]
        process = await asyncio.create_subprocess_exec(*command, stdin=DEVNULL, stdout=DEVNULL, stderr=PIPE)
        errors = (await process.communicate())[1].decode(errors="replace")
        if reason := rsync_output.failure(await process.wait(), errors, may_change=False):
            raise Unavailable(f"cannot reuse the previous copy: {reason}")
        await self.store(_read(other / STAMPS), sync=False)
        self._shares_files = True

    async def check_space(self, size: int, changed_size: int, largest: int) -> None:
        """Require room for what the copy lacks, for a second version of the largest file, and for 10 % of growth."""
        missing = changed_size if self._shares_files else max(0, size - await asyncio.to_thread(self._size))
        needed = missing + largest + size // 10
        disk = os.statvfs(self._data)
        if (free := disk.f_bavail * disk.f_frsize) < needed:
            raise ResourceExhausted(
                f"the target node has {format_size(free)} free, but needs {format_size(needed)} for the data, its "
                "largest file and 10 % more. Free some space there, or choose another node"
            )

    async def stamps(self) -> Sequence[str]:
        return _read(self._stamps)

    async def store(self, stamps: Sequence[str], sync: bool) -> None:
        if sync:
            await asyncio.to_thread(sync_filesystem, self._data)
        # This need not be atomic or durable: a missing or damaged stamp only causes another comparison.
        self._stamps.unlink(missing_ok=True)
        self._stamps.write_text("\n".join(stamps))

    async def updatable(self, paths: Sequence[str]) -> Sequence[str]:
        return await asyncio.to_thread(rsync_blocks.updatable, self._data, paths)

    async def update(self, sock: socket.socket, files: Sequence[File]) -> None:
        await asyncio.to_thread(rsync_blocks.receive, sock, self._data, [File(*file) for file in files])

    async def serve(self, sock: socket.socket) -> None:
        rsync_jail.RECEIVER_LOG.write_bytes(b"")
        with sock:
            process = await asyncio.create_subprocess_exec(
                *rsync_jail.RECEIVER, stdin=sock.fileno(), stdout=sock.fileno()
            )
        await process.wait()
        if rsync_output.is_full(rsync_jail.RECEIVER_LOG.read_text(errors="replace")):
            raise disk_full()

    def _size(self) -> int:
        return sum(status.st_blocks * 512 // status.st_nlink for _, status in rsync_files.files(self._data))


def disk_full() -> ResourceExhausted:
    return ResourceExhausted("the disk that receives the copy is full. Free some space there, and try again")


def _read(path: Path) -> list[str]:
    try:
        return path.read_text(errors="replace").split()
    except FileNotFoundError:
        return []
