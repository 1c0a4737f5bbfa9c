"""One manager: its store, its Raft member, its gRPC services, and the leader's loops."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import grpc

from core.clock import Clock, SteadyClock, WallClock
from core.epochs import Epoch
from core.errors import NotLeader, PyswarmError, Unavailable
from core.event_loop import catch_up_with_grpc
from core.faults import Part, keep_all_running, keep_running
from core.ids import new_id
from core.logs import logger
from core.model import Cluster
from core.model.certificates import ACME, INTERNAL
from core.model.traffic import NO_REPORTS, RoutingStatus
from core.ports import JOINING_OFFSET
from core.progress import describe_log
from identity.access import AccessInterceptor
from identity.channels import SERVER_OPTIONS, listen, with_longer_timeouts
from identity.credentials import Credentials
from manager.ca import Authority, NodeCAService, bootstrap_server, only_root
from manager.control import Control, RoutedControl, add_control_to_server
from manager.controllers import new_controllers
from manager.dispatcher import Dispatcher, DispatcherServicer
from manager.dispatcher.admission import SessionAdmission
from manager.feeds import new_feeds
from manager.images.downloads import Downloader
from manager.networks.attachment_service import AttachmentsServicer
from manager.releases.controller import ReleaseSupervisor
from manager.routing.certificates.acme.issuer import AcmeIssuer
from manager.routing.certificates.internal import InternalIssuer
from manager.routing.certificates.issuer import Issuer
from manager.routing.certificates.issuing import IssuingLoop
from manager.routing.image_maker import RouterImageMaker
from manager.routing.traffic import TrafficTable
from manager.rules.ingress_network import create_ingress_network
from manager.server.cluster_clock import ClusterClock
from manager.server.config import Bootstrap, ManagerConfig, timing_for
from manager.server.epochs import Epochs
from manager.server.joining import announce, join
from manager.server.leader import LeaderLoop
from manager.server.measuring import measure_memory
from manager.server.migrating import Migrator
from manager.server.roles import RoleManager
from manager.state.backup import BlobData, write_copy
from manager.state.log_keys import with_log_key
from manager.state.replicator import Replicator
from manager.state.store import Commit, Store, Transaction
from manager.state_migrations import needs_migration
from manager.storage.repository_service import RepositoriesServicer, Restic
from manager.streams.logbroker import LogBroker
from manager.streams.node_streams import OPEN_SECONDS, Streams
from manager.streams.watch import StoreWithHistory, Watches
from manager.workloads.autoscaler.readings import Readings
from manager.workloads.autoscaler.sampler import UsageSampler
from proto.attachments_pb2_grpc import add_AttachmentsServicer_to_server
from proto.backups_pb2_grpc import add_RepositoriesServicer_to_server
from proto.ca_pb2_grpc import add_NodeCAServicer_to_server
from proto.dispatcher_pb2_grpc import add_DispatcherServicer_to_server
from proto.epochs_pb2_grpc import add_EpochsServicer_to_server
from proto.raft_pb2_grpc import add_RaftServicer_to_server
from proto.streams_pb2_grpc import add_StreamsServicer_to_server
from raft import Leadership, Locked, Member, mark_log, open_member, replay_log

_LEAD_TIMEOUT = 30.0
_STOP_GRACE = 0.5
_MIGRATION_RETRY = 0.2

log = logger("manager")


class Manager:
    """Must be created on the event loop. `leader_work` has further parts that run while this manager leads.

    `on_superseded` gets the epoch of a recovery that has replaced this manager's cluster. It must stop the manager.
    """

    def __init__(
        self,
        config: ManagerConfig,
        credentials: Credentials,
        steady_clock: SteadyClock,
        *,
        bootstrap: bool,
        downloader: Downloader | None = None,
        restic: Restic | None = None,
        leader_work: Callable[[Manager], Mapping[str, Part]] = lambda manager: {},
        on_superseded: Callable[[Epoch], None] = lambda epoch: None,
    ) -> None:
        self.store = Store()
        self._watches = Watches(self.store)
        self._config = config
        self._restic = restic
        self._leader_work = leader_work
        self._credentials = credentials
        self._raft = with_log_key(
            config.log_keys,
            lambda key: open_member(
                config.folder,
                config.addr,
                credentials,
                StoreWithHistory(self.store, self._watches),
                bootstrap=bootstrap,
                timing=timing_for(credentials.timeout_factor, *self.store.size()),
                unlock_key=key,
            ),
        )
        self.clock = clock = ClusterClock(self.store, steady_clock, WallClock())
        migrator = Migrator(self.store, self._raft, clock, config.read_spec)
        replicator = Replicator(self.store, self._raft, clock, migrator.migrate)
        self.replicator = replicator
        self.traffic = TrafficTable(self.store)
        self._readings = Readings()
        self._dispatcher = Dispatcher(
            self.store,
            replicator,
            steady_clock,
            new_id,
            self._raft.members,
            lambda: self._raft.leadership,
            self._wake_controllers,
            catch_up_with_grpc,
            self._raft.transfer_leadership,
            partial(new_feeds, replicator, new_id, downloader=downloader, on_traffic=self.traffic.add),
            credentials.timeout_factor,
        )
        self._logs = LogBroker(self.store, self._dispatcher.sessions, clock, new_id)
        self._router_images = RouterImageMaker(self.store, replicator, clock, downloader) if downloader else None
        self._local_control = self._new_control(clock)
        # mypy does not see the methods that RoutedControl derives from ControlApi.
        self.control = RoutedControl(self._local_control, self._raft, credentials)  # type: ignore[abstract]
        self.streams = Streams(
            self.store, self.control.invite_node, config.addr, OPEN_SECONDS * credentials.timeout_factor
        )
        self._sampler = UsageSampler(self.store, self.streams.open, clock, self._readings)
        self.authority = Authority(self.store, replicator, self._raft, credentials, WallClock(), new_id, self._read_log)
        self._roles = RoleManager(self.store, replicator, self._raft, self._dispatcher.is_worker)
        self._epochs = Epochs(
            self.store, replicator, credentials, self._raft, self._read_log, WallClock(), on_superseded
        )
        self._raft.on_refusal = self._epochs.refused_by
        self._loop = LeaderLoop(
            self.store,
            replicator,
            clock,
            lambda: (
                ReleaseSupervisor(new_id, self._routing_status, self.traffic.totals),
                *new_controllers(new_id, self._dispatcher.is_suspect, self.traffic.totals, self._readings),
            ),
        )
        self._servers: list[grpc.aio.Server] = []
        self._leading: asyncio.Task[None] | None = None
        self._announcing: asyncio.Task[None] | None = None
        self._led = asyncio.Event()
        self._watch_cluster(self._follow_settings)
        self._watch_cluster(self._mark_log)
        self.store.watch(self._follow_size)
        self._unwatch = self._raft.watch_leadership(self._follow)

    def _new_control(self, clock: Clock) -> Control:
        return Control(
            self.store,
            self.replicator,
            clock,
            read_barrier=self._raft.read_barrier,
            members=self._members_with_fault,
            logs=self._logs.logs,
            is_suspect=self._dispatcher.is_suspect,
            invite=self._dispatcher.invite,
            router_images=self._router_images,
            autoscaling=self._readings.status,
            routing=self._routing_status,
            measure_memory=lambda stack: measure_memory(self.store, self.streams.open, stack),
            watches=self._watches,
        )

    def _members_with_fault(self) -> Sequence[Member]:
        fault = self._dispatcher.fault or ""
        return [replace(member, fault=fault) if member.leader else member for member in self._raft.members()]

    async def _until_connected(self, attachment_id: str) -> None:
        """Wait until an attached container can be reached from all nodes of its networks, but at most 2 s."""
        with suppress(NotLeader, TimeoutError):
            async with asyncio.timeout(2):
                await self._dispatcher.feeds().networks.until_connected(attachment_id)

    def _pending_routes(self) -> frozenset[str]:
        return self._dispatcher.feeds().router.pending()

    def _routing_status(self, service_ids: Sequence[str]) -> RoutingStatus:
        if needs_migration(self.store):  # no router has a session
            return NO_REPORTS
        return self.traffic.status(service_ids, self._pending_routes(), self.clock.now())

    @property
    def is_leader(self) -> bool:
        return self._raft.leadership.is_leader

    @property
    def join_progress(self) -> str:
        """A message for the user: how much of the cluster's state has arrived."""
        applied = self._raft.applied
        return str(self._raft.snapshot_progress) or (describe_log(applied) if applied else "")

    @property
    def members(self) -> Sequence[Member]:
        return self._raft.members()

    @property
    def unlock_key(self) -> bytes | None:
        """The cluster's unlock key: empty without autolock, None until this manager has the cluster's state."""
        return self.store.cluster.unlock_key if self.store.cluster is not None else None

    def watch_unlock_key(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` when the key may have changed. Return a function that ends these calls."""
        return self._watch_cluster(callback)

    def _watch_cluster(self, callback: Callable[[], None]) -> Callable[[], None]:
        def take(commit: Commit) -> None:
            if commit.restored or any(isinstance(event.object, Cluster) for event in commit.events):
                callback()

        return self.store.watch(take)

    async def lock_log(self, key: bytes) -> None:
        """Encrypt the Raft log, or decrypt it if `key` is empty. Raises the errors of RaftNode.rotate_key."""
        await self._raft.rotate_key(key)

    async def backup(self, passphrase: str, blobs: Sequence[BlobData] = ()) -> Iterator[bytes]:
        """Return a backup of the store. Raises the errors of `Control.get_cluster`."""
        await self.control.get_cluster()  # waits for a leader and for all acknowledged changes
        return write_copy(self.store, passphrase, blobs)

    async def ended(self) -> str | None:
        """Wait until the Raft member has stopped. Return its error, or None after `stop`."""
        failure = await self._raft.ended()
        return failure.message if failure is not None else None

    async def start(self, bootstrap: Bootstrap | None, managers: Sequence[str]) -> None:
        """Create a cluster if `bootstrap` is set. Otherwise, join a cluster through one of `managers` (host:port).

        A restarted manager does neither, because it is a member already. If the cluster has no other
        manager, this manager leads when `start` returns.

        Raises the errors of `RaftNode.join`, and Unavailable if a port is in use or no manager answers.
        """
        await self._serve()
        await self._raft.start()
        if bootstrap is not None:
            await self._bootstrap(bootstrap)
        elif not self._raft.joined:
            await join(self._raft, managers)
        else:
            # The address may have changed. Announce it in the background, because there may be no leader yet.
            report = partial(announce, self._raft, managers)
            self._announcing = asyncio.create_task(keep_running("the report of this manager's address", report))
            if len(self.members) == 1:
                await self._until_leading()

    async def stop(self) -> None:
        """Stop this manager. Before a leader stops, it hands over its leadership."""
        self._unwatch()
        await _cancel(self._announcing)
        await _cancel(self._leading)
        await self._raft.stop()
        await self._epochs.close()
        await self.control.close()
        self._local_control.close()
        self._dispatcher.close()
        for server in self._servers:
            await server.stop(grace=_STOP_GRACE)

    # -- start

    async def _serve(self) -> None:
        config = self._config
        clock = WallClock()
        interceptor = AccessInterceptor(self._epochs.authorize, clock, self._only_root)
        self._watch_cluster(interceptor.end_outdated_streams)
        server = grpc.aio.server(
            interceptors=[SessionAdmission(), interceptor],
            options=with_longer_timeouts(SERVER_OPTIONS, self._credentials.timeout_factor),
        )
        add_RaftServicer_to_server(self._raft.servicer, server)
        add_EpochsServicer_to_server(self._epochs, server)
        add_NodeCAServicer_to_server(NodeCAService(self.authority), server)
        add_control_to_server(self._local_control, server)
        add_DispatcherServicer_to_server(DispatcherServicer(self._dispatcher, self._logs), server)
        add_StreamsServicer_to_server(self.streams, server)
        attachments = AttachmentsServicer(self.store, self.replicator, self._until_connected)
        add_AttachmentsServicer_to_server(attachments, server)
        if self._restic is not None:
            add_RepositoriesServicer_to_server(RepositoriesServicer(self.store, self._restic), server)
        joining = bootstrap_server(self.authority, clock)
        for each, port, credentials in (
            (server, config.listen_port, self._credentials.server_credentials()),
            (joining, config.listen_port + JOINING_OFFSET, self._credentials.bootstrap_server_credentials()),
        ):
            listen(each, _address(config.listen_host, port), credentials)
            self._servers.append(each)
            await _start(each)

    async def _bootstrap(self, bootstrap: Bootstrap) -> None:
        await self._until_leading()

        def create(tx: Transaction) -> None:
            tx.create(bootstrap.cluster)
            tx.create(bootstrap.node)
            create_ingress_network(tx, new_id())

        await self.replicator.update(create)

    async def _until_leading(self) -> None:
        try:
            async with asyncio.timeout(_LEAD_TIMEOUT):
                await self._led.wait()
        except TimeoutError:
            raise Unavailable(f"this manager did not become the leader within {_LEAD_TIMEOUT:g} s") from None

    def _follow_settings(self) -> None:
        if self.store.cluster is not None:
            spec = self.store.cluster.spec
            self._raft.set_snapshots(spec.snapshot_interval, spec.keep_old_snapshots)

    def _mark_log(self) -> None:
        if self.store.cluster is not None and not needs_migration(self.store):
            mark_log(self._config.folder)

    def _follow_size(self, commit: Commit) -> None:
        self._raft.set_timing(timing_for(self._credentials.timeout_factor, *self.store.size()))

    # -- leadership

    def _follow(self, leadership: Leadership) -> None:
        if leadership.is_leader and self._leading is None:
            log.info("this manager leads", term=leadership.term)
            self.clock.take_over()
            self._leading = asyncio.create_task(keep_running("the leader's work", self._lead))
        elif not leadership.is_leader and self._leading is not None:
            log.info("this manager no longer leads", leader=leadership.leader_addr)
            self.clock.hand_over()
            self._leading.cancel()
            self._leading = None

    async def _lead(self) -> None:
        await self._until_migrated()
        self._led.set()
        clock = WallClock()
        acme = AcmeIssuer(self.store, self.replicator, clock, self._local_control, self._pending_routes)
        issuers: dict[str, Issuer] = {ACME: acme, INTERNAL: InternalIssuer(self.store, clock)}
        parts = {
            "the cluster's time": partial(self.clock.keep, self.replicator),
            "the dispatcher": self._dispatch,
            "the broker of logs": self._logs.run,
            "the controllers": self._loop.run,
            "the sampling of usage": self._sampler.run,
            "the change of roles": self._roles.run,
            "the search for former managers": self._epochs.run,
            "the issuing of certificates": lambda: IssuingLoop(self.store, self.replicator, clock, issuers).run(),
            "the ACME client": acme.run,
            "the making of the router's image": self._router_images.run if self._router_images else None,
            **self._leader_work(self),
        }
        await keep_all_running(parts)

    async def _until_migrated(self) -> None:
        """Wait until the state has this version's format. Until then, no node has a session, and nothing changes."""
        reason = ""
        while needs_migration(self.store):
            try:
                await self.replicator.update(lambda tx: None)  # the replicator migrates first
            except PyswarmError as error:
                if error.message != reason:
                    reason = error.message
                    log.warning("the cluster's state is not migrated yet", reason=reason)
                await asyncio.sleep(_MIGRATION_RETRY)

    async def _dispatch(self) -> None:
        try:
            await self._dispatcher.run()
        except Exception:
            with suppress(PyswarmError):  # another manager may be able to serve the nodes
                await self._raft.transfer_leadership()
            raise

    def _wake_controllers(self) -> None:
        self._loop.wake()

    def _read_log(self) -> Store:
        store, config = Store(), self._config
        try:
            with_log_key(config.log_keys, lambda key: replay_log(config.folder, self._credentials.identity, store, key))
        except Locked:  # autolock has changed the key since the start, so a leader has filled the store
            return self.store
        return store

    def _only_root(self) -> bytes:
        return only_root(self.store.cluster, self._credentials.bundle.certificate)


def _address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


async def _start(server: grpc.aio.Server) -> None:
    """Start the server completely, also if this call is cancelled. Only a started server releases its port."""
    starting = asyncio.ensure_future(server.start())
    try:
        await asyncio.shield(starting)
    finally:
        await starting


async def _cancel(task: asyncio.Task[None] | None) -> None:
    if task is not None:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
