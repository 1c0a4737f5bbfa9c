"""The jobs BACKUP and RESTORE."""

import asyncio
import json
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from core.model import BackupSnapshot, CopyKind, VolumeJob, VolumeJobStatus
from core.model.backups import owner_in
from core.model.volumes import INCOMING, LATEST, STANDBY
from core.settings import volumes
from core.settings.retention import Retention, listed
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import BackupMode
from core.text import printable
from worker.volumes import expiry, local_copy, trees
from worker.volumes.engine import Pauses, RunningContainer
from worker.volumes.interfaces import Managers, Report, Storage, VolumeError
from worker.volumes.job_sets import JobSets, Member
from worker.volumes.mirror import Mirrors, PointInTimeCopy, engine_errors
from worker.volumes.restic import Repository, stored_snapshots
from worker.volumes.restic_output import Fault
from worker.volumes.snapshot_choice import choose_snapshot, matching_partner, without_partners

_LONGEST_COMMAND_HOURS = 6
_PROGRESS_SECONDS = 2.0
_TOP_FOLDERS = (["data"], ["_data"])
"""The top level of a snapshot: the folder of the mirror, or in the mode `live` that of the engine."""
_LINK_ATTEMPTS = 3
_RESTORES_AT_ONCE = 3
"""After a recovery, one node may restore all volumes, and each restic needs much memory."""
_JOB_FILE = "restore-job"
"""The file in the copy INCOMING with the id of the job that has filled it."""
_SNAPSHOT_FILE = "restore-snapshot"
"""The file in the copy INCOMING with the id of the restored snapshot."""
_PARTNERS_FILE = "restore-partners"
"""The file in the copy INCOMING with `VolumeJobStatus.partner_snapshots` as JSON."""


@dataclass(frozen=True, slots=True)
class _TargetLimits:
    """Limits a node's restic processes on one target, whose server may allow only ten connections.

    No job holds a slot while it copies a volume, or waits for a pause.
    """

    reads: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(2))
    uploads: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(2))
    manual_uploads: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(1))
    """A user or a release waits for these, so they do not queue behind scheduled backups."""


class _Upload(NamedTuple):
    job: VolumeJob
    snapshot: str
    at: int
    size: int


class Backups:
    """`cache` is the folder for restic's cache."""

    def __init__(self, storage: Storage, pauses: Pauses, mirrors: Mirrors, managers: Managers, cache: Path) -> None:
        self._storage = storage
        self._pauses = pauses
        self._mirrors = mirrors
        self._managers = managers
        self._cache = cache
        self._restores = asyncio.Semaphore(_RESTORES_AT_ONCE)
        self._limits: defaultdict[str, _TargetLimits] = defaultdict(_TargetLimits)
        self._sets = JobSets(self._back_up_together)

    async def back_up(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        """Store a snapshot, and delete old ones. If only the deletion fails, the result has `data_at` and `error`."""
        return await self._sets.run(job, report)

    async def _back_up_together(self, members: Sequence[Member]) -> list[VolumeJobStatus]:
        """Back up volumes with one target and one mode. Old snapshots expire only when all new ones are stored."""
        for job, _ in members:
            await self._storage.folder(job)
            async with self._limits_of(job).reads:
                await self._open(job, create=True)  # first, so that no container is paused in vain
        await self._discard_partial_backups([job for job, _ in members])
        async with AsyncExitStack() as upload_slot:
            async with self._sources(members) as sources:
                await upload_slot.enter_async_context(self._upload_limit(members[0].job))
                uploads = await self._upload_all(members, sources)
            error = await expiry.apply_retention(self._retentions(members))
            return [await self._result(upload, error) for upload in uploads]

    def _retentions(self, members: Sequence[Member]) -> expiry.Retentions:
        return {self._repository(job): _retention_of(job) for job, _ in members}

    async def _discard_partial_backups(self, jobs: Sequence[VolumeJob]) -> None:
        """Delete what interrupted runs have left. `keep` would count it, and expire a complete backup in its place."""
        if len(jobs) == 1 or jobs[0].keeps_all:
            return
        async with self._limits_of(jobs[0]).reads:
            by_volume = {job.name: await self._repository(job).snapshots() for job in jobs}
            for job in jobs:
                for snapshot in without_partners(job, by_volume):
                    with suppress(VolumeError):  # a target that forbids deletions must still get backups
                        await self._repository(job).discard(snapshot.id)

    async def _upload_all(self, members: Sequence[Member], sources: Sequence[PointInTimeCopy]) -> list[_Upload]:
        uploads: list[_Upload] = []
        try:
            for member, source in zip(members, sources, strict=True):
                store = partial(self._upload, member, source)
                new_ids = [upload.snapshot for upload in uploads]
                uploads.append(await expiry.making_room(self._retentions(members), store, new_ids))
        except VolumeError:
            for upload in uploads:  # under `keep`, they would displace snapshots that have their partners
                with suppress(VolumeError):
                    await self._repository(upload.job).discard(upload.snapshot)
            raise
        return uploads

    async def _upload(self, member: Member, source: PointInTimeCopy) -> _Upload:
        job, report = member
        size = await local_copy.size_of(source.data)
        snapshot = await self._repository(job).back_up(
            source.data,
            job.tag,
            source.at,
            size,
            lambda copied: report(VolumeJobStatus(copied=min(copied, size), total=size)),
            is_live=volumes.settings_of(job.labels).backup_mode is BackupMode.LIVE,
            is_manual=job.is_manual,
            partners=job.partners,
            release=job.release,
        )
        return _Upload(job, snapshot, source.at, size)

    async def _result(self, upload: _Upload, error: str) -> VolumeJobStatus:
        job, snapshot, at, size = upload
        snapshots = await self._repository(job).snapshots()
        if all(found.id != snapshot for found in snapshots):
            raise VolumeError(
                "the new snapshot was deleted at once, because others have later times: check the nodes' clocks"
            )
        newest = listed(snapshots, owner_in(job.tag))
        return VolumeJobStatus(error=error, copied=size, total=size, data_at=at, snapshots=newest)

    def _repository(self, job: VolumeJob) -> Repository:
        return Repository(job.repository, job.credentials, self._cache)

    async def _open(self, job: VolumeJob, *, create: bool = False) -> None:
        """Open the job's repository. For a derived password, a manager creates it, so that the user's opens it too."""
        repository = self._repository(job)
        if not job.has_derived_password:
            await repository.open(create=create)
            return
        faults = (Fault.PASSWORD, Fault.MISSING) if create else (Fault.PASSWORD,)
        if await repository.opens_without(faults):
            return
        await self._managers.add_key(job)
        if not await repository.opens_without(faults):
            raise VolumeError(
                "this node and the managers see different repositories on the backup target: mount its folder on all "
                "nodes, or use a target such as S3 or SFTP"
            )

    def _limits_of(self, job: VolumeJob) -> _TargetLimits:
        return self._limits[_target_url(job)]

    def _upload_limit(self, job: VolumeJob) -> asyncio.Semaphore:
        limits = self._limits_of(job)
        return limits.manual_uploads if job.is_manual else limits.uploads

    async def check(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        """Check that this node can read the newest backup, and find out whether it is on another machine."""
        if job.snapshot:
            await asyncio.to_thread(_check_file_of_snapshot, job)
            return VolumeJobStatus()
        repository, _ = await self._find(job)
        return VolumeJobStatus(is_remote=await repository.is_remote())

    async def _find(self, job: VolumeJob) -> tuple[Repository, BackupSnapshot]:
        repository = self._repository(job)
        async with self._limits_of(job).reads:
            await self._open(job)
            listing = await repository.listing()
            snapshots = listing.snapshots
            if listing.damaged and job.snapshot == LATEST:
                raise VolumeError(f"{listing.doubt}: choose another with --from, which `pyswarm volume backups` lists")
            chosen = choose_snapshot(snapshots, job, time.time_ns())
            # The managers know only of complete backups, except after a recovery.
            may_be_partial = job.snapshot == LATEST and (chosen.at > job.data_at or job.without_lock)
            if may_be_partial:
                for name in filter(volumes.is_name, chosen.partners):
                    chosen = matching_partner(chosen, snapshots, name, await self._snapshots_of_partner(job, name))
        return repository, chosen

    async def _snapshots_of_partner(self, job: VolumeJob, name: str) -> list[BackupSnapshot]:
        try:
            if job.has_derived_password:
                return await self._managers.snapshots_of_partner(job, name)
            return await snapshots_beside(job, name, self._cache)
        except VolumeError as error:
            raise VolumeError(
                f"cannot find the matching backup of {name}, so choose one with --from: {error}"
            ) from None

    async def restore(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        """Fill the copy INCOMING. After an error, no such copy is left."""
        await self._storage.pull(job.images)
        # The job is repeated after a restart of the daemon, when the leader may already rely on its result.
        folder = await self._storage.complete_folder(job.name, INCOMING)
        if folder is None or not (folder / _JOB_FILE).exists() or (folder / _JOB_FILE).read_text() != job.id:
            async with self._restores:
                folder = await self._fill(job, report)
        size = await local_copy.size_of(folder / "data")
        at = await self._storage.copy_time(job.name, INCOMING)
        id_file = folder / _SNAPSHOT_FILE
        restored = (BackupSnapshot(id_file.read_text(), at, size),) if id_file.exists() else ()
        partners_file = folder / _PARTNERS_FILE
        partners = json.loads(partners_file.read_text()) if partners_file.exists() else {}
        return VolumeJobStatus(
            copied=size, total=size, data_at=at, snapshots=restored, partner_snapshots=frozendict(partners)
        )

    async def _fill(self, job: VolumeJob, report: Report) -> Path:
        await self._storage.delete_copy(job.name, INCOMING)
        folder = await self._storage.work_folder(job.name, INCOMING, CopyKind.INCOMING)
        try:
            at = await (self._from_standby if job.snapshot == STANDBY else self._from_backup)(job, folder, report)
            (folder / _JOB_FILE).write_text(job.id)
            await self._storage.complete(job.name, INCOMING, at)
        except VolumeError, OSError, asyncio.CancelledError:
            await self._storage.delete_copy(job.name, INCOMING)
            raise
        return folder

    @asynccontextmanager
    async def _sources(self, members: Sequence[Member]) -> AsyncIterator[list[PointInTimeCopy]]:
        begin = time.time_ns()
        for job, _ in members:
            if command := volumes.settings_of(job.labels).backup_before:
                with engine_errors():
                    await self._run_before(job.name, command)
        mode = volumes.settings_of(members[0].job.labels).backup_mode
        if mode is BackupMode.LIVE:
            with ExitStack() as holds:
                for job, _ in members:
                    if is_unnamed(job.name):  # the next task would take the folder away
                        holds.enter_context(self._storage.hold(job.name))
                        await self._storage.containers(job.name)  # this waits for a task that is being started
                yield [PointInTimeCopy(await self._storage.folder(job), begin) for job, _ in members]
            return
        take = self._mirrors.stopped if mode is BackupMode.STOP else self._mirrors.paused
        async with take(members) as copies:
            yield copies

    async def _run_before(self, name: str, command: str) -> None:
        """Run the command in a task's container. Prefer a service that has the command on its mount."""
        containers = await self._storage.containers(name)
        await self._pauses.wait_for_health_checks(containers)
        tasks = [container for container in await self._pauses.running(containers) if container.is_task]
        if not tasks:
            raise VolumeError(f"no task runs with the volume, so {volumes.BACKUP_BEFORE} cannot run: start the service")
        chosen = min(tasks, key=lambda container: (not _has_command(container, name), container.name))
        failure = f"the command of {volumes.BACKUP_BEFORE} in {chosen.name}"
        try:
            async with asyncio.timeout(_LONGEST_COMMAND_HOURS * 3600):
                code, errors = await self._pauses.execute(chosen.id, ("sh", "-c", command))
        except TimeoutError:
            raise VolumeError(f"{failure} has not ended within {_LONGEST_COMMAND_HOURS} hours") from None
        if code:
            raise VolumeError(f"{failure} has ended with the code {code}" + (errors and f": {printable(errors)}"))

    async def _from_backup(self, job: VolumeJob, folder: Path, report: Report) -> int:
        """Create `folder/data`. Return the data's time."""
        repository, snapshot = await self._find(job)
        partners = await self._partner_snapshots(job, snapshot)

        def with_partners(status: VolumeJobStatus) -> None:
            report(replace(status, partner_snapshots=frozendict(partners)))

        with_partners(VolumeJobStatus(total=snapshot.size))
        restored = folder / "restored"
        async with local_copy.leaving_space(folder, snapshot.size), _reporting(restored, snapshot.size, with_partners):
            await repository.restore(snapshot.id, restored, *["--no-lock"] * job.without_lock)
        top = [path.name for path in restored.glob("*")]
        if top not in _TOP_FOLDERS or (restored / top[0]).is_symlink() or not (restored / top[0]).is_dir():
            raise VolumeError(f"the snapshot {snapshot.id} is not a backup of a volume: choose another snapshot")
        (restored / top[0]).rename(folder / "data")
        restored.rmdir()
        (folder / _SNAPSHOT_FILE).write_text(snapshot.id)
        (folder / _PARTNERS_FILE).write_text(json.dumps(partners))
        return snapshot.at

    async def _partner_snapshots(self, job: VolumeJob, snapshot: BackupSnapshot) -> dict[str, str]:
        """Return `VolumeJobStatus.partner_snapshots`. Errors do not fail the job: the leader may need no partner."""
        ids = dict.fromkeys(filter(volumes.is_name, snapshot.partners), "")
        for name in ids:
            with suppress(VolumeError):
                async with self._limits_of(job).reads:
                    found = await self._snapshots_of_partner(job, name)
                ids[name] = next((item.id for item in found if item.at == snapshot.at), "")
        return ids

    async def _from_standby(self, job: VolumeJob, folder: Path, report: Report) -> int:
        """Create `folder/data`, which shares no file with the standby copy. Return the data's time."""
        links = folder / "links"
        at = await self._link_standby(job.of_volume or job.name, links)
        size = await local_copy.size_of(links)
        needed = 0 if local_copy.can_reflink(folder) else size
        async with local_copy.leaving_space(folder, needed), _reporting(folder / "data", size, report):
            await local_copy.copy(links, folder / "data")
        await trees.delete(links)
        return at

    async def _link_standby(self, name: str, links: Path) -> int:
        """Create hard links to the files of the standby copy, which may be replaced at any time. Return its time."""
        problem = "a newer one has replaced it each time: try again"
        for _ in range(_LINK_ATTEMPTS):
            standby = await self._storage.complete_folder(name, STANDBY)
            if standby is None:
                raise VolumeError(f"this node has no complete standby copy of {name}: see `pyswarm volume inspect`")
            at = await self._storage.copy_time(name, STANDBY)
            try:
                await local_copy.copy(standby / "data", links, link=True)
                if await self._storage.copy_time(name, STANDBY) == at:
                    return at
            except VolumeError as error:
                problem = str(error)
            await trees.delete(links)
        raise VolumeError(f"cannot read the standby copy: {problem}")


async def snapshots_beside(job: VolumeJob, name: str, cache: Path) -> list[BackupSnapshot]:
    """Return the snapshots of the named volume on the job's target. Raises VolumeError."""
    return await stored_snapshots(Repository(f"{_target_url(job)}/{name}", job.credentials, cache))


def _check_file_of_snapshot(job: VolumeJob) -> None:
    """Raise VolumeError unless the repository, which is a folder, has the job's snapshot. This needs no password."""
    if not any(Path(job.repository, "snapshots").glob(f"{job.snapshot}*")):
        raise VolumeError("this node does not see the snapshot: mount the target's folder on all nodes")


def _target_url(job: VolumeJob) -> str:
    return job.repository.rpartition("/")[0]


def _retention_of(job: VolumeJob) -> Retention:
    plan = volumes.settings_of(job.labels).backup
    if plan is None or job.keeps_all:
        return Retention(job.tag)
    return Retention.of_volume(job.tag, plan, job.min_keep)


def _has_command(container: RunningContainer, name: str) -> bool:
    return volumes.BACKUP_BEFORE in container.volume_labels.get(name, ())


@asynccontextmanager
async def _reporting(folder: Path, total: int, report: Report) -> AsyncIterator[None]:
    """Report the growth of the folder during the block."""

    async def measure() -> None:
        while True:
            await asyncio.sleep(_PROGRESS_SECONDS)
            copied = await local_copy.size_of(folder)
            report(VolumeJobStatus(copied=copied, total=max(total, copied)))

    measuring = asyncio.create_task(measure())
    try:
        yield
    finally:
        measuring.cancel()
        await asyncio.wait([measuring])
