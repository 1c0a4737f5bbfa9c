"""Both sides of the calls with which a manager opens a backup repository for a worker's job."""

import asyncio
import os
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from core.codec import decode
from core.errors import FailedPrecondition, PyswarmError
from core.model import BackupSnapshot, VolumeJob, VolumeJobKind
from identity.credentials import Credentials
from proto import backups_pb2 as pb
from proto.backups_pb2_grpc import RepositoriesStub
from pyswarm.daemon.manager_calls import call_any_manager
from worker.volumes.backups import snapshots_beside
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository
from worker.volumes.restic_output import Fault

_CALL_SECONDS = 900.0
"""A manager adds one key at a time to a target, so a call may wait for those of many other workers."""


class ManagerCalls:
    """Implements `worker.volumes.interfaces.Managers`. `managers` returns their addresses, the leader's first."""

    def __init__(self, credentials: Credentials, managers: Callable[[], Sequence[str]]) -> None:
        self._credentials = credentials
        self._managers = managers

    async def add_key(self, job: VolumeJob) -> None:
        request = pb.AddKeyRequest(job_id=job.id)
        await self._call(lambda stub: stub.AddKey(request, timeout=_CALL_SECONDS))

    async def snapshots_of_partner(self, job: VolumeJob, name: str) -> list[BackupSnapshot]:
        request = pb.ListPartnerRequest(job_id=job.id, name=name)
        response = await self._call(lambda stub: stub.ListPartner(request, timeout=_CALL_SECONDS))
        return [decode(BackupSnapshot, item) for item in response.snapshots]

    async def _call(self, call: Callable[[Any], Awaitable[Any]]) -> Any:
        try:
            return await call_any_manager(
                self._credentials,
                self._managers(),
                lambda channel: call(RepositoriesStub(channel)),
                is_final=lambda error: isinstance(error, FailedPrecondition),
            )
        except PyswarmError as error:
            raise VolumeError(f"a manager must open the backup repository for this node: {error.message}") from None


class ManagerRestic:
    """Implements `manager.storage.repository_service.Restic`. `cache` is the folder for restic's cache."""

    def __init__(self, cache: Path) -> None:
        self._cache = cache
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """One for each target, because restic needs much CPU time and memory for a key."""

    async def add_key(self, job: VolumeJob, credentials: bytes) -> None:
        async with self._locks[job.repository.rpartition("/")[0]]:
            with _as_refusal():
                # restic tries at most 20 keys, so a repeated call must not add another one.
                derived = Repository(job.repository, credentials, self._cache)
                if await derived.opens_without((Fault.PASSWORD, Fault.MISSING)):
                    return
                repository = Repository(job.repository, job.credentials, self._cache)
                await repository.open(create=job.kind is VolumeJobKind.BACKUP)
                await repository.add_key(credentials)

    async def snapshots_beside(self, job: VolumeJob, name: str) -> list[BackupSnapshot]:
        with _as_refusal():
            return await snapshots_beside(job, name, self._cache)


@contextmanager
def _as_refusal() -> Iterator[None]:
    try:
        yield
    except VolumeError as error:
        raise FailedPrecondition(f"on {os.uname().nodename}, {error}") from None
