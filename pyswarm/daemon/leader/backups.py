"""Backs the cluster up to its backup target, and checks all targets by reading data back."""

import asyncio
import os
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from core.docker.image_cache import is_replaceable
from core.docker.images import engine_name, reference_of
from core.errors import PyswarmError
from core.faults import describe
from core.ids import new_id
from core.model import BackupTarget, Image, VolumeJobStatus
from core.settings.volumes import BackupPlan
from manager.images.orders import order_for
from manager.images.usage import users_by_image
from manager.server.manager import Manager
from manager.state.store import Transaction
from manager.storage import targets
from manager.storage.volumes.runs import finished, started, why_no_target, with_schedule
from pyswarm.daemon.leader import WITHOUT_QUORUM, snapshots
from pyswarm.daemon.node_api import LocalImages
from worker.volumes import trees
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository

_POLL_SECONDS = 2.0
_FAILURES = (VolumeError, OSError, PyswarmError)


class BackupFolders(NamedTuple):
    work: Path
    run: Path
    """A folder in memory."""
    cache: Path


class TargetRuns:
    """Runs only on the leader. A run that a user requests during another one starts when that has ended."""

    def __init__(self, manager: Manager, images: LocalImages, node_id: str, folders: BackupFolders) -> None:
        self._manager = manager
        self._store = manager.store
        self._images = images
        self._node_id = node_id
        self._folders = folders

    async def back_up(self) -> None:
        await _repeat(self._back_up_if_due)

    async def check(self) -> None:
        await _repeat(self._check_due_targets)

    async def _back_up_if_due(self) -> None:
        if (planned := targets.cluster_plan(self._store)) is None:
            return
        (target, plan), now = planned, time.time_ns()
        runs = with_schedule(target.cluster_backup, plan, now)
        if targets.backup_time(runs, plan, now) > now:
            if runs != target.cluster_backup:
                await self._change(
                    target, lambda item: replace(item, cluster_backup=with_schedule(item.cluster_backup, plan, now))
                )
            return
        runs = started(runs, new_id(), now)
        await self._change(target, lambda item: replace(item, cluster_backup=runs))
        try:
            status = await self._store_snapshot(target, plan, now)
        except _FAILURES as error:
            status = VolumeJobStatus(error=self._explained(error))
        finally:
            await trees.delete(self._folders.work)
        if status.data_at:
            runs = replace(runs, hostname="" if status.is_remote else os.uname().nodename)

        def record(item: BackupTarget) -> BackupTarget:
            is_requested = item.cluster_backup.run_id == targets.REQUESTED
            return item if is_requested else replace(item, cluster_backup=finished(runs, status, time.time_ns()))

        await self._change(target, record)

    async def _store_snapshot(self, target: BackupTarget, plan: BackupPlan, now: int) -> VolumeJobStatus:
        repository = self._repository(target, targets.CLUSTER_REPOSITORY)
        await repository.open(create=True)
        await trees.delete(self._folders.work)
        lacks = await self._link_blobs(snapshots.new_blob_folder(self._folders.work))
        managers = [member.addr for member in self._manager.members]
        await snapshots.write(repository, self._store, managers, self._folders.work, self._folders.run, now)
        assert self._store.cluster is not None
        keep = {} if (self._store.get(BackupTarget, target.id) or target).check.run_id else plan.keep
        error = await repository.apply_retention(self._store.cluster.id, keep) or lacks
        return VolumeJobStatus(error=error, data_at=now, is_remote=await repository.is_remote())

    async def _link_blobs(self, folder: Path) -> str:
        """Put the blobs of all images into `folder`. Return an error if one is missing that only users can replace."""
        blobs, seen, error = self._images.store, set[str](), ""
        # A push may end meanwhile.
        while image := next((item for item in self._store.all(Image) if item.pushed_at and item.id not in seen), None):
            seen.add(image.id)
            try:
                if missing := tuple(blob for blob in image.spec.blobs if not blobs.has(blob.digest)):
                    await self._images.fetch(replace(order_for(self._store, image, self._node_id), blobs=missing))
                for path in (blobs.path(blob.digest) for blob in image.spec.blobs):
                    with suppress(FileExistsError):
                        os.link(path, folder / path.name)
            except (PyswarmError, FileNotFoundError) as failure:
                reference = reference_of(image.spec)
                if not is_replaceable(image.spec.labels) and reference in users_by_image(self._store):
                    error = f"the backup is stored, but lacks the image {engine_name(reference)}: {describe(failure)}"
            await asyncio.sleep(0)
        return error

    async def _check_due_targets(self) -> None:
        for target in self._store.all(BackupTarget):
            due = targets.check_time(self._store, target)
            if due is not None and due <= time.time_ns():
                await self._check(self._store.get(BackupTarget, target.id) or target)

    async def _check(self, target: BackupTarget) -> None:
        part, runs = targets.part_to_check(target), started(target.check, new_id(), time.time_ns())
        await self._change(target, lambda item: replace(item, check=runs))
        errors = []
        for name in targets.repositories_on(self._store, target):
            # A backup that has begun before the check may delete old data, and so make the first attempt fail.
            if await self._error_in(target, name, part) and (error := await self._error_in(target, name, part)):
                errors.append(error)
        more = f" ({len(errors) - 1} more repositories have failed)" if len(errors) > 1 else ""
        status = VolumeJobStatus(error=errors[0] + more) if errors else VolumeJobStatus(data_at=runs.started_at)

        def record(item: BackupTarget) -> BackupTarget:
            if item.check.run_id == targets.REQUESTED:
                return item
            return replace(
                item, check=finished(runs, status, time.time_ns()), passed_checks=item.passed_checks + (not errors)
            )

        await self._change(target, record)

    async def _error_in(self, target: BackupTarget, name: str, part: str) -> str:
        try:
            repository = self._repository(target, name)
            await repository.open()
            await repository.check(part)
        except _FAILURES as error:
            return f"repository {name}: {self._explained(error)}"
        return ""

    def _repository(self, target: BackupTarget, name: str) -> Repository:
        if (secret := self._store.secret_by_name(target.spec.secret)) is None:
            raise VolumeError(why_no_target(self._store, target.spec.name))
        return Repository(target.repository(name), secret.spec.data, self._folders.cache)

    def _explained(self, error: Exception) -> str:
        return f"on {os.uname().nodename}, {error if isinstance(error, VolumeError) else describe(error)}"

    async def _change(self, target: BackupTarget, change: Callable[[BackupTarget], BackupTarget]) -> None:
        def update(tx: Transaction) -> None:
            if (present := tx.get(BackupTarget, target.id)) is not None:
                tx.update(change(present))

        await self._manager.replicator.update(update)


async def _repeat(step: Callable[[], Awaitable[None]]) -> None:
    while True:
        with suppress(*WITHOUT_QUORUM):
            await step()
        await asyncio.sleep(_POLL_SECONDS)
