"""Finds other parts of a former cluster, so that only one of them goes on. `manager.rules.epochs` decides which.

The leader of a recovered cluster calls the managers that the recovery has replaced. These also learn the new epoch from
the refusal of their Raft streams. So one link in one direction suffices. A manager that yields tells its peers and
workers (`manager.server.superseded`). A cluster that was never recovered makes no calls.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

import grpc

from core.clock import SECOND, Clock
from core.epochs import Epoch
from core.errors import PyswarmError, Removed, Superseded
from core.host_port import parse_host_port
from core.logs import logger
from core.model import Cluster
from core.model.cluster import FormerManager
from core.transport.rpc import error_of
from identity.access import Context, peer_identity
from identity.credentials import Credentials
from identity.model import NodeIdentity
from manager.ca import authorize
from manager.rules.epochs import must_yield
from manager.state.replicator import Replicator
from manager.state.store import Store, Transaction
from proto import epochs_pb2 as pb
from proto.access_pb2 import Access
from proto.epochs_pb2_grpc import EpochsServicer, EpochsStub
from raft import RaftNode

CALL_PERIOD = 10.0
"""Seconds between two rounds of calls."""
_CALL_SECONDS = 3.0
_SEARCH_TIME = 90 * 24 * 3600 * SECOND
"""How long (ns) after a recovery its lost managers are called. By default, their certificates have then expired."""
_REPORTED_FOR = 30 * SECOND
"""How long (ns) a former manager is reported after the last contact."""

log = logger("manager")


async def compare_epochs(credentials: Credentials, addr: str, server: str, own: Epoch) -> Epoch | None:
    """Tell the manager at `addr` the epoch. Return the newest one that it knows; None if it does not respond.

    `server` is the node id or role name that its certificate must have.
    """
    async with credentials.channel(addr, server) as channel:
        try:
            timeout = credentials.timeout_factor * _CALL_SECONDS
            return _decode(await EpochsStub(channel).Compare(_encode(own), timeout=timeout))
        except grpc.aio.AioRpcError as failure:
            error = error_of(failure)
            return error.epoch if isinstance(error, Superseded) else None


class Epochs(EpochsServicer):
    """`read_log` returns the state after all entries of the log. `on_superseded` gets the epoch to yield to."""

    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        credentials: Credentials,
        raft: RaftNode,
        read_log: Callable[[], Store],
        clock: Clock,
        on_superseded: Callable[[Epoch], None],
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._credentials = credentials
        self._raft = raft
        self._read_log = read_log
        self._logged: Cluster | None = None
        self._considering: asyncio.Task[None] | None = None
        self._clock = clock
        self._on_superseded = on_superseded
        self._last_contacts: dict[str, int] = {}
        """When (ns) each former manager has last called or responded."""
        self._has_contact = asyncio.Event()

    def authorize(self, identity: NodeIdentity, access: Access.ValueType) -> None:
        """Like `manager.ca.authorize`, but a removed node also learns the epoch."""
        try:
            authorize(self._store, identity, access)
        except Removed:
            self._record_contact(identity.node_id)
            raise Removed(identity.node_id, self._own()) from None

    def refused_by(self, member_id: str, error: PyswarmError) -> None:
        """Handle the error with which a member has refused this manager's Raft stream."""
        if isinstance(error, Removed | Superseded):
            self._consider(error.epoch, member_id)

    async def Compare(self, request: pb.Epoch, context: Context) -> pb.Epoch:
        caller = peer_identity(context).node_id
        self._record_contact(caller)
        self._consider(_decode(request), caller)
        return _encode(self._own())

    async def run(self) -> None:
        """Call the lost managers, and record which former ones run. Run this on the leader, until cancelled."""
        now = self._clock.now()
        self._last_contacts |= {manager.id: now for manager in self._former_managers() if manager.has_returned}
        while True:
            self._has_contact.clear()
            await asyncio.gather(*map(self._call, self._lost_managers()))
            with suppress(PyswarmError):  # the next round tries again
                await self._store_returns()
            if any(manager.has_returned or self._is_sought(manager) for manager in self._former_managers()):
                await asyncio.sleep(CALL_PERIOD)
            else:
                await self._has_contact.wait()

    async def close(self) -> None:
        if self._considering is not None:
            self._considering.cancel()
            await asyncio.wait([self._considering])

    def _own(self) -> Epoch:
        cluster, addresses = self._store.cluster, tuple(member.addr for member in self._raft.members())
        return Epoch(cluster.epoch, cluster.founder, addresses) if cluster is not None else Epoch()

    def _consider(self, epoch: Epoch, informant: str) -> None:
        """Decide in the background about an epoch that seems to be later. The informant will report it again."""
        is_busy = self._considering is not None and not self._considering.done()
        # A joining manager's log, or that of a follower, may not have reached its own cluster's epoch yet.
        may_be_own = not self._raft.is_in_own_log or self._raft.own.addr in epoch.managers
        if epoch.number > self._own().number and not is_busy and not may_be_own:
            self._considering = asyncio.create_task(self._decide(epoch, informant))

    async def _decide(self, epoch: Epoch, informant: str) -> None:
        try:
            cluster = await self._newest_cluster()
            if cluster is not None and must_yield(cluster, epoch, informant):
                self._on_superseded(epoch)
            elif self._raft.leadership.is_leader:
                await self._outrank(epoch)
        except PyswarmError as error:
            log.warning("cannot handle the report of a recovery yet", reason=error.message)

    async def _newest_cluster(self) -> Cluster | None:
        """Return the cluster's object. After a start, the store lacks the log's entries until there is a leader."""
        if self._logged is None and not self._raft.leadership.is_leader:
            self._logged = (await asyncio.to_thread(self._read_log)).cluster
        known = (cluster for cluster in (self._logged, self._store.cluster) if cluster is not None)
        return max(known, key=lambda cluster: cluster.meta.version, default=None)

    async def _outrank(self, theirs: Epoch) -> None:
        """Begin a later epoch than that of a manager that `node rm` has removed, so that its cluster yields."""
        now, own_id = self._clock.now(), self._credentials.identity.node_id

        def decide(tx: Transaction) -> None:
            if tx.cluster is not None and tx.cluster.epoch < theirs.number < now:
                tx.update(replace(tx.cluster, epoch=now, founder=own_id))

        await self._replicator.update(decide)

    def _former_managers(self) -> Sequence[FormerManager]:
        return self._store.cluster.former_managers if self._store.cluster is not None else ()

    def _is_sought(self, manager: FormerManager) -> bool:
        return bool(manager.addr) and self._clock.now() < manager.epoch + _SEARCH_TIME

    def _lost_managers(self) -> list[FormerManager]:
        """Return the managers to call. One whose address a present node has is gone."""
        lost = [manager for manager in self._former_managers() if self._is_sought(manager)]
        in_use = {node.status.addr for node in self._store.nodes()} if lost else ()
        return [manager for manager in lost if parse_host_port(manager.addr).host not in in_use]

    async def _call(self, manager: FormerManager) -> None:
        theirs = await compare_epochs(self._credentials, manager.addr, manager.id, self._own())
        if theirs is not None:
            self._record_contact(manager.id)
            self._consider(theirs, manager.id)

    def _record_contact(self, node_id: str) -> None:
        if any(manager.id == node_id for manager in self._former_managers()):
            self._last_contacts[node_id] = self._clock.now()
            self._has_contact.set()

    async def _store_returns(self) -> None:
        now = self._clock.now()
        returned = {node_id for node_id, at in self._last_contacts.items() if now < at + _REPORTED_FOR}

        def decide(tx: Transaction) -> None:
            assert tx.cluster is not None
            managers = (replace(item, has_returned=item.id in returned) for item in tx.cluster.former_managers)
            tx.update(replace(tx.cluster, former_managers=tuple(managers)))

        if any(manager.has_returned != (manager.id in returned) for manager in self._former_managers()):
            await self._replicator.update(decide)


def _encode(epoch: Epoch) -> pb.Epoch:
    return pb.Epoch(number=epoch.number, founder=epoch.founder, managers=epoch.managers)


def _decode(epoch: pb.Epoch) -> Epoch:
    return Epoch(epoch.number, epoch.founder, tuple(epoch.managers))
