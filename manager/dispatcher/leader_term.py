"""Serves the agents' sessions while this manager is the leader."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from functools import partial

from core.clock import SECOND, Clock
from core.codec import decode, encode
from core.docker import images
from core.errors import InvalidArgument, PyswarmError, Removed, Unavailable
from core.ids import IdSource
from core.levels import LEVEL
from core.logs import logger
from core.model import (
    Cluster,
    ImageOrders,
    IngressAck,
    NetworkAck,
    Node,
    NodeDescription,
    NodeState,
    PublishMode,
    Role,
    Task,
    TaskState,
    VolumeOrders,
)
from core.model.routing import RouteError, RouterAck, RouterTraffic
from core.settings.volumes import HOMES, SINCE
from identity.model import NodeIdentity
from manager.allocator import tunnels
from manager.dispatcher import nodes
from manager.dispatcher.hold import AssignmentHold
from manager.dispatcher.info import cluster_info, cluster_timing, session_info
from manager.dispatcher.liveness import CatchUp, Liveness, LivenessMonitor
from manager.dispatcher.nodes import RegistrationLimit
from manager.dispatcher.reports import read_report
from manager.dispatcher.session import AgentSession
from manager.dispatcher.wake_queue import WakeQueue
from manager.dispatcher.writes import OBJECT_SIZE, NodeWriter, ReportWriter, WriteQueue
from manager.images.cache import is_cache_on, switches_cache
from manager.images.downloads import Downloader, ImageDownloads
from manager.images.node_orders import ImageChanges
from manager.images.orders import record_status
from manager.networks.acks import GRACE, AckTimer
from manager.networks.ingress_state import IngressTable
from manager.networks.network_feed import NetworkSync
from manager.networks.port_feed import IngressBroadcast
from manager.queries.nodes import has_feature
from manager.routing.feed import RouterSync
from manager.state.replicator import Replicator
from manager.state.store import Commit, Event, EventKind, Store
from manager.state.store.level import level_of
from manager.state.version_skew import unsupported_ports
from manager.storage.feed import concerned_nodes, read_volumes, with_volumes
from manager.storage.volumes.orders import orders_for
from proto import dispatcher_pb2 as pb
from proto import model_pb2
from raft import Member

_ROLE_LIMIT = 5.0
"""Seconds within which a demoted node must reconnect with its new certificate."""

OnTraffic = Callable[[str, RouterTraffic, int], None]
"""Receives a node's id, its report and the time."""

log = logger("manager.dispatcher")


class LeaderTerm:
    """Call `run` right after the creation, so that no change of the store is missed.

    The open sessions are stored in `sessions`; the keys are node ids. `on_suspicion` is called when the set of suspect
    nodes changes. The connection of a suspect node is broken. `number` is the Raft term.
    """

    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        clock: Clock,
        ids: IdSource,
        members: Callable[[], Sequence[Member]],
        on_suspicion: Callable[[], None],
        sessions: dict[str, AgentSession],
        catch_up: CatchUp,
        timeout_factor: int,
        downloader: Downloader | None,
        on_traffic: OnTraffic,
        number: int,
    ) -> None:
        self._number = number
        self._store = store
        self._clock = clock
        self._ids = ids
        self._members = members
        self._on_suspicion = on_suspicion
        self._sessions = sessions
        self._timeout_factor = timeout_factor
        self._writes = WriteQueue(replicator)
        self._reports = ReportWriter(self._writes)
        self._certificates = NodeWriter(store, self._writes)
        self._port_errors = NodeWriter(store, self._writes)
        self._network_errors = NodeWriter(store, self._writes)
        self._tunnels = NodeWriter(store, self._writes)
        self._switches = NodeWriter(store, self._writes)
        self._route_errors = NodeWriter(store, self._writes)
        self._volumes = NodeWriter(store, self._writes)
        self._states = NodeWriter(store, self._writes)
        self.liveness = Liveness(cluster_timing(store, timeout_factor))
        self._cluster = cluster_info(store, members(), self.liveness.timing)
        self._registrations = RegistrationLimit()
        self._ingress = IngressTable(store, store.index)
        self._wake_queue = WakeQueue()
        self._broadcast = IngressBroadcast(self._ingress, sessions)
        call_later = asyncio.get_running_loop().call_later
        self._drain = AckTimer(clock, call_later, GRACE, self._touch_task)
        """Delays the stop of tasks until no node sends new connections to their published ports."""
        self.networks = NetworkSync(store, clock, call_later, sessions, self._touch_task, self._allow_switch)
        self.routers = RouterSync(store, sessions, self._touch_task)
        self._on_traffic = on_traffic
        self._monitor = LivenessMonitor(self.liveness, self._writes, clock, catch_up, self._heartbeats_missed)
        self._hold = AssignmentHold(self.liveness, clock, sessions)
        self._downloads = ImageDownloads(store, replicator, clock, ids, downloader, self._send_all_images)
        self._ended = False

    async def run(self, standbys: Collection[str]) -> None:
        """Serve until cancelled. `standbys` are the ids of the nodes that have standby sessions with this manager."""
        unwatch = self._store.watch(self._store_changed)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._writes.run())
                group.create_task(self._adopt_nodes(standbys))
                group.create_task(self._refresh_periodically())
                group.create_task(self._monitor.run())
                group.create_task(self._broadcast.run())
        finally:
            self._ended = True
            unwatch()
            self._downloads.close()
            self._drain.close()
            self.networks.close()

    # Sessions

    async def register(self, identity: NodeIdentity, description: NodeDescription, addr: str) -> AgentSession:
        """Open a session, and close the node's previous session.

        Raises Unavailable if the node registers too often, and NotFound or Removed if the node is not in the cluster.
        Also raises the errors of `Replicator.update`.
        """
        node_id = identity.node_id
        now = self._clock.now()
        if not self._registrations.admit(node_id, now):
            raise Unavailable(f"node {node_id} opens too many sessions: try again in a few seconds")
        self.liveness.registering(node_id, now)
        size = OBJECT_SIZE + encode(description).ByteSize()
        decide = partial(nodes.register, node_id=node_id, description=description, addr=addr)
        try:
            await self._writes.submit(decide, size, urgent=True)
        except BaseException as error:
            if isinstance(error, PyswarmError):
                self._registrations.undo_last(node_id)
            has_session = node_id in self._sessions
            self.liveness.not_registered(node_id, self._clock.now(), has_session)
            self._on_suspicion()
            raise
        self.liveness.registered(node_id, self._clock.now())
        if self._ended:
            raise Unavailable("this manager is no longer the leader")
        node = self._store.node(node_id)
        if node is None:
            raise Removed(node_id)
        session = AgentSession(self._ids(), node_id, identity.role, self._number, self._wake_queue)
        self._close(node_id, Unavailable(f"node {node_id} has opened another session"))
        self._sessions[node_id] = session
        session.send_info(session_info(self._cluster, node))
        if node.route_errors and not self.routers.has_router(node_id):
            self._set_route_errors(node_id, ())
        if self.liveness.is_suspect(node_id):
            self.liveness.reconnected(node_id)
            self._on_suspicion()
        log.info("node registered", node=node_id, hostname=description.hostname, addr=addr)
        return session

    def session_ended(self, session: AgentSession) -> None:
        """Close the session. The node is suspect until it reconnects."""
        session.close()
        if self._sessions.get(session.node_id) is session:
            del self._sessions[session.node_id]
            self.liveness.disconnected(session.node_id)
            self._on_suspicion()
            self._node_left(session.node_id)

    def standby_ended(self, node_id: str) -> None:
        """Record that the node's standby session has ended without a registration. The node gets no new tasks."""
        self._states.update(node_id, partial(nodes.as_unknown, has_connected=self.liveness.has_connected))

    def receive(self, session: AgentSession, message: pb.AgentMessage) -> None:
        """Raises InvalidArgument and PermissionDenied."""
        if session.closed:
            return
        self.liveness.heartbeat(session.node_id, self._clock.now())
        match message.WhichOneof("body"):
            case "status":
                statuses = read_report(message.status, session.node_id, self._store)
                self._reports.add(session, message.status.sequence, statuses)
            case "ingress_ack":
                self._receive_ingress_ack(session.node_id, decode(IngressAck, message.ingress_ack))
            case "network_ack":
                self._receive_network_ack(session.node_id, decode(NetworkAck, message.network_ack))
            case "router_ack":
                self._receive_router_ack(session.node_id, decode(RouterAck, message.router_ack))
            case "router_traffic":
                self._on_traffic(session.node_id, decode(RouterTraffic, message.router_traffic), self._clock.now())
            case "certificate":
                self._receive_certificate(session.node_id, message.certificate)
            case "volumes":
                self._volumes.update(session.node_id, partial(with_volumes, report=read_volumes(message.volumes)))
            case "images":
                self._receive_images(session, message.images)
            case "register":
                raise InvalidArgument("this session is already registered: open a new session")

    def next_assignments(self, session: AgentSession) -> list[pb.Assignments]:
        if self._hold.is_active and any(self._store.tasks_of_node(session.node_id)):
            self._hold.add(session.node_id)
            return []
        return session.assignments.next(self._store, self._is_released, self._is_connected, self.routers.is_draining)

    def next_volumes(self, session: AgentSession) -> VolumeOrders | None:
        """Return None if the node or the cluster is too old for volumes."""
        node = self._store.node(session.node_id)
        if node is None or not has_feature(node, HOMES) or level_of(self._store) < SINCE:
            return None
        return orders_for(self._store, node.id)

    def next_images(self, session: AgentSession) -> ImageOrders | None:
        """Return the changes since the last call; None if the node or the cluster is too old for images."""
        if not session.images.is_accepted or level_of(self._store) < images.SINCE:
            return None
        return session.images.next(self._store, session.sent_volumes, self._downloads.find)

    def _send_all_images(self) -> None:
        for session in self._sessions.values():
            session.send_images(is_broadcast=True)

    def next_ports(self, session: AgentSession) -> pb.DispatcherMessage | None:
        """Return the changes of the published ports since the last call."""
        return session.ports.next(self._ingress, self._store.tasks_of_node(session.node_id))

    def next_networks(self, session: AgentSession) -> list[bytes]:
        """Return serialized NetworkUpdates with the changes since the last call."""
        return self.networks.next_updates(session)

    def next_router(self, session: AgentSession) -> list[pb.DispatcherMessage]:
        """Return the changes of the router state since the last call; none for a node without a router."""
        return self.routers.next_messages(session)

    def _close(self, node_id: str, error: PyswarmError) -> None:
        session = self._sessions.pop(node_id, None)
        if session is not None:
            session.close(error)

    # Messages about the node itself

    def _receive_ingress_ack(self, node_id: str, ack: IngressAck) -> None:
        self._drain.acked(node_id, ack.version)
        node = self._store.node(node_id)
        level = node.description.level if node is not None and node.description is not None else LEVEL
        published = self._ingress.published_ports() if ack.errors or level < LEVEL else set()
        errors = [error for error in ack.errors if error.binding in published]
        errors += unsupported_ports(level, published)
        self._port_errors.update(node_id, partial(nodes.with_port_errors, errors=errors))

    def _receive_network_ack(self, node_id: str, ack: NetworkAck) -> None:
        if ack.tunnel is not None:
            tunnels.check_report(self._store, node_id, ack.tunnel)
        self._tunnels.update_with_view(node_id, partial(tunnels.with_report, report=ack.tunnel))
        self.networks.acked(node_id, ack.version)
        errors = [error for error in ack.errors if self._store.network(error.network_id) is not None]
        self._network_errors.update(node_id, partial(nodes.with_network_errors, errors=errors))

    def _allow_switch(self, node_id: str, next_key: bytes) -> None:
        self._switches.update(node_id, partial(tunnels.with_switch, next_key=next_key))

    def _receive_router_ack(self, node_id: str, ack: RouterAck) -> None:
        if self.routers.has_router(node_id):
            self.routers.acked(node_id, ack)
            self._set_route_errors(node_id, ack.errors)

    def _set_route_errors(self, node_id: str, errors: Sequence[RouteError]) -> None:
        self._route_errors.update(node_id, partial(nodes.with_route_errors, errors=errors))

    def _receive_images(self, session: AgentSession, report: model_pb2.NodeImages) -> None:
        def close_after_failure(write: "asyncio.Future[None]") -> None:
            if isinstance(error := write.exception(), PyswarmError):
                session.close(Unavailable(f"the report about images was not stored: {error.message}"))

        for image, status in session.images.receive(self._store, report):
            decide = partial(record_status, node_id=session.node_id, status=status)
            self._writes.submit(decide, encode(image).ByteSize(), urgent=True).add_done_callback(close_after_failure)
        session.send_images()

    def _receive_certificate(self, node_id: str, held: pb.HeldCertificate) -> None:
        if max(len(held.issuer), len(held.trust_root)) > nodes.DIGEST:
            raise InvalidArgument(f"a certificate digest has at most {nodes.DIGEST} characters")
        change = partial(nodes.with_certificate, issuer=held.issuer, trust_root=held.trust_root)
        self._certificates.update(node_id, change)

    # Missed heartbeats

    async def _adopt_nodes(self, standbys: Collection[str]) -> None:
        alive = [node.id for node in self._store.nodes() if node.status.state is not NodeState.DOWN]
        stopping = [task.id for task in self._store.tasks() if _is_stopping(task)]
        self._drain.begin(self._ingress.version, stopping, alive)
        self.networks.adopt(alive)
        self._hold.begin(nodes=len(alive), standbys=len(standbys))
        await self._monitor.expect(alive, standbys)
        await self._hold.release_later()

    def _heartbeats_missed(self, node_id: str) -> None:
        self._close(node_id, Unavailable("the node's heartbeats did not arrive in time"))
        self._node_left(node_id)

    def _node_left(self, node_id: str) -> None:
        self._drain.node_left(node_id)
        self.networks.node_left(node_id)

    # Changes of the store

    def _store_changed(self, commit: Commit) -> None:
        cluster_changed = False
        for event in commit.events:
            item = event.object
            if isinstance(item, Task):
                if item.node_id in self._sessions:
                    self._sessions[item.node_id].touch(item.id)
                    if images.images_of(item.spec) or is_cache_on(self._store):
                        self._sessions[item.node_id].send_images()
                continue
            for node_id in concerned_nodes(self._store, event):
                if node_id in self._sessions:
                    self._sessions[node_id].send_volumes()
            if isinstance(item, Node):
                self._node_changed(event, item)
                cluster_changed = cluster_changed or event.kind is not EventKind.UPDATE
            else:
                cluster_changed = cluster_changed or isinstance(item, Cluster)
        if cluster_changed:
            self._refresh_cluster()
        if any(map(switches_cache, commit.events)):
            self._send_all_images()
        if (changes := ImageChanges(self._store, commit.events)).ids:
            for node_id, session in self._sessions.items():
                if session.images.note(changes):
                    session.send_images(is_broadcast=node_id not in changes.holders)
        change = self._ingress.observe(self._store, commit.events, commit.index)
        if change.is_new:
            self._broadcast.changed()
        if change.stopping:
            self._drain.begin(self._ingress.version, change.stopping, self._sessions)
        self.networks.store_changed(commit)
        for node_id in self.routers.store_changed(commit):
            self._set_route_errors(node_id, ())

    def _node_changed(self, event: Event, node: Node) -> None:
        if event.kind is EventKind.DELETE:
            self._close(node.id, Removed(node.id))
            self._node_left(node.id)
            self._registrations.forget(node.id)
            self.liveness.forget(node.id)
        elif node.status.state is NodeState.DOWN and not self.liveness.is_alive(node.id):
            self.liveness.forget(node.id)
        session = self._sessions.get(node.id)
        if session is None or event.kind is not EventKind.UPDATE:
            return
        session.send_info(session_info(self._cluster, node))
        was_manager = isinstance(event.old, Node) and event.old.role is Role.MANAGER
        if was_manager and node.role is Role.WORKER and session.role is Role.MANAGER:
            error = Unavailable(f"node {node.id} is no longer a manager: reconnect with its new certificate")
            asyncio.get_running_loop().call_later(_ROLE_LIMIT, session.close, error)

    async def _refresh_periodically(self) -> None:
        """The store has no event for a change of the Raft members, so check them periodically."""
        while True:
            self._refresh_cluster()
            await asyncio.sleep(self._cluster.heartbeat_period / SECOND)

    def _refresh_cluster(self) -> None:
        self.liveness.timing = cluster_timing(self._store, self._timeout_factor)
        cluster = cluster_info(self._store, self._members(), self.liveness.timing)
        if cluster == self._cluster:
            return
        self._cluster = cluster
        for node_id, session in self._sessions.items():
            node = self._store.node(node_id)
            if node is not None:
                session.send_info(session_info(cluster, node), is_broadcast=True)

    # Waiting tasks

    def _is_connected(self, task: Task) -> bool:
        return self.networks.is_connected(task) and self.routers.may_start(task)

    def _is_released(self, task: Task) -> bool:
        """Return whether the task has to stop and gets no new connections from other nodes."""
        draining = self._drain.is_waiting(task.id) or self.networks.is_draining(task) or self.routers.is_draining(task)
        return task.desired_state >= TaskState.SHUTDOWN and not draining

    def _touch_task(self, task_id: str) -> None:
        """Send the task to its agent again, because the task may now start or stop."""
        task = self._store.task(task_id)
        if task is not None and task.node_id in self._sessions:
            self._sessions[task.node_id].touch(task_id)


def _is_stopping(task: Task) -> bool:
    """Return whether `task` runs, must stop, and has published ports.

    Other nodes may still send connections to these ports.
    """
    published = any(port.publish_mode is PublishMode.INGRESS for port in task.ports)
    return published and task.status.state is TaskState.RUNNING and task.desired_state >= TaskState.SHUTDOWN
