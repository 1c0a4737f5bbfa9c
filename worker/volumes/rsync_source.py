"""The sending end of a copy, in a child process."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE

from core.errors import Unavailable
from core.linux.file_calls import sync_filesystem
from core.memory_files import create_memory_file
from worker.volumes import rsync_blocks, rsync_files, rsync_jail, rsync_output
from worker.volumes.rsync_blocks import LARGE, File
from worker.volumes.rsync_destination import Destination
from worker.volumes.rsync_files import Scan

_FLAGS = ("-aHAXS", "--numeric-ids", "-@-1", "--info=progress2", "--no-human-readable")
_LISTED = ("--files-from=-", "--from0", "--ignore-missing-args", "--force")

Progress = Callable[[int, int], Awaitable[None]]
"""Called with the bytes that the copy has, and the bytes of all files."""


class Source:
    def __init__(
        self, folder: Path, source_id: str, destination: Destination, progress: Progress | None, is_local: bool
    ) -> None:
        self._listener = rsync_jail.add_source(folder)
        self._id = source_id
        self._destination = destination
        self._progress = progress
        self._flags = (*_FLAGS, "--whole-file") if is_local else _FLAGS

    async def scan(self) -> Scan:
        stamps = frozenset(await self._destination.stamps())
        return await asyncio.to_thread(rsync_files.scan, rsync_jail.SOURCE, self._id, stamps)

    async def send(self, scan: Scan, *, may_change: bool, is_last: bool) -> None:
        """Run a round. Unless it `is_last`, it writes the copy to disk and stores the stamps for the next round."""
        if not is_last:
            await asyncio.to_thread(sync_filesystem, rsync_jail.SOURCE)
        await self._destination.store(scan.unchanged, sync=False)
        updated = await self._update_large_files(scan)
        if not scan.unchanged and not updated:
            await self._run(scan, ["--ignore-times", "--delete"], may_change)
        else:
            if others := [path for path in scan.changed if path not in updated]:
                await self._run(scan, ["--ignore-times", *_LISTED], may_change, others)
            # Large files that have changed again are left to the next round, which is faster at this.
            await self._run(scan, ["--delete", *([f"--max-size={LARGE}"] if may_change else [])], may_change)
        if not is_last:
            await self._destination.store(scan.stable, sync=True)

    async def _update_large_files(self, scan: Scan) -> set[str]:
        """Send the changed blocks of the large files that the copy has. Return the paths of these files."""
        large = [path for path, (length, _) in scan.changed.items() if length > LARGE]
        files = [File(path, *scan.changed[path]) for path in await self._destination.updatable(large)]
        if not files:
            return set()
        ours, theirs = socket.socketpair()
        sending = asyncio.create_task(asyncio.to_thread(rsync_blocks.send, ours, rsync_jail.SOURCE, files))
        try:
            await self._destination.update(theirs, files)
        except OSError, Unavailable:
            with suppress(ConnectionError):
                await sending  # its error may be the cause
            raise
        return {file.path for file in await sending}

    async def _run(self, scan: Scan, flags: list[str], may_change: bool, paths: Iterable[str] = ()) -> None:
        source = f"/{rsync_jail.SOURCE.name}/"
        target = f"rsync://127.0.0.1:{self._listener.getsockname()[1]}/{rsync_jail.MODULE}/"
        command = [*rsync_jail.SENDER, *self._flags, *flags, source, target]
        with open(create_memory_file("paths"), "w+b") as listed:  # noqa: ASYNC230 - the file is in memory
            # Without `./`, rsync would skip names that begin with `#` or `;`.
            listed.writelines(b"./%b\0" % os.fsencode(path) for path in paths)
            listed.seek(0)
            environment = {"PATH": os.environ.get("PATH", os.defpath)}
            process = await asyncio.create_subprocess_exec(
                *command, stdin=listed, stdout=PIPE, stderr=PIPE, env=environment
            )
        assert process.stdout is not None
        assert process.stderr is not None
        ended = asyncio.gather(process.wait(), process.stderr.read(), self._follow(process.stdout, scan))
        accepted = asyncio.ensure_future(asyncio.get_running_loop().sock_accept(self._listener))
        ended.add_done_callback(lambda _: accepted.cancel())  # rsync may fail before it connects
        await asyncio.wait([accepted])
        if not accepted.cancelled():
            await self._destination.serve(accepted.result()[0])
        status, errors, _ = await ended
        if reason := rsync_output.failure(status, errors.decode(errors="replace"), may_change):
            raise Unavailable(f"rsync has failed: {reason}")

    async def _follow(self, output: asyncio.StreamReader, scan: Scan) -> None:
        present = scan.length - sum(length for length, _ in scan.changed.values())
        while data := await output.read(64 * 1024):
            if self._progress is not None:
                await self._progress(min(scan.length, present + rsync_output.progress(data)), scan.length)
