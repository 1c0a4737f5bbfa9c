"""The services of a node that belongs to a cluster: agent, manager role, certificate renewal and published ports."""

import asyncio
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random

from core.backoff import Backoff
from core.changes import Changes
from core.clock import SteadyClock, WallClock
from core.errors import PyswarmError, Unavailable
from core.faults import Faults, Part, keep_running
from core.late_imports import import_late
from core.model import IngressNetwork, Role
from core.model.status import NodeReport, ReportCode
from core.settings.port_handover import handed_over
from core.transport.streams import Stream
from identity.credentials import Credentials
from identity.model import NodeIdentity
from ingress.client import RelayPorts
from proto import ca_pb2, dispatcher_pb2
from proto.streams_pb2 import PortConnection
from pyswarm.daemon.attachments.service import NodeAttachments
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.http.audit_files import serve_audit
from pyswarm.daemon.node.addresses import node_addresses
from pyswarm.daemon.node.enrollment import withdraw
from pyswarm.daemon.node.execution import Execution, backend_of
from pyswarm.daemon.node.keychain import Keychain
from pyswarm.daemon.node.leaving import remove_port_rules, wait_for_removal
from pyswarm.daemon.node.locking import Locker
from pyswarm.daemon.node.machine import this_machine
from pyswarm.daemon.node.renewal import Renewer, Wanted, ask_managers
from pyswarm.daemon.node.repairs import HostRepairs
from pyswarm.daemon.node.repository_keys import ManagerRestic
from pyswarm.daemon.node.role import ManagerRole
from pyswarm.daemon.node.shared_host import SharedHost
from pyswarm.daemon.node.state import Membership, StateDir
from pyswarm.daemon.node_api import ManagerPeer
from pyswarm.daemon.usage_history.database import UsageDatabase
from pyswarm.daemon.versions import PYSWARM_VERSION
from worker.agent import Agent
from worker.database import SqliteDatabase
from worker.engine_calls.builds import serve_build_call
from worker.engine_calls.cleanup import Cleanup
from worker.engine_calls.facts import serve_facts
from worker.engine_calls.local_engine import LocalEngine
from worker.engine_calls.serving import EngineCalls
from worker.engine_calls.swarm import serve_swarm_containers, serve_swarm_leave
from worker.eviction.watch import watch_memory
from worker.hangs import Check, engine_check
from worker.network.conntrack_usage import ConntrackUsage
from worker.network.node import NodeNetworks, open_networks
from worker.network.peers.data_path import DataPath
from worker.network.peers.prober import AgentQueries
from worker.network.state import KnownNetwork, attached_to
from worker.network.tunnel.encryption import Encryption
from worker.network.unsupported import UnsupportedNetworks
from worker.pressure import Pressure
from worker.project_files.requests import serve_project_files
from worker.session.connections import Connections
from worker.session.known_epoch import KnownEpoch
from worker.streams import Serve, StreamServer, connect_port
from worker.usage.meter import Meter
from worker.usage.overloads import Overloads
from worker.usage.server import UsageServer
lazy from manager.dispatcher import RelayProbes
lazy from manager.server.config import Bootstrap, ManagerConfig
lazy from manager.server.manager import Manager
lazy from pyswarm.daemon.leader.backups import BackupFolders, TargetRuns
lazy from pyswarm.daemon.leader.disk_alarm import DiskAlarm
lazy from pyswarm.daemon.leader.notifications import Notifications
lazy from pyswarm.daemon.usage_history.recorder import UsageRecorder
lazy from pyswarm.daemon.wire.service import read_service_spec

SESSION_WAIT = 5.0
_OUTAGE_SECONDS = 4.0


class Member:
    """Runs the node's services until `stop`, which keeps the containers, or `leave`, which removes them."""

    def __init__(
        self,
        config: DaemonConfig,
        state: StateDir,
        membership: Membership,
        credentials: Credentials,
        keychain: Keychain,
        bootstrap: Bootstrap | None = None,
    ) -> None:
        # This can fail, so it comes before anything is opened: a retry would find the host's networks still locked.
        self.addresses = node_addresses(config, state, membership)
        self._known_epoch = KnownEpoch(state.epoch, lambda: self.identity.role is Role.MANAGER)
        self._address_problems: tuple[NodeReport, ...] = ()
        self._given_managers = membership.managers
        self.changes = Changes()
        """Those of `manager`, of its store, and of `is_clone`."""
        self._faults = Faults()
        self._reported_managers: tuple[ManagerPeer, ...] = ()
        self._config = config
        self._state = state
        self._credentials = credentials
        credentials.timeout_factor = config.timeout_factor
        self.keychain = keychain
        self._leaf = credentials.bundle.certificate
        self._clock = SteadyClock()
        self._tasks: set[asyncio.Task[None]] = set()
        self._ports = RelayPorts(
            state.relay_socket,
            credentials,
            on_ports=lambda ack: self._agent.ports_changed(ack),
            on_routers=lambda peers: self._execution.proxy.set_peers(peers),
            tasks=lambda: (replace(item.task, status=item.status) for item in self._agent.tasks),
        )
        self._host = SharedHost(lambda: self._ports.foreign.listening)
        self._database = SqliteDatabase(state.worker_database)
        self.backend = backend_of(config, state, self.identity.cluster_id, self.identity.node_id)
        self._networks = self._open_networks()
        self.repairs = HostRepairs((self._networks.repair, self._ports.kernel.repair))
        self._execution: Execution = Execution(
            config, state, credentials, self.backend, self._networks, self._ports.foreign.refusal, lambda: self._agent
        )
        self.images, self.volumes = self._execution.images, self._execution.volumes
        self.disks = self._execution.disks
        engine = LocalEngine(config.executor_url, config.timeout_factor)
        self.attachments = self._new_attachments(engine)
        self.meter = Meter(lambda: self._agent.tasks)
        self.evictions = Counter[str]()
        self._cleanup = Cleanup(engine, state.execs)
        self._connections = Connections(credentials.channel)
        self._agent: Agent = self._new_agent(membership.managers, self._stream_server(engine))
        self._locker = Locker(keychain, Backoff(Random(), first=1.0, limit=30.0))
        self._role = self._new_role(bootstrap)
        self.renewer = Renewer(credentials, keychain.save, self._ask, WallClock(), Random())

    def _open_networks(self) -> NodeNetworks | UnsupportedNetworks:
        node_id = self.identity.node_id
        return open_networks(
            node_id,
            Encryption(node_id, self._state.tunnel_key, self._leaf, self._config.userspace_wireguard),
            self.backend.bridges,
            self._ports.dns,
            self._database,
            AgentQueries(lambda task_id: self._agent.has_ended(task_id), lambda: self.connected),
            on_ack=lambda ack: self._agent.networks_changed(ack),
            on_ingress=self._use_ingress,
        )

    async def _use_ingress(self, network: IngressNetwork | None) -> str:
        self._execution.proxy.use_network(network)
        return await self._ports.use_network(network)

    def _new_agent(self, managers: tuple[str, ...], streams: StreamServer) -> Agent:
        tasks_cgroup = self._config.cgroup_parent if self._config.executor == "native" else ""
        conntrack = ConntrackUsage()
        pressure = Pressure(lambda: self.disks.spaces, cgroup=tasks_cgroup)
        return Agent(
            connect=self._connections.connect,
            managers=managers,
            executor=self._execution.executor,
            database=self._database,
            published_ports=self._ports,
            clock=WallClock(),
            steady_clock=self._clock,
            rng=Random(),
            on_info=self._on_info,
            held=self._saved_certificate,
            addr=self.addresses.advertised.host,
            secrets_and_configs=self._execution.secrets_and_configs,
            networks=self._networks,
            data_path_addr=self.addresses.data_path,
            errors=lambda: (*self._problems, *self._faults.messages),
            reports=lambda: (*self.disks.reports, *conntrack.reports(), *self._address_problems, *self._host.reports),
            host_use=self._host.use,
            shortages=pressure.shortages,
            overloads=Overloads(self.meter, pressure).measure,
            streams=streams,
            volumes=self.volumes,
            images=self.images,
            proxy=self._execution.proxy,
            version=PYSWARM_VERSION,
            machine_id=this_machine(self._state.machine).id,
            timeout_factor=self._credentials.timeout_factor,
            on_clone=self.changes.notify,
            known_epoch=self._known_epoch,
        )

    def _hang_checks(self) -> list[Check]:
        return [engine_check(self.backend.ping, self._credentials.timeout_factor), *self.disks.hang_checks]

    def _new_attachments(self, engine: LocalEngine) -> NodeAttachments:
        return NodeAttachments(
            self._credentials,
            managers=lambda: self._agent.managers,
            networks=self._networks,
            engine=engine if self._config.native_socket is None else None,
            expected=lambda: attached_to(self.networks, self.identity.node_id),
        )

    def _stream_server(self, engine: LocalEngine) -> StreamServer:
        calls = EngineCalls(engine, lambda: self._agent.tasks, lambda: self.networks, self._cleanup)
        history = UsageDatabase(self._state.usage_database)
        kinds: dict[str, Serve] = {
            "audit": partial(serve_audit, self._state.audit),
            "build_call": partial(serve_build_call, engine),
            "engine_call": calls.serve,
            "facts": partial(serve_facts, engine, self.images, lambda: self._agent.tasks),
            "image_progress": self.images.serve_progress,
            "port_connection": self._connect_port,
            "project_files": partial(serve_project_files, self._execution.project),
            "swarm_containers": partial(serve_swarm_containers, engine),
            "swarm_leave": partial(serve_swarm_leave, engine),
            "usage": UsageServer(self.meter, lambda: self.disks.spaces).serve,
            "usage_history": history.serve_read,
            "usage_minute": history.serve_write,
        }
        return StreamServer(self._credentials.channel, kinds)

    def _new_role(self, bootstrap: Bootstrap | None) -> ManagerRole:
        return ManagerRole(
            self._credentials,
            self._agent,
            self._known_epoch,
            str(self.addresses.advertised),
            str(self.addresses.listening),
            self._new_manager,
            self._locker.follow,
            self._state.wipe_raft,
            self._spawn,
            bootstrap,
            self.changes.notify,
        )

    @property
    def identity(self) -> NodeIdentity:
        return self._credentials.identity

    @property
    def manager(self) -> Manager | None:
        return self._role.manager

    @property
    def managers(self) -> tuple[ManagerPeer, ...]:
        """The cluster's managers. Workers get them from the leader, managers from the Raft configuration."""
        if self.manager is not None:
            return tuple(ManagerPeer(member.node_id, member.addr) for member in self.manager.members)
        return self._reported_managers

    @property
    def connected(self) -> bool:
        return self._agent.connected

    @property
    def is_clone(self) -> bool:
        return self._agent.is_clone

    @property
    def early_ends(self) -> Mapping[str, int]:
        return self._agent.early_ends

    @property
    def kills(self) -> Mapping[str, int]:
        return self._agent.kills

    @property
    def removal(self) -> str:
        """The error for the user if a manager has reported that this node was removed; else empty."""
        return self._agent.removal

    @property
    def error(self) -> str:
        """The most important error that the user has to act on; empty if there is none."""
        return next(filter(None, (self._agent.removal, *self._problems, self._agent.refusal)), "")

    @property
    def _problems(self) -> tuple[str, ...]:
        return tuple(filter(None, (self._role.problem, self.renewer.problem, self._locker.problem)))

    @property
    def join_progress(self) -> str:
        return self._role.join_progress

    @property
    def warnings(self) -> tuple[str, ...]:
        """Warnings for the user: an unfinished join, no leader, faults, and problems of ports, networks and sockets."""
        outage = self.join_progress or ("" if self.error else self._agent.outage)
        tasks = [manager.task for manager in self._agent.tasks]
        connection = (outage, *self.volumes.warnings_without_leader(tasks)) if outage else ()
        unserved = (error.message for error in self._ports.unserved)
        problems = (report.message for report in self._networks.problems)
        networks = (*problems, *self._networks.errors, *self.attachments.warnings)
        host = (*self._ports.kernel.warnings, *self.repairs.warnings, *self._execution.sockets.warnings)
        reports = (*self._address_problems, *self._host.reports, *self.disks.reports, *self._agent.hangs.reports)
        messages = (report.message for report in reports)
        return tuple(dict.fromkeys((*connection, *self._faults.messages, *unserved, *networks, *host, *messages)))

    def disk_hang(self) -> str:
        """Return the report about a disk of this node that hangs now; empty if none does."""
        return next((item.message for item in self._agent.hangs.reports if item.code == ReportCode.HUNG_DISK), "")

    @property
    def networks(self) -> tuple[KnownNetwork, ...]:
        """The cluster's networks that this node uses, also while no manager can be reached."""
        return self._networks.known

    @property
    def data_path(self) -> DataPath | None:
        return self._networks.data_path

    async def enter(self) -> None:
        """Start the services of a node that has just created or joined a cluster.

        If the node is a manager, first wait until the manager leads the new cluster or is a Raft member of the existing
        cluster. If a manager cannot start, remove the node from the cluster and raise the error. At the end, wait up
        to SESSION_WAIT seconds until the managers have stored the node's description. Until then, a user's update of
        the node can fail.
        """
        is_manager = self.identity.role is Role.MANAGER
        try:
            await self._prepare()  # a manager that fails after it has got a vote can cost the cluster its quorum
            if is_manager:
                await self._role.start()
        except PyswarmError:
            if is_manager:
                await withdraw(self._agent.managers, self._credentials)
            raise
        self._run()
        with suppress(TimeoutError):  # the agent continues to connect in the background
            async with asyncio.timeout(SESSION_WAIT):
                await self._agent.wait_for_first_session()

    async def resume(self) -> None:
        """Start the services after a restart of the daemon. The agent starts even if the manager cannot."""
        self._role.certificate_changed()
        await self._prepare()
        self._run()

    def add_manager(self, addr: str) -> None:
        """Let the agent also try the manager at `addr` (host:port)."""
        self._agent.set_managers([addr, *self._agent.managers])

    def set_address_problem(self, message: str) -> None:
        """Show `message` in `info` and `status`, until this is called with an empty one."""
        problems = (NodeReport(ReportCode.HOST, message),) if message else ()
        if problems != self._address_problems:
            self._address_problems = problems
            self._agent.describe_again()

    async def _try_given_managers(self) -> None:
        """During an outage, let the agent also try the addresses of `join` or `reconnect`. Run until cancelled.

        Each session replaces the agent's list, but these addresses may become valid later, as in a planned move.
        """
        while True:
            was_connected = self.connected
            await asyncio.sleep(_OUTAGE_SECONDS)
            if not was_connected and not self.connected:
                missing = [addr for addr in self._given_managers if addr not in self._agent.managers]
                self._agent.set_managers([*missing, *self._agent.managers])

    async def wait_for_role(self) -> None:
        """After `resume`, wait until the manager runs or has failed to start. `error` is the reason of a failure."""
        await self._role.wait_for_first_attempt()

    async def _prepare(self) -> None:
        """Take the steps of the start that can fail."""
        self._faults.start()
        self._cleanup.resume()
        await asyncio.gather(self._ports.start(), self._host.check())

    def _run(self) -> None:
        self._spawn("the agent", self._agent.run)
        self._spawn("the storing of the epoch", self._known_epoch.keep_stored)
        self._spawn("the search for moved managers", self._try_given_managers)
        self._spawn("the check of other programs' devices and routes", self._host.run)
        self._spawn("the repair of networks", self._networks.run)
        if self._networks.features:
            self._spawn("the check of the tunnel", self._networks.watch_tunnel)
            self._spawn("the probes of other nodes", self._networks.watch_data_path)
            self._spawn("the repair of firewall rules and routes", self.repairs.run)
        self._spawn("the service for volumes", self.volumes.run)
        self._spawn("the service for images", self.images.run)
        self._spawn("the check of disks", lambda: self.disks.run(self._agent.describe_again))
        if self._config.memory_eviction:
            watch = partial(watch_memory, lambda: self._agent.tasks, self.evictions, self._agent.describe_again)
            self._spawn("the watch of memory", watch)
        self._spawn("the check for hangs", lambda: self._agent.hangs.run(self._hang_checks))
        self._spawn("the report of attached containers", self.attachments.run)
        self._spawn("the renewal of the certificate", self.renewer.run)
        self._spawn("the change of this node's role", self._follow_certificate)

    async def stop(self) -> None:
        """Stop all services. The containers and the relay (the process for published ports) keep running.

        The manager stops first, so that another manager becomes leader before this node's session ends.
        """
        await self._role.stop()
        await self._cancel()
        await self._close()
        await self._ports.stop()

    async def leave(self) -> None:
        """Stop all services and remove the node's containers and relay. The caller deletes the state on disk."""
        await wait_for_removal(self._agent.leave())
        await self._role.stop()
        await self._cancel()
        await self._ports.stop(kill=True)
        if self._networks.features:
            await remove_port_rules()
            await wait_for_removal(self.attachments.disconnect_all())
            await wait_for_removal(self._networks.remove())
        await wait_for_removal(self.backend.leave())
        await self._close()

    async def _close(self) -> None:
        self._faults.stop()
        await self._connections.close()
        await self._cleanup.close()
        await self._networks.close()
        await self._execution.close()
        await self.backend.close()
        await self._database.close()  # the agent does this too, but only if it has run

    def _new_manager(self, bootstrap: bool) -> Manager:
        config = ManagerConfig(
            self._state.raft,
            str(self.addresses.advertised),
            self.addresses.listening.host,
            self.addresses.listening.port,
            read_service_spec,
            self.keychain.log_keys,
        )
        return Manager(
            config,
            self._credentials,
            self._clock,
            bootstrap=bootstrap,
            downloader=self.images.downloads,
            restic=ManagerRestic(self._state.restic_cache),
            leader_work=self._leader_work,
            on_superseded=self._role.supersede,
        )

    def _leader_work(self, manager: Manager) -> dict[str, Part]:
        """Each part loads its module itself, so that this does not delay the manager's start."""

        async def send_messages() -> None:
            await import_late("pyswarm.daemon.leader.notifications")
            await Notifications(manager, self.disk_hang).run()

        async def report_hung_disk() -> None:
            await import_late("pyswarm.daemon.leader.disk_alarm")
            await DiskAlarm(manager.store, self.disk_hang).run()

        async def record_usage() -> None:
            await import_late("pyswarm.daemon.usage_history.recorder")
            await UsageRecorder(manager).run()

        async def probe_relays() -> None:
            await RelayProbes(manager.store, manager.replicator).run(self.changes)

        async def run_on_targets(is_check: bool) -> None:
            await import_late("pyswarm.daemon.leader.backups")
            folders = BackupFolders(self._state.cluster_backup, self._config.socket.parent, self._state.restic_cache)
            runs = TargetRuns(manager, self.images, self.identity.node_id, folders)
            await (runs.check(self.changes) if is_check else runs.back_up(self.changes))

        return {
            "the sending of messages": send_messages,
            "the alarm about a hung disk": report_hung_disk,
            "the recording of usage": record_usage,
            "the probes of silent nodes": probe_relays,
            "the backups of the cluster": partial(run_on_targets, False),
            "the checks of backups": partial(run_on_targets, True),
        }

    async def _follow_certificate(self) -> None:
        unsubscribe = self._credentials.subscribe(self._on_new_certificate)
        try:
            await self._role.follow()
        finally:
            unsubscribe()

    def _on_new_certificate(self) -> None:
        self._connections.renew()
        leaf = self._credentials.bundle.certificate
        if leaf == self._leaf:
            self._agent.trust_changed()
        else:
            self._leaf = leaf
            self._networks.set_certificate(leaf)
            self._agent.reconnect()
        self._spawn("the update of the relay's certificate", lambda: self._ports.rotate(self._credentials))
        self._role.certificate_changed()

    async def _connect_port(self, request: PortConnection, stream: Stream) -> None:
        await connect_port(self._agent.controller, request, stream)

    async def _ask(self, csr: bytes) -> ca_pb2.IssueCertificateResponse:
        """Request a certificate from this node's own manager, or else from other managers."""
        if self.manager is not None:
            with suppress(Unavailable):
                return await self.manager.authority.renew_own(csr)
        return await ask_managers(self._credentials, self._agent.managers, csr)

    def _on_info(self, info: dispatcher_pb2.SessionInfo) -> None:
        self._reported_managers = tuple(ManagerPeer(peer.node_id, peer.addr) for peer in info.managers)
        self._ports.hand_over(handed_over(info.node.spec.labels))
        self.renewer.set_wanted(Wanted(Role(info.node.role), info.certificate_issuer, info.root_ca))

    def _saved_certificate(self) -> dispatcher_pb2.HeldCertificate:
        """Describe the certificate on disk, because a newer one in memory could be lost in a crash."""
        credentials = self.keychain.credentials
        return dispatcher_pb2.HeldCertificate(issuer=credentials.issuer, trust_root=credentials.trust_root)

    def _spawn(self, name: str, run: Part) -> None:
        task = asyncio.create_task(keep_running(name, run))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _cancel(self) -> None:
        tasks = tuple(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
