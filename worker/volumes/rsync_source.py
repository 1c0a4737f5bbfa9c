"""The sending end of a copy, in a child process."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from subprocess import PIPE

from core.errors import Unavailable
from worker.volumes import rsync_files, rsync_jail, rsync_output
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
            await asyncio.to_thread(rsync_files.sync_filesystem, rsync_jail.SOURCE)
        await self._destination.store(scan.unchanged, sync=False)
        # Writing in place is faster, but would also change the other names of a file.
        forced = ["--ignore-times", *([] if await self._destination.has_hard_links() else ["--inplace"])]
        if not scan.unchanged:
            await self._run(scan, [*forced, "--delete"], may_change)
        else:
            if scan.changed:
                await self._run(scan, [*forced, *_LISTED], may_change, scan.changed)
            await self._run(scan, ["--delete"], may_change)
        if not is_last:
            await self._destination.store(scan.stable, sync=True)

    async def _run(self, scan: Scan, flags: list[str], may_change: bool, paths: Iterable[bytes] = ()) -> None:
        source = f"/{rsync_jail.SOURCE.name}/"
        target = f"rsync://127.0.0.1:{self._listener.getsockname()[1]}/{rsync_jail.MODULE}/"
        command = [*rsync_jail.SENDER, *self._flags, *flags, source, target]
        with open(os.memfd_create("paths"), "w+b") as listed:  # noqa: ASYNC230 - the file is in memory
            listed.writelines(b"./%b\0" % path for path in paths)  # rsync skips names that begin with `#` or `;`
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
        present = scan.length - sum(scan.changed.values())
        while data := await output.read(64 * 1024):
            if self._progress is not None:
                await self._progress(min(scan.length, present + rsync_output.progress(data)), scan.length)
