"""The jobs that send a volume to another node, and the job that receives it."""

import hashlib
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from time import time_ns

from core.errors import PyswarmError, Unavailable
from core.logs import logger
from core.model import CopyKind, VolumeJob, VolumeJobKind, VolumeJobStatus
from core.model.volumes import STANDBY
from worker.bulk.children import Call
from worker.bulk.messages import Message
from worker.bulk.port import BulkPort, Peer
from worker.volumes import rsync
from worker.volumes.interfaces import Report, RunJob, Storage, VolumeError
from worker.volumes.job_sets import JobSets, Member
from worker.volumes.mirror import PointInTimeCopy

PRECOPY_ROUNDS = 3
NEW_STANDBY = "standby-new"
"""The id of a standby copy until it and those of its partners are complete."""
_COMPLETED_BY = "completed-by"
"""A file beside a copy's data, with a digest of the ticket of the transfer that has completed the copy."""

TakeCopies = Callable[[Sequence[Member]], AbstractAsyncContextManager[Sequence[PointInTimeCopy]]]

log = logger("worker.volumes")


class Transfers:
    """`take_copies` makes the consistent local copies from which standby copies are sent."""

    def __init__(self, storage: Storage, port: BulkPort, take_copies: TakeCopies) -> None:
        self._storage = storage
        self._port = port
        self._take_copies = take_copies
        self.jobs: Mapping[VolumeJobKind, RunJob] = {
            VolumeJobKind.RECEIVE: self._receive,
            VolumeJobKind.PRECOPY: self._precopy,
            VolumeJobKind.FINAL_COPY: self._final_copy,
            VolumeJobKind.SEND_STANDBY: JobSets(self._send_standby).run,
        }

    async def _receive(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        rsync.check_installed()
        await self._storage.pull(job.images)
        with rsync.volume_errors(), self._port.expect(_peer(job)) as sockets:
            report(VolumeJobStatus(is_ready=True))
            try:
                while True:
                    await _Reception(self._storage, job).run(self._port, await sockets.get())
            finally:
                if job.copy_id == STANDBY:
                    await self._storage.delete_copy(job.name, NEW_STANDBY)

    async def _precopy(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        return await self._send(job, report, await self._storage.folder(job), rounds=PRECOPY_ROUNDS)

    async def _final_copy(self, job: VolumeJob, report: Report) -> VolumeJobStatus:
        with self._storage.hold(job.name):
            await self._check_unused(job.name)
            status = await self._send(job, report, await self._storage.folder(job), at=time_ns(), is_last=True)
            await self._check_unused(job.name)
        return status

    async def _send_standby(self, members: Sequence[Member]) -> list[VolumeJobStatus]:
        async with self._take_copies(members) as copies:
            return [
                await self._send(member.job, member.report, copy.data, at=copy.at)
                for member, copy in zip(members, copies, strict=True)
            ]

    async def _send(
        self, job: VolumeJob, report: Report, source: Path, *, rounds: int = 1, at: int = 0, is_last: bool = False
    ) -> VolumeJobStatus:
        """Send `source`. If the time `at` of its data is given, the peer completes its copy."""
        rsync.check_installed()
        total = 0

        async def progress(message: Message) -> None:
            nonlocal total
            total = message["total"]
            report(VolumeJobStatus(copied=message["copied"], total=total))

        request = {"role": "send", "source": str(source), "source_id": rsync.source_id(job)}
        plan = {"rounds": rounds, "at": at, "is_last": is_last}
        with rsync.volume_errors():
            await self._port.send(_peer(job), rsync.CHILD, {**request, **plan}, {"progress": progress})
        return VolumeJobStatus(copied=total, total=total, data_at=at)

    async def _check_unused(self, name: str) -> None:
        if containers := await self._storage.containers(name):
            raise VolumeError(
                f"the container {containers[0][:12]} uses volume {name} on its old node: stop the container, and move "
                "the volume again"
            )


class _Reception:
    """One connection to the job RECEIVE. The child process calls the methods after it has authenticated the peer."""

    def __init__(self, storage: Storage, job: VolumeJob) -> None:
        self._storage = storage
        self._job = job
        self._is_standby = job.copy_id == STANDBY
        self._copy_id = NEW_STANDBY if self._is_standby else job.copy_id
        self._digest = hashlib.sha256(b"completed " + job.ticket.encode()).digest()
        self._is_authenticated = False
        self._folder = Path()

    async def run(self, port: BulkPort, sock: socket.socket) -> None:
        """Raise PyswarmError if the transfer fails. A connection from anyone else does not disturb the job."""
        methods = {"open": self._open, "finish": self._finish, "discard": self._discard}
        calls = {name: _for_child(method) for name, method in methods.items()}
        try:
            await port.receive(sock, _peer(self._job), rsync.CHILD, {"role": "receive"}, calls)
        except PyswarmError as error:
            if self._is_authenticated:
                raise
            log.warning("a connection for a volume was refused", volume=self._job.name, reason=error.message)

    async def _open(self, _: Message) -> Message:
        """Return the folders for the child; nothing if the copy is complete already."""
        self._is_authenticated = True
        name = self._job.name
        complete = await self._storage.complete_folder(name, self._job.copy_id)
        if self._is_standby:
            await self._storage.delete_copy(name, NEW_STANDBY)
        elif complete is not None and self._has_completed(complete):
            # A restarted sender repeats its job. The copy must stay complete, because it may become the volume now.
            return {}
        self._folder = await self._storage.work_folder(name, self._copy_id, CopyKind.INCOMING)
        return {"folder": str(self._folder), "previous": str(complete) if complete and self._is_standby else ""}

    async def _finish(self, message: Message) -> None:
        if not message["at"]:
            return
        name = self._job.name
        if self._is_standby:
            await self._storage.work_folder(name, NEW_STANDBY, CopyKind.STANDBY)
            await self._storage.complete(name, NEW_STANDBY, message["at"])
            await self._storage.replace_copies([name, *self._job.partners], STANDBY, by=NEW_STANDBY)
        else:
            (self._folder / _COMPLETED_BY).write_bytes(self._digest)
            await self._storage.complete(name, self._copy_id, message["at"])

    async def _discard(self, _: Message) -> None:
        await self._storage.delete_copy(self._job.name, self._copy_id)

    def _has_completed(self, folder: Path) -> bool:
        return (folder / _COMPLETED_BY).exists() and (folder / _COMPLETED_BY).read_bytes() == self._digest


def _for_child(method: Call) -> Call:
    """Convert the method's errors, so that the child passes them on to the sender."""

    async def call(message: Message) -> Message | None:
        try:
            return await method(message)
        except (VolumeError, OSError) as error:
            raise Unavailable(f"the target node cannot store the copy: {error}") from None

    return call


def _peer(job: VolumeJob) -> Peer:
    return Peer(job.peer_id, job.peer_addr, job.ticket)
