"""Runs restic on the repository of a volume or of the cluster."""

import asyncio
import json
import os
import re
import shutil
import signal
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

from core.errors import InvalidArgument
from core.linux.filesystems import is_on_network
from core.memory_files import file_in_memory
from core.model import BackupSnapshot
from core.settings import backup_credentials
from worker.programs import DIES_WITH_DAEMON, Program, started
from worker.volumes import restic_output as output
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic_output import Fault
from worker.volumes.restic_ssh import ssh_flags

ANSWER_SECONDS = 45.0
"""A repository that does not answer for so long fails the command. restic itself retries for up to 15 minutes, and
waits forever for a server that hangs."""
PROBE_SECONDS = 30.0
"""The time between two checks of the repository while a command runs."""
_SAMPLES = 15
"""How often within ANSWER_SECONDS the state of a probe is read."""
_MOST_SAMPLES = 20 * _SAMPLES
"""The limit for a probe that never stops computing."""
_UNLOCK_SECONDS = 3.0
"""The time in which an interrupted restic can remove its lock."""
_INCOMPLETE = 3
"""The exit code of a backup that has stored a snapshot without some files."""
_PROBE = ("cat", "config", "--no-lock")
_FINAL_FAULTS = (Fault.MISSING, Fault.DENIED)
"""restic 0.18 retries even these when it opens a repository."""
_INHERITED = ("PATH", "HOME", "TMPDIR", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR")
_LOCATION = re.compile(r"(local:)?/|(?!local:)[a-z0-9]+:")
_LOOPBACK = re.compile(r"[:/@](localhost|127(\.[0-9]+){3}|\[::1\])[:/]")
_KEY_USER = "pyswarm-workers"
"""Marks the keys of derived passwords in `restic key list`."""
_KEPT_ERRORS = 10_000
_MOST_DELETIONS = 10_000
"""So many ids fit into a command line. The next backup deletes the other snapshots."""


class ResticError(VolumeError):
    def __init__(self, message: str, fault: Fault | None) -> None:
        super().__init__(message)
        self.fault = fault


class Listing(NamedTuple):
    snapshots: list[BackupSnapshot]
    """Those that can be read, oldest first."""
    damaged: Sequence[str] = ()
    """The ids of the others. Their times are unknown."""

    @property
    def doubt(self) -> str:
        """Why the newest snapshot is not known; empty if it is."""
        ids = ", ".join(self.damaged)
        return ids and f"the newest backup may be among the snapshots that cannot be read ({ids})"


@dataclass(slots=True)
class _Run:
    """A command, with its output so far."""

    arguments: tuple[str, ...]
    cwd: Path = Path("/")
    on_progress: Callable[[int], None] = lambda copied: None
    program: Program | None = None
    code: int | None = None
    last_line: str = ""
    errors: deque[str] = field(default_factory=lambda: deque(maxlen=_KEPT_ERRORS))


class Repository:
    """All methods raise VolumeError. `credentials` is the data of the target's secret. `cache` is restic's cache."""

    def __init__(self, url: str, credentials: bytes, cache: Path) -> None:
        if shutil.which("restic") is None:
            raise VolumeError("restic is not installed on this node: run `apt install restic`")
        if not _LOCATION.match(url):
            raise VolumeError("the backup target is a relative path: use an absolute path, or a URL such as s3:...")
        try:
            self._credentials = backup_credentials.parse(credentials)
        except InvalidArgument as error:
            raise VolumeError(f"cannot use the backup target: {error.message}") from None
        self._url = url
        inherited = {name: value for name, value in os.environ.items() if name.upper() in _INHERITED}
        # Arguments are visible to all users, and the URL may contain a password.
        own = {"RESTIC_REPOSITORY": url, "RESTIC_PROGRESS_FPS": "0.5", "TZ": "UTC"}
        self._environment = inherited | {"RESTIC_CACHE_DIR": str(cache)} | self._credentials | own
        for name in backup_credentials.SSH_FILES:
            self._environment.pop(name, None)

    async def open(self, *, create: bool = False) -> None:
        """Check that the repository can be read. With `create`, create it if it does not exist."""
        probe = _Run(_PROBE)
        if not await _ends_in_time(self._execute(probe), probe):
            raise self._silent(probe)
        if probe.code == 0:
            return
        if not create or output.fault_of(probe.errors) is not Fault.MISSING:
            raise self._error("cannot open the backup repository", probe)
        await self._run("cannot create the backup repository", _Run(("init",)))

    async def opens_without(self, faults: Collection[Fault]) -> bool:
        """Like `open`, but return False if it fails for one of these causes."""
        try:
            await self.open()
        except ResticError as error:
            if error.fault not in faults:
                raise
            return False
        return True

    async def add_key(self, credentials: bytes) -> None:
        """Let the password in `credentials` open the repository too."""
        password = backup_credentials.parse(credentials)[backup_credentials.PASSWORD]
        with file_in_memory("password", password.encode()) as path:
            arguments = ("key", "add", f"--user={_KEY_USER}", f"--new-password-file={path}")
            await self._run("cannot add a key to the backup repository", _Run(arguments))

    async def is_remote(self) -> bool:
        """Return whether the repository is on another machine."""
        if self._url.startswith("/"):
            return await asyncio.to_thread(is_on_network, Path(self._url))
        return not _LOOPBACK.search(self._url)

    async def back_up(
        self,
        folder: Path,
        tag: str,
        at: int,
        size: int,
        on_progress: Callable[[int], None] = lambda copied: None,
        *,
        is_live: bool = False,
        is_manual: bool = False,
        partners: Sequence[str] = (),
        release: int = 0,
        more: Sequence[str] = (),
    ) -> str:
        """Store a snapshot with the time `at` (ns), and return its id. `folder` becomes a top-level entry.

        `on_progress` gets the number of bytes read. With `is_live`, files may be deleted meanwhile. `more` are further
        flags and absolute paths.
        """
        moment = f"{output.EPOCH + timedelta(microseconds=at // 1000):%Y-%m-%d %H:%M:%S.%f}"
        tags = [f"--tag={tag}", f"--tag={output.SIZE_TAG}{size}"]
        tags += [f"--tag={output.PARTNER_TAG}{name}" for name in partners]
        if release:
            tags.append(f"--tag={output.RELEASE_TAG}{release}")
        if is_manual:
            tags.append(f"--tag={output.MANUAL_TAG}")
        arguments = ("backup", "--cleanup-cache", f"--time={moment}", *tags, *more, "--", folder.name)
        run = _Run(arguments, folder.parent, on_progress)
        await self._run("the backup has failed", run, codes=(0, _INCOMPLETE))
        snapshot = output.saved_snapshot(run.last_line)
        if not snapshot:
            raise self._error("the backup has stored no snapshot", run)
        if run.code == _INCOMPLETE and not (is_live and output.only_vanished_files(run.errors)):
            what = f"the snapshot {snapshot} lacks files, so do not restore it. It cannot be removed"
            await self._run(what, _Run(("forget", snapshot)))
            raise self._error("the backup was discarded, because some files could not be read", run)
        return snapshot

    async def discard(self, snapshot: str) -> None:
        await self._run(f"the snapshot {snapshot} cannot be deleted", _Run(("forget", snapshot)))

    async def forget(self, what: str, ids: Sequence[str], *flags: str) -> None:
        """Delete the snapshots. `what` begins the error."""
        await self._run(what, _Run(("forget", "--quiet", *flags, *ids[:_MOST_DELETIONS])))

    async def prune_without_space(self, what: str) -> None:
        """Delete the data that no snapshot uses, without repacking, which needs space. `what` begins the error."""
        await self._run(what, _Run(("prune", "--quiet", "--max-repack-size=0")))

    async def check(self, part: str) -> None:
        """Check the structure, and read a part of the data, such as `1/8`. A lock would make backups fail meanwhile."""
        await self._run("it has errors", _Run(("check", "--quiet", "--no-lock", f"--read-data-subset={part}")))

    async def snapshots(self) -> list[BackupSnapshot]:
        """Return all snapshots that can be read, oldest first."""
        return (await self.listing()).snapshots

    async def listing(self) -> Listing:
        run = _Run(("snapshots", "--json", "--no-lock"))
        await self._run("cannot list the snapshots", run)
        try:
            snapshots = output.snapshots_of(json.loads(run.last_line) or ())
        except ValueError, KeyError, TypeError:
            raise VolumeError("cannot list the snapshots: restic's output is damaged; run `restic check`") from None
        # restic skips a damaged snapshot with a warning, and succeeds.
        return Listing(snapshots, output.skipped_snapshots(run.errors, snapshots))

    async def restore(self, snapshot: str, folder: Path, *flags: str) -> None:
        """Write the snapshot's files into `folder`."""
        sparse = _Run(("restore", "--sparse", "--help"))
        await self._execute(sparse)
        flags += ("--sparse",) if sparse.code == 0 else ()
        arguments = ("restore", "--quiet", *flags, f"--target={folder}", snapshot)
        try:
            await self._run("the restore has failed", _Run(arguments))
        except ResticError as error:
            if error.fault not in (Fault.LOCKED, Fault.DENIED):
                raise
            # The lost node may have left a lock, or the keys may only allow reading.
            await self._run("the restore has failed", _Run((*arguments, "--no-lock")))

    async def _run(self, what: str, run: _Run, codes: Collection[int] = (0,)) -> None:
        """Run the command. If the repository is locked, remove stale locks and try again. `what` begins the error."""
        await self._watched(run)
        if run.code not in codes and output.fault_of(run.errors) is Fault.LOCKED:
            await self._watched(_Run(("unlock",)))
            await self._watched(run)
        if run.code not in codes:
            raise self._error(what, run)

    async def _watched(self, run: _Run) -> None:
        """Run the command, but end it if the repository stops answering."""
        command = asyncio.create_task(self._execute(run))
        watch = asyncio.create_task(self._until_silent())
        try:
            await asyncio.wait((command, watch), return_when=asyncio.FIRST_COMPLETED)
            if not command.done():
                raise self._silent(watch.result())
            command.result()
        finally:
            command.cancel()
            watch.cancel()
            await asyncio.wait((command, watch))

    async def _until_silent(self) -> _Run:
        """Probe the repository regularly. Return the probe once it has failed for ANSWER_SECONDS."""
        while True:
            await asyncio.sleep(PROBE_SECONDS)
            probe = _Run(_PROBE)
            if not await _ends_in_time(self._until_success(probe), probe):
                return probe

    async def _until_success(self, probe: _Run) -> None:
        while await self._execute(probe) != 0:  # noqa: ASYNC110
            await asyncio.sleep(ANSWER_SECONDS / 10)

    async def _execute(self, run: _Run) -> int:
        # restic must end with the daemon: the next daemon changes the files that it reads.
        try:
            with ssh_flags(self._url, self._credentials) as flags:
                command = (*DIES_WITH_DAEMON, "restic", *flags, *run.arguments)
                async with started(command, _UNLOCK_SECONDS, run.cwd, self._environment) as restic:
                    run.program = restic
                    run.errors.clear()
                    await asyncio.gather(_read_output(restic, run), _read_errors(restic, run))
                    run.code = await restic.wait()
                    return run.code
        except OSError as error:
            raise VolumeError(f"cannot start restic: {error}") from error

    def _error(self, what: str, run: _Run) -> ResticError:
        if not run.errors:
            what += f": restic has ended with the code {run.code}"
        errors = list(run.errors)
        return ResticError(output.explained(what, errors, self._url, self._credentials), output.fault_of(errors))

    def _silent(self, probe: _Run) -> VolumeError:
        what = f"the backup repository has not answered for {ANSWER_SECONDS:g} s"
        if not probe.errors:
            return VolumeError(f"{what}: check its server and the network")
        error = self._error(what, probe)
        return ResticError(str(error), error.fault or Fault.UNREACHABLE)


async def _ends_in_time(work: Awaitable[object], probe: _Run) -> bool:
    """Wait for `work`, which runs the probe. Cancel it and return False after ANSWER_SECONDS.

    Time in which restic needs a CPU does not count: on a busy host, it takes long to derive its key.
    Raises VolumeError if the work has not ended after _MOST_SAMPLES.
    """
    task = asyncio.ensure_future(work)
    idle_samples = 0
    try:
        for _ in range(_MOST_SAMPLES):
            await asyncio.wait([task], timeout=ANSWER_SECONDS / _SAMPLES)
            if task.done():
                task.result()
                return True
            if probe.program is None or not probe.program.needs_cpu():
                idle_samples += 1
            if idle_samples == _SAMPLES:
                return False
        raise VolumeError("restic has computed for too long to open the repository: check the node's CPU load")
    finally:
        task.cancel()
        await asyncio.wait([task])


async def _read_output(restic: Program, run: _Run) -> None:
    async for data in restic.stdout:
        line = data.decode(errors="replace").strip()
        if (copied := output.progress_of(line)) is not None:
            run.on_progress(copied)
        elif line:
            run.last_line = line


async def _read_errors(restic: Program, run: _Run) -> None:
    async for data in restic.stderr:
        run.errors.append(data.decode(errors="replace").strip())
        if run.arguments == _PROBE and output.fault_of([run.errors[-1]]) in _FINAL_FAULTS:
            restic.signal(signal.SIGKILL)


async def stored_snapshots(repository: Repository) -> list[BackupSnapshot]:
    """Return all snapshots, oldest first; none if the repository does not exist. Raises VolumeError."""
    return await repository.snapshots() if await repository.opens_without([Fault.MISSING]) else []
