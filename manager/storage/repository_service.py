"""RPCs for the steps of a worker's backup job that need the target's password.

The server needs an AccessInterceptor, which authorizes calls and maps errors to gRPC statuses.
"""

from collections.abc import Sequence
from typing import Protocol

from core.codec import encode
from core.model import BackupSnapshot, Volume, VolumeJob, VolumeJobKind
from core.settings.volumes import check_name
from identity.access import Context, peer_identity
from manager.state.store import View
from manager.storage.volumes.orders import for_worker, job_on_repository
from manager.storage.volumes.partners import is_still_partner
from proto import backups_pb2 as pb
from proto.backups_pb2_grpc import RepositoriesServicer as Servicer


class Restic(Protocol):
    """Runs restic on this manager. The methods raise FailedPrecondition."""

    async def add_key(self, job: VolumeJob, credentials: bytes) -> None:
        """Let the password in `credentials` open the job's repository. For a backup, create that if it is missing."""
        ...

    async def snapshots_beside(self, job: VolumeJob, name: str) -> Sequence[BackupSnapshot]:
        """Return the snapshots of the named volume on the job's target."""
        ...


class RepositoriesServicer(Servicer):
    def __init__(self, view: View, restic: Restic) -> None:
        self._view = view
        self._restic = restic

    async def AddKey(self, request: pb.AddKeyRequest, context: Context) -> pb.AddKeyResponse:
        job = job_on_repository(self._view, peer_identity(context).node_id, request.job_id)
        await self._restic.add_key(job, for_worker(job).credentials)
        return pb.AddKeyResponse()

    async def ListPartner(self, request: pb.ListPartnerRequest, context: Context) -> pb.ListPartnerResponse:
        check_name(request.name)
        job = job_on_repository(self._view, peer_identity(context).node_id, request.job_id)
        volume = self._view.named(Volume, job.of_volume) or self._view.get(Volume, job.volume_id)
        is_restore = job.kind is VolumeJobKind.RESTORE
        if volume is None or not is_restore or not is_still_partner(self._view, volume, request.name):
            return pb.ListPartnerResponse()
        snapshots = await self._restic.snapshots_beside(job, request.name)
        return pb.ListPartnerResponse(snapshots=map(encode, snapshots))
