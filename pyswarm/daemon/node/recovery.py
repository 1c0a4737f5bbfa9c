"""Disaster recovery: make this node the only manager, from its own Raft log or from a backup."""

import asyncio
import tempfile
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

import raft
from core.clock import WallClock
from core.errors import FailedPrecondition, OldClusterAnswers, PyswarmError, Unavailable
from core.host_port import parse_host_port
from core.model import Role
from identity.model import NodeIdentity
from manager.server import recovery
from manager.server.manager import Manager
from manager.state.backup import BlobData
from manager.state.log_keys import with_log_key
from manager.state.store import Transaction
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.addresses import bootstrap_address, own_address
from pyswarm.daemon.node.enrollment import check_certificate_chain
from pyswarm.daemon.node.joining import save_membership
from pyswarm.daemon.node.keychain import load_keychain
from pyswarm.daemon.node.member import Member
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import InitRequest, RestoreRequest
from pyswarm.daemon.wire.service import read_service_spec
from worker.images.store import BlobStore
from worker.session.known_epoch import KnownEpoch

_CONTACT_SECONDS = 3.0
"""Timeout for reaching other managers, in seconds."""
_ANSWER_SECONDS = 5.0
_STALL_SECONDS = 60.0
"""Time without data after which the upload of a backup is aborted, in seconds."""


async def has_lost_quorum(running: Callable[[], Manager | None]) -> bool:
    """Return true if this node's manager runs for 3 s without reaching a quorum, or is the cluster's only manager.

    `running` returns the manager that runs at the moment. Return false if the manager stops or restarts in these 3 s.
    Raises FailedPrecondition if the manager reaches a quorum.
    """
    deadline = asyncio.get_running_loop().time() + _CONTACT_SECONDS
    first = running()
    while asyncio.get_running_loop().time() < deadline:
        manager = running()
        if manager is not None:
            voters = [member for member in manager.members if not member.learner]
            _check_quorum_lost(sum(member.reachable for member in voters), len(voters))
            if len(manager.members) == 1:
                return True
        await asyncio.sleep(0.1)
    return first is not None and first is running()


async def _check_no_quorum_responses(folder: Path, identity: NodeIdentity, log_keys: Sequence[bytes]) -> None:
    """Connect to every manager in the Raft log, and raise FailedPrecondition if a quorum accepts connections.

    Call this only while this node's manager is stopped. Also raises the errors of raft.voters.
    """
    voters = await asyncio.to_thread(with_log_key, log_keys, lambda key: raft.voters(folder, identity, key))
    others = [addr for node_id, addr in voters.items() if node_id != identity.node_id]
    responses = await asyncio.gather(*map(_accepts_connection, others))
    _check_quorum_lost(1 + sum(responses), 1 + len(others))


async def _accepts_connection(addr: str) -> bool:
    target = parse_host_port(addr)
    try:
        async with asyncio.timeout(_CONTACT_SECONDS):
            _, writer = await asyncio.open_connection(target.host, target.port)
    except OSError:  # includes TimeoutError
        return False
    writer.close()
    return True


async def answering_managers(addresses: Sequence[str], root: bytes) -> list[str]:
    """Return the addresses (host:port) whose server has a certificate of `root`. Other hosts may have them now."""

    async def answers(manager: str) -> bool:
        try:
            async with asyncio.timeout(_ANSWER_SECONDS):
                await check_certificate_chain(bootstrap_address(manager), root)
        except PyswarmError, TimeoutError:
            return False
        return True

    results = await asyncio.gather(*map(answers, addresses))
    return [addr for addr, has_answered in zip(addresses, results, strict=True) if has_answered]


def _check_quorum_lost(reachable: int, voters: int) -> None:
    """Raise FailedPrecondition if the reachable managers still have a quorum."""
    if voters > 1 and reachable > voters // 2:
        raise FailedPrecondition(
            f"the cluster still has a quorum: {reachable} of {voters} managers can be reached, and "
            "--force-new-cluster would split it into two clusters. Remove a lost manager with `pyswarm node demote` "
            "and `pyswarm node rm`. To continue with this manager only, stop the others first"
        )


async def force_new_cluster(
    config: DaemonConfig,
    state: StateDir,
    request: InitRequest,
    stop: Callable[[], Awaitable[None]],
    quorum_lost: bool,
    unlock_key: bytes,
) -> Member:
    """Make this node the only manager of its cluster, with the state in its Raft log.

    `stop` stops the node's running Member. If `quorum_lost` is false, first check whether a quorum of managers answers.

    Raises FailedPrecondition if the node has no usable manager state, or if a quorum of managers answers. Raises
    Unavailable while a recovered cluster answers that has removed this node, and InvalidArgument for invalid addresses.
    After these errors, the state on disk is unchanged.
    """
    membership, keychain = state.load(), load_keychain(state.certificates, unlock_key)
    if membership is None or keychain is None or not raft.exists(state.raft):
        raise FailedPrecondition(
            "this node holds no manager's state, so it cannot restore a cluster: run this command on a manager of the "
            "cluster that lost its quorum, or omit --force-new-cluster to create an empty cluster"
        )
    credentials = keychain.credentials
    if credentials.identity.role is not Role.MANAGER:
        raise FailedPrecondition("this node is not a manager any more; run this command on a manager")
    known = KnownEpoch(state.epoch, is_manager=lambda: True)
    if known.removal and await answering_managers(known.epoch.managers, credentials.bundle.root):
        raise Unavailable(f"this node cannot serve the request: {known.removal}")
    wanted = replace(
        membership,
        advertise=request.advertise_addr or membership.advertise,
        listen=request.listen_addr or membership.listen,
        data_path=request.data_path_addr or membership.data_path,
    )
    address = own_address(config, state, wanted)
    await stop()
    if not quorum_lost:
        await _check_no_quorum_responses(state.raft, credentials.identity, keychain.log_keys)
    now, epoch = WallClock().now(), known.epoch.number
    await asyncio.to_thread(
        recovery.remove_other_managers, state.raft, str(address), credentials.identity, now, keychain.log_keys, epoch
    )
    known.enter(epoch)
    # Without a configured address, a node advertises the address from which it reaches another manager. There is no
    # other manager now, so save the present address.
    alone = replace(wanted, advertise=wanted.advertise or address.host, managers=())
    state.save(alone)
    return Member(config, state, alone, credentials, keychain)


@asynccontextmanager
async def spooled(backup: AsyncIterable[bytes], folder: Path) -> AsyncIterator[BinaryIO]:
    """Yield a temporary file in `folder` that holds all of `backup`.

    Raises OSError, and Unavailable if the upload stalls for 60 s.
    """
    pieces = aiter(backup)
    with tempfile.TemporaryFile(dir=folder) as file:
        while piece := await _next_piece(pieces):
            await asyncio.to_thread(file.write, piece)
        file.seek(0)
        yield file


async def _next_piece(pieces: AsyncIterator[bytes]) -> bytes:
    """Return the next piece; empty at the end. Raises Unavailable if the upload stalls."""
    try:
        async with asyncio.timeout(_STALL_SECONDS):
            return await anext(pieces, b"")
    except TimeoutError:
        raise Unavailable(
            f"the upload of the backup stalled for {_STALL_SECONDS:g} s; run `pyswarm restore` again"
        ) from None


async def restore(config: DaemonConfig, state: StateDir, request: RestoreRequest, backup: BinaryIO) -> Member:
    """Make this node the first manager of the cluster in `backup`.

    Raises InvalidArgument for invalid addresses, OldClusterAnswers, and the errors of `recovery.read_backup`. After an
    error, the state on disk is incomplete, and the caller must delete it.
    """
    membership = Membership(request.advertise_addr, request.listen_addr)
    address = own_address(config, state, membership)
    blobs, now = BlobStore(state.blobs), WallClock().now()

    def keep(data: BlobData) -> None:
        with blobs.writer(data.blob.digest, data.blob.size) as writer:
            for chunk in data.chunks:
                writer.write(chunk)
            writer.commit()

    def adapt(tx: Transaction) -> None:
        if request.is_trial:
            recovery.make_passive(tx)

    store, digests = await asyncio.to_thread(recovery.read_backup, backup, request.passphrase, keep)
    assert store.cluster is not None
    old = [manager.addr for manager in recovery.managers_of(store, str(address)) if manager.addr]
    if not request.is_trial and (answering := await answering_managers(old, store.cluster.root_ca.cert)):
        raise OldClusterAnswers(answering)
    credentials = await asyncio.to_thread(
        recovery.start_from, store, digests, state.raft, str(address), address.host, now, read_service_spec, adapt
    )
    keychain = save_membership(state, membership, credentials)
    return Member(config, state, membership, credentials, keychain)
