"""Backs the cluster up to its backup target, and checks all targets by reading data back."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from core.changes import Changes
from core.docker.image_cache import is_replaceable
from core.docker.images import engine_name, reference_of
from core.errors import PyswarmError
from core.faults import describe
from core.ids import new_id
from core.model import BackupTarget, Image, VolumeJobStatus
from core.model.backups import owner_in
from core.settings.retention import Retention, listed
from core.settings.volumes import BackupPlan, parse_min_keep
from manager.images.orders import order_for
from manager.images.usage import users_by_image
from manager.server.manager import Manager
from manager.state.store import Transaction
from manager.storage import targets
from manager.storage.volumes.runs import finished, started, why_no_target, with_schedule
from pyswarm.daemon.leader import WITHOUT_QUORUM, snapshots
from pyswarm.daemon.node_api import LocalImages
from worker.volumes import expiry, trees
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository, ResticError, stored_snapshots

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

    async def back_up(self, changes: Changes) -> None:
        await self._repeat(self._back_up_if_due, changes)

    async def check(self, changes: Changes) -> None:
        await self._repeat(self._check_due_targets, changes)

    async def _repeat(self, step: Callable[[], Awaitable[None]], changes: Changes) -> None:
        """Repeat `step` while the cluster has a backup target. `changes` are those of the store."""

        async def attempt() -> bool:
            with suppress(*WITHOUT_QUORUM):
                await step()
            return any(self._store.all(BackupTarget))

        await changes.repeat(attempt, _POLL_SECONDS)

    async def _back_up_if_due(self) -> None:
        if (planned := targets.cluster_plan(self._store)) is None:
            return
        (target, plan), now = planned, self._manager.clock.now()
        runs = with_schedule(target.cluster_backup, plan, now)
        if targets.backup_time(runs, plan, now) > now:
            if runs != target.cluster_backup:
                await self._change(
                    target, lambda item: replace(item, cluster_backup=with_schedule(item.cluster_backup, plan, now))
                )
            return
        was_interrupted = bool(runs.run_id)
        is_manual = runs.run_id == targets.REQUESTED or (was_interrupted and runs.is_manual)
        runs = started(runs, new_id(), now, is_manual=is_manual)
        await self._change(target, lambda item: replace(item, cluster_backup=runs))
        try:
            status = await self._store_snapshot(target, plan, now, is_manual)
        except _FAILURES as error:
            status = VolumeJobStatus(error=self._explained(error))
        finally:
            await trees.delete(self._folders.work)

        def record(item: BackupTarget) -> BackupTarget:
            stored = item.cluster_backup
            if stored.run_id == targets.REQUESTED:
                return item
            if status.data_at:
                stored = targets.cluster_backup_with_vanished(self._store, item, status.snapshots, now)
                stored = replace(stored, hostname="" if status.is_remote else os.uname().nodename)
                item = replace(item, cluster_snapshots=status.snapshots)
            return replace(item, cluster_backup=finished(stored, status, self._manager.clock.now()))

        await self._change(target, record)

    async def _store_snapshot(
        self, target: BackupTarget, plan: BackupPlan, now: int, is_manual: bool
    ) -> VolumeJobStatus:
        repository = self._repository(target, targets.CLUSTER_REPOSITORY)
        await repository.open(create=True)
        await trees.delete(self._folders.work)
        lacks = await self._link_blobs(snapshots.new_blob_folder(self._folders.work))
        managers = [member.addr for member in self._manager.members]
        folders = self._folders
        write = partial(snapshots.write, repository, self._store, managers, folders.work, folders.run, now, is_manual)
        await expiry.making_room({repository: self._retention(target, plan)}, write)
        error = await expiry.apply_retention({repository: self._retention(target, plan)}) or lacks
        tag = self._retention(target, plan).tag
        own = listed([item for item in await repository.snapshots() if item.tag == tag], owner_in(tag))
        return VolumeJobStatus(error=error, data_at=now, snapshots=own, is_remote=await repository.is_remote())

    def _retention(self, target: BackupTarget, plan: BackupPlan) -> Retention:
        assert self._store.cluster is not None
        present = self._store.get(BackupTarget, target.id) or target
        keep = {} if present.check.run_id else plan.keep
        return Retention(
            self._store.cluster.backup_tag, keep, parse_min_keep(present.spec.min_keep), plan.mean_interval
        )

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
            if due is not None and due <= self._manager.clock.now():
                await self._check(self._store.get(BackupTarget, target.id) or target)

    async def _check(self, target: BackupTarget) -> None:
        parts = targets.parts_to_check(self._store, target)
        runs = started(target.check, new_id(), self._manager.clock.now())
        await self._change(target, lambda item: replace(item, check=runs))
        failures = []
        for name, part in parts.items():
            failure = await self._failure_in(target, name, part)
            if failure is not None and failure.is_damage:
                # A backup that has begun before the check may have deleted old data meanwhile.
                failure = await self._failure_in(target, name, part)
            if failure is not None:
                failures.append(failure)

        def record(item: BackupTarget) -> BackupTarget:
            if item.check.run_id == targets.REQUESTED:
                return item
            return targets.checked(self._store, item, failures, self._manager.clock.now())

        await self._change(target, record)

    async def _failure_in(self, target: BackupTarget, name: str, part: str) -> targets.CheckFailure | None:
        is_open = False
        try:
            repository = self._repository(target, name)
            if count := await self._count_vanished(target, name, repository):
                return targets.CheckFailure(name, f"{count} of its snapshots cannot be found")
            await repository.open()
            is_open = True
            await repository.check(part)
        except _FAILURES as error:
            is_damage = is_open and isinstance(error, ResticError) and error.fault is None
            return targets.CheckFailure(name, self._explained(error), is_damage)
        return None

    async def _count_vanished(self, target: BackupTarget, name: str, repository: Repository) -> int:
        known = targets.known_snapshots(self._store, target, name)
        present = await stored_snapshots(repository)
        now = self._manager.clock.now()
        return await self._manager.replicator.update(
            lambda tx: targets.record_listing(tx, target.id, name, known, present, now)
        )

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
