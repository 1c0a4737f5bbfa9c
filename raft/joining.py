"""Adds a manager to the Raft cluster. The manager asks the leader, which first checks that it can reach the manager."""

import asyncio
from collections.abc import Callable

import grpc

from core.clock import SECOND
from core.errors import DeadlineExceeded, FailedPrecondition, NotLeader, PyswarmError, Unavailable, UnknownOutcome
from core.transport.rpc import error_of
from identity.credentials import Credentials
from identity.model import MANAGER_NAME
from proto import raft_pb2 as pb
from proto.raft_pb2_grpc import RaftStub
from raft.api import Timing
from raft.formats import join_request_of
from raft.membership import Peer

_PROBE_TIMEOUT = 3.0
_RETRY = 0.2


async def probe(credentials: Credentials, peer: Peer) -> None:
    """Raise FailedPrecondition unless `peer` answers at its address."""
    request = pb.RaftProbeRequest(node_id=peer.node_id, incarnation=peer.incarnation)
    async with credentials.channel(peer.addr, peer.node_id) as channel:
        try:
            await RaftStub(channel).Probe(request, timeout=credentials.timeout_factor * _PROBE_TIMEOUT)
        except grpc.aio.AioRpcError as error:
            reason = error.details() or error.code().name.lower()
            raise FailedPrecondition(
                f"the leader cannot reach manager {peer.node_id} at {peer.addr}: {reason}; "
                "open that port, or advertise an address that the other managers can reach. A node behind a NAT can "
                "only be a worker: join it as one, or run `pyswarm node demote`"
            ) from None


async def join_cluster(
    credentials: Credentials, addr: str, own: Peer, timing: Timing, progress: Callable[[], object]
) -> None:
    """Join the Raft cluster through the manager at `addr`, which may redirect to the leader.

    Retry after temporary errors. `progress` returns a value that changes whenever more of the log or of a
    snapshot has arrived. Raise the last error once this value has not changed for `Timing.catch_up`.
    """
    deadline = asyncio.get_running_loop().time() + timing.catch_up / SECOND
    asked, before = addr, progress()
    while True:
        try:
            await _ask(credentials, asked, own, max(1.0, deadline - asyncio.get_running_loop().time()))
            return
        except (Unavailable, UnknownOutcome, DeadlineExceeded) as error:
            if progress() != before:
                deadline, before = asyncio.get_running_loop().time() + timing.catch_up / SECOND, progress()
            if asyncio.get_running_loop().time() + _RETRY > deadline:
                raise
            asked = error.leader if isinstance(error, NotLeader) and error.leader else addr
        await asyncio.sleep(_RETRY)


async def _ask(credentials: Credentials, addr: str, own: Peer, timeout: float) -> None:
    request = join_request_of(own)
    async with credentials.channel(addr, MANAGER_NAME) as channel:
        try:
            await RaftStub(channel).Join(request, timeout=timeout)
        except grpc.aio.AioRpcError as error:
            raise _explained(error, addr) from None


def _explained(error: grpc.aio.AioRpcError, addr: str) -> PyswarmError:
    cause = error_of(error)
    if type(cause) is Unavailable:
        return Unavailable(f"the manager at {addr} does not answer: {cause.message}")
    return cause
