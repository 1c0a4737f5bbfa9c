"""RPCs that connect containers to attachable networks. These containers belong to no service.

The server needs an AccessInterceptor, which authorizes calls and maps errors to gRPC statuses.
"""

import asyncio
from collections.abc import Awaitable, Callable

from core.codec import decode, encode
from core.errors import FailedPrecondition, InvalidArgument, Unavailable
from core.model import AttachedContainer, NetworkAddress, NetworkReference
from identity.access import Context, peer_identity
from manager.networks.attachments import Reported, attach, detach, find_attachable, report
from manager.state.replicator import Replicator
from manager.state.store import Commit, Store
from proto import attachments_pb2 as pb
from proto import model_pb2
from proto.attachments_pb2_grpc import AttachmentsServicer as Servicer

MAX_REQUEST = 64 << 10
"""In bytes."""
MAX_NAME = 256
_ALLOCATION_SECONDS = 5.0


class AttachmentsServicer(Servicer):
    """`until_connected` waits until the nodes have received the addresses of an attached container."""

    def __init__(self, store: Store, replicator: Replicator, until_connected: Callable[[str], Awaitable[None]]) -> None:
        self._store = store
        self._replicator = replicator
        self._until_connected = until_connected

    async def FindNetwork(self, request: pb.FindNetworkRequest, context: Context) -> model_pb2.Network:
        # Nothing is written, but `update` is needed: on a follower, `update` raises an error that names the leader.
        found: model_pb2.Network = encode(await self._replicator.update(lambda tx: find_attachable(tx, request.ref)))
        return found

    async def Attach(self, request: pb.AttachRequest, context: Context) -> model_pb2.AttachedContainer:
        if request.ByteSize() > MAX_REQUEST:
            raise InvalidArgument(f"the request is larger than {MAX_REQUEST >> 10} KiB: use fewer network aliases")
        if not (request.id and request.networks):
            raise InvalidArgument("a request to attach a container needs an id and a network")
        wanted = AttachedContainer(
            id=request.id,
            container_id=request.container_id,
            name=request.name,
            networks=tuple(decode(NetworkReference, item) for item in request.networks),
            requested=tuple(decode(NetworkAddress, item) for item in request.requested),
        )
        node_id = peer_identity(context).node_id
        attachment_id = await self._replicator.update(lambda tx: attach(tx, node_id, wanted))
        try:
            attached = await self._allocated(attachment_id)
        except FailedPrecondition, Unavailable:
            new = [reference.network_id for reference in wanted.networks]
            await self._replicator.update(lambda tx: detach(tx, attachment_id, new))
            raise
        await self._until_connected(attachment_id)
        message: model_pb2.AttachedContainer = encode(attached)
        return message

    async def ReportContainers(
        self, request: pb.ReportContainersRequest, context: Context
    ) -> pb.ReportContainersResponse:
        reported = [
            Reported(item.id, item.container_id, item.name, item.stopped, tuple(item.network_ids))
            for item in request.containers
        ]
        if any(len(item.name) > MAX_NAME for item in reported):
            raise InvalidArgument(f"the name of a container has at most {MAX_NAME} characters")
        node_id, pending = peer_identity(context).node_id, frozenset(request.pending)
        unknown = await self._replicator.update(lambda tx: report(tx, node_id, reported, pending))
        return pb.ReportContainersResponse(unknown=unknown)

    async def _allocated(self, attachment_id: str) -> AttachedContainer:
        """Wait until the container has its addresses, and return the container.

        Raises FailedPrecondition if the allocator cannot assign an address, and Unavailable after the time limit.
        """
        changed = asyncio.Event()

        def take(commit: Commit) -> None:
            if commit.restored or any(event.object.id == attachment_id for event in commit.events):
                changed.set()

        unwatch = self._store.watch(take)
        try:
            async with asyncio.timeout(_ALLOCATION_SECONDS):
                while True:
                    changed.clear()
                    attached = self._store.attached_container(attachment_id)
                    if attached is None:
                        raise Unavailable("the container was removed before it had an address")
                    if attached.error:
                        raise FailedPrecondition(attached.error)
                    if attached.network_ids == {address.network_id for address in attached.addresses}:
                        return attached
                    await changed.wait()
        except TimeoutError:
            raise Unavailable(f"no address was assigned within {_ALLOCATION_SECONDS:g} s: try again") from None
        finally:
            unwatch()
