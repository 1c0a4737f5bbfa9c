"""Connects this node's standalone containers to the cluster's attachable networks.

The managers store an attachment for each of these containers, with its addresses. The node reports its containers, so
that the managers release the addresses of removed containers. This also works if a container was removed while the
daemon did not run.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from random import Random
from typing import Any

import grpc

from core.backoff import Backoff
from core.codec import decode, encode
from core.errors import (
    DeadlineExceeded,
    FailedPrecondition,
    NotFound,
    PermissionDenied,
    PyswarmError,
    Removed,
    Unavailable,
)
from core.ids import new_id
from core.logs import logger
from core.model import AttachedContainer, ContainerSpec, DNSConfig, Network, Task, TaskSpec
from identity.credentials import Credentials
from proto import attachments_pb2 as pb
from proto.attachments_pb2_grpc import AttachmentsStub
from pyswarm.daemon.attachments.containers import EngineContainer, EngineContainers
from pyswarm.daemon.manager_calls import call_any_manager
from pyswarm.daemon.node_api import Attached, AttachRequest
from worker.engine_calls.local_engine import LocalEngine
from worker.network import Attachment, Networks
from worker.network.plan import short
from worker.task_errors import TaskError, TemporaryError

CHECK_PERIOD = 60.0
"""Seconds after which the containers are reported even if no event has arrived."""
_CALL_SECONDS = 10.0
_NETWORK_SECONDS = 20.0
"""The time limit for setting up a network on this node."""
_LEADER_SECONDS = 4.0
"""How long a user's request waits for a leader."""
_ASK_AGAIN_SECONDS = 0.3
_SETTLE_SECONDS = 0.05
"""Seconds to wait after an event, because a removed container causes several events."""
_RETRY_SECONDS = 2.0
_MAX_RETRY_SECONDS = 60.0


log = logger("node.attachments")


class NodeAttachments:
    """Implements `api.ports.Attachments`.

    `managers` returns the managers' addresses, the leader's first. `expected` returns the ids of the
    attachments that the managers have announced for this node.
    """

    def __init__(
        self,
        credentials: Credentials,
        managers: Callable[[], Sequence[str]],
        networks: Networks,
        engine: LocalEngine | None,
        expected: Callable[[], Collection[str]],
    ) -> None:
        self._credentials = credentials
        self._managers = managers
        self._networks = networks
        self._containers = EngineContainers(engine)
        self._has_engine = engine is not None
        self._expected = expected
        self._pending: Counter[str] = Counter()
        """The ids of attachments and containers that are being connected. Their addresses stay reserved."""
        self._reported: Collection[str] = ()
        """The ids of the containers in the last report."""
        self._lock = asyncio.Lock()
        """Lets only one call at a time change this node's attachments on the managers."""
        self._wake = asyncio.Event()

    @property
    def warnings(self) -> tuple[str, ...]:
        return self._containers.redirects.warnings

    async def run(self) -> None:
        """Report changes of the attached containers until cancelled."""
        async with asyncio.TaskGroup() as group:
            if self._has_engine:
                group.create_task(self._follow_events())
            group.create_task(self._report_changes())

    async def find_network(self, ref: str) -> Network:
        request = pb.FindNetworkRequest(ref=ref)
        return decode(
            Network, await self._call_with_retries(lambda stub: stub.FindNetwork(request, timeout=_CALL_SECONDS))
        )

    @asynccontextmanager
    async def attach(self, request: AttachRequest) -> AsyncIterator[Attached]:
        attachment_id = new_id()
        pending = request.container_id or attachment_id
        self._pending[pending] += 1
        try:
            attached = await self._reserve(attachment_id, request)
            yield Attached(attached.id, await self._set_up(attached, request.dns))
        finally:
            self._pending[pending] -= 1
            await asyncio.shield(self.refresh())

    async def refresh(self) -> None:
        if not await self._try_to_report():
            self._wake.set()  # to retry in the background

    async def disconnect_all(self) -> None:
        """Disconnect all containers. Call this when the node leaves its cluster."""
        try:
            for container in await self._containers.list():
                for network in container.networks:
                    await self._containers.disconnect(container, network)
        except Unavailable as error:
            log.warning("containers are not disconnected from the cluster's networks", reason=error.message)

    async def _reserve(self, attachment_id: str, request: AttachRequest) -> AttachedContainer:
        message = pb.AttachRequest(
            id=attachment_id,
            container_id=request.container_id,
            name=request.name,
            networks=[encode(item) for item in request.networks],
            requested=[encode(item) for item in request.requested],
        )
        if request.requested:
            await self.refresh()  # releases the address of a container that was removed just now
        async with self._lock:
            found = await self._call_with_retries(partial(_attach, message))
        return decode(AttachedContainer, found)

    async def _set_up(self, attached: AttachedContainer, dns: DNSConfig) -> Mapping[str, Attachment]:
        """Wait until this node has the container's networks. Return how to connect the container to each network."""
        spec = TaskSpec(ContainerSpec(dns=dns), networks=attached.networks)
        task = Task(attached.id, spec=spec, addresses=attached.addresses)
        try:
            async with asyncio.timeout(_NETWORK_SECONDS):
                found = await self._networks.attachments(task)
        except TaskError as error:
            raise FailedPrecondition(str(error)) from None
        except TemporaryError as error:
            raise Unavailable(str(error)) from None
        except TimeoutError:
            raise Unavailable(
                f"this node has not set up the network within {_NETWORK_SECONDS:g} s: see its errors in "
                "`pyswarm node inspect`"
            ) from None
        return {
            network_id: attachment
            for network_id in attached.network_ids
            for attachment in found
            if attachment.network.endswith(short(network_id))
        }

    # -- reports

    async def _follow_events(self) -> None:
        """Request a report when the engine starts, and after each event of an attached container."""
        while True:
            try:
                async for ids in self._containers.changes():
                    if not ids or not set(ids).isdisjoint(self._reported):
                        self._wake.set()
            except Unavailable as error:
                log.debug("the engine's events are not followed; retrying", reason=error.message)
            except Exception:
                log.exception("the engine's events are not followed; retrying")
            await asyncio.sleep(_RETRY_SECONDS)

    async def _report_changes(self) -> None:
        backoff = Backoff(Random(), first=_RETRY_SECONDS, limit=_MAX_RETRY_SECONDS)
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_PERIOD):
                    await self._wake.wait()
            await asyncio.sleep(_SETTLE_SECONDS)
            self._wake.clear()
            if await self._try_to_report():
                backoff.reset()
            else:
                self._wake.set()
                await asyncio.sleep(backoff.next())

    async def _try_to_report(self) -> bool:
        """Report the attached containers if there are any. Return false if the report has to be retried."""
        try:
            async with self._lock:
                await self._report()
        except Removed:
            return True
        except (PyswarmError, TaskError) as error:
            log.info("the containers in the cluster's networks are not reported yet", reason=str(error))
            return False
        except Exception:
            log.exception("the containers in the cluster's networks are not reported; retrying")
            return False
        return True

    async def _report(self) -> None:
        # Read `_pending` before the engine's list. A container that is being connected is then in `_pending` or in the
        # list.
        pending = {key for key, count in self._pending.items() if count}
        containers = await self._containers.list()
        await self._networks.set_standalone(await self._containers.standalone(containers))
        if not (containers or self._reported or self._expected()):
            return
        message = pb.ReportContainersRequest(containers=[item.report() for item in containers], pending=pending)
        response = await self._ask(lambda stub: stub.ReportContainers(message, timeout=_CALL_SECONDS))
        self._reported = {container.id for container in containers}
        await self._containers.forget(self._reported)
        for container in containers:
            if container.id in response.unknown:
                await self._attach_again(container)
            if container.state == "running":
                await self._containers.redirect_dns(container)

    async def _attach_again(self, container: EngineContainer) -> None:
        """Reserve the addresses of a connected container again.

        The managers release the addresses of a node that has been down for a day. If an address is not available any
        more, disconnect the container, because another container may have the address.
        """
        for network, (reference, address) in (await self._containers.endpoints(container)).items():
            message = pb.AttachRequest(
                id=new_id(),
                container_id=container.id,
                name=container.name,
                networks=[encode(reference)],
                requested=[encode(address)] if address.address else [],
            )
            try:
                await self._ask(partial(_attach, message))
            except (FailedPrecondition, NotFound, PermissionDenied) as error:
                log.warning("a container is disconnected", container=container.name, reason=error.message)
                await self._containers.disconnect(container, network)

    # -- calls to the managers

    async def _call_with_retries[T](self, call: Callable[[Any], Awaitable[T]]) -> T:
        """Make `call` to the leader. Retry it for a few seconds, because there may be an election."""
        deadline = asyncio.get_running_loop().time() + _LEADER_SECONDS
        while True:
            try:
                return await self._ask(call)
            except Unavailable:
                if asyncio.get_running_loop().time() > deadline:
                    raise
            await asyncio.sleep(_ASK_AGAIN_SECONDS)

    async def _ask[T](self, call: Callable[[Any], Awaitable[T]]) -> T:
        """Make `call` to the leader."""

        def ask(channel: grpc.aio.Channel) -> Awaitable[T]:
            return call(AttachmentsStub(channel))

        return await call_any_manager(self._credentials, self._managers(), ask, _is_final)


def _attach(message: pb.AttachRequest, stub: Any) -> Awaitable[Any]:
    call: Awaitable[Any] = stub.Attach(message, timeout=_CALL_SECONDS)
    return call


def _is_final(error: PyswarmError) -> bool:
    """Return whether the error is the cluster's response, so that no other manager needs to be asked."""
    return not isinstance(error, Unavailable | DeadlineExceeded)
