"""Serves the agents' sessions while this manager is the leader."""

import asyncio
from collections import ChainMap
from collections.abc import Callable, Collection, Sequence
from functools import partial

from core.clock import SECOND, Clock
from core.codec import encode
from core.errors import InvalidArgument, PyswarmError, Removed, Unavailable
from core.ids import IdSource
from core.logs import logger
from core.model import (
    Cluster,
    Node,
    NodeDescription,
    NodeState,
    Role,
    Task,
)
from identity.model import NodeIdentity
from manager.dispatcher import nodes
from manager.dispatcher.clones import Clones
from manager.dispatcher.feed import Feed, Session, Term, Timer
from manager.dispatcher.info import (
    cluster_info,
    cluster_timing,
    session_info,
    time_on_former_period,
    time_on_lost_managers,
)
from manager.dispatcher.liveness import Liveness
from manager.dispatcher.liveness_monitor import CatchUp, HandOver, LivenessMonitor
from manager.dispatcher.nodes import Machine, RegistrationLimit
from manager.dispatcher.reports import read_report
from manager.dispatcher.self_check import HandoverBackoff, SelfCheck
from manager.dispatcher.session import AgentSession
from manager.dispatcher.task_feed import TaskFeed
from manager.dispatcher.wake_queue import WakeQueue
from manager.dispatcher.writes import OBJECT_SIZE, Decide, NodeWriter, ReportWriter, WriteQueue
from manager.rules.cluster_time import cluster_time
from manager.rules.nodes import applies_changes, is_usable
from manager.state.replicator import Replicator
from manager.state.store import Commit, Event, EventKind, Store, Transaction
from proto import dispatcher_pb2 as pb
from raft import Member

_ROLE_LIMIT = 5.0
"""Seconds within which a demoted node must reconnect with its new certificate."""
_CATCH_UP = 2.0
"""Seconds in which an upgraded node can report what its tasks have done meanwhile. Releases go on only afterwards."""


log = logger("manager.dispatcher")


class LeaderTerm[Feeds: Sequence[Feed]]:
    """Call `run` right after the creation, so that no change of the store is missed.

    The open sessions are stored in `sessions`; the keys are node ids. `on_suspicion` is called when the set of suspect
    nodes changes. The connection of a suspect node is broken. `new_feeds` gets the feed of tasks, and returns all feeds
    in their order. `number` is the Raft term.

    The session of a node with another version is not in `sessions`, and has no feeds. It carries only the messages
    that never change: heartbeats, the session information, and the node's certificate.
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
        hand_over: HandOver,
        backoff: HandoverBackoff,
        timeout_factor: int,
        new_feeds: Callable[[Feed], Feeds],
        number: int,
    ) -> None:
        self._number = number
        self._store = store
        self._clock = clock
        self._ids = ids
        self._members = members
        self._on_suspicion = on_suspicion
        self._sessions = sessions
        self._of_other_versions: dict[str, AgentSession] = {}
        self._all_sessions = ChainMap(sessions, self._of_other_versions)
        self._timeout_factor = timeout_factor
        self._writes = WriteQueue(replicator)
        self._reports = ReportWriter(self._writes)
        self._nodes = NodeWriter(store, self._writes)
        self.liveness = Liveness(cluster_timing(store, timeout_factor))
        self._cluster = cluster_info(store, members(), self.liveness.timing)
        self._registrations = RegistrationLimit()
        self._clones = Clones(store, self._all_sessions, self.liveness, self._nodes, clock.now())
        self._wake_queue = WakeQueue()
        self.self_check = SelfCheck(self.liveness, members, backoff)
        self._monitor = LivenessMonitor(
            self.liveness, self._writes, clock, catch_up, self._heartbeats_missed, self.self_check, hand_over
        )
        self._timer_errors: asyncio.Queue[Exception] = asyncio.Queue()
        writers = self._nodes.update, self._write_report, self._submit
        term = Term(store, clock, self._call_later, sessions, self._release, *writers)
        self._tasks = TaskFeed(term, self.liveness)
        self.feeds = self._tasks.conditions = new_feeds(self._tasks)
        self._receivers = {body: receive for feed in self.feeds for body, receive in feed.receivers.items()}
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
                raise await self._timer_errors.get()
        finally:
            self._ended = True
            unwatch()
            for feed in self.feeds:
                feed.close()

    def _call_later(self, delay: float, callback: Callable[[], None]) -> Timer:
        """Set a feed's timer. Its exception ends the term, because the feed may otherwise never send again."""

        def call() -> None:
            try:
                callback()
            except Exception as error:
                self._timer_errors.put_nowait(error)

        return asyncio.get_running_loop().call_later(delay, call)

    def _submit(self, decide: Decide) -> None:
        def log_failure(write: asyncio.Future[None]) -> None:
            if error := write.exception():
                log.warning("a change was not written", error=str(error))

        self._writes.submit(decide).add_done_callback(log_failure)

    # Sessions

    def check_machine(self, node_id: str, machine: Machine) -> None:
        """Raise the errors of `Clones.check` unless the machine may act as the node."""
        self._clones.check(node_id, machine, self._clock.now())

    async def register(
        self, identity: NodeIdentity, description: NodeDescription, machine: Machine, registration: pb.Register
    ) -> AgentSession:
        """Open a session, and close the node's previous session. `description` is checked already.

        Raises Unavailable if the node registers too often, and NotFound or Removed if the node is not in the cluster.
        Also raises the errors of `check_machine` and `Replicator.update`.
        """
        node_id = identity.node_id
        self.check_machine(node_id, machine)  # first: a clone's calls must not count as those of the node
        now = self._clock.now()
        if not self._registrations.admit(node_id, now):
            raise Unavailable(f"node {node_id} opens too many sessions: try again in a few seconds")
        self.liveness.registering(node_id, now)
        if not is_usable(self._store.node(node_id)):  # the controllers give it tasks as soon as it is stored as ready
            self._end_suspicion(node_id)
        size = OBJECT_SIZE + encode(description).ByteSize()

        def decide(tx: Transaction) -> None:
            nodes.register(tx, node_id, description, machine, cluster_time(tx, now))

        try:
            await self._writes.submit(decide, size, urgent=True)
        except BaseException as error:
            if isinstance(error, PyswarmError):
                self._registrations.undo_last(node_id)
            has_session = node_id in self._all_sessions
            self.liveness.not_registered(node_id, self._clock.now(), has_session)
            self._on_suspicion()
            raise
        self.liveness.registered(node_id, self._clock.now())
        if self._ended:
            raise Unavailable("this manager is no longer the leader")
        node = self._store.node(node_id)
        if node is None:
            raise Removed(node_id)
        self._close(node_id, Unavailable(f"node {node_id} has opened another session"))
        session = self._open(identity, node, registration)
        session.machine = machine
        self._end_suspicion(node_id)
        log.info("node registered", node=node_id, hostname=description.hostname, addr=machine.addr)
        return session

    def _end_suspicion(self, node_id: str) -> None:
        if self.liveness.is_suspect(node_id):
            self.liveness.reconnected(node_id)
            self._on_suspicion()

    def _open(self, identity: NodeIdentity, node: Node, registration: pb.Register) -> AgentSession:
        is_served = node.description is not None and not node.description.has_other_version
        feeds = self.feeds if is_served else ()
        session = AgentSession(self._ids(), node.id, identity.role, self._number, feeds, self._wake_queue)
        session.epoch = self._store.cluster.epoch if self._store.cluster is not None else 0
        (self._sessions if is_served else self._of_other_versions)[node.id] = session
        session.send_info(session_info(self._cluster, node))
        for feed in feeds:
            feed.open(session, registration)
        if is_served and node.other_version_since:
            self._call_later(_CATCH_UP, partial(self._record_upgrade, node.id))
        return session

    def _record_upgrade(self, node_id: str) -> None:
        if not self._ended:
            self._nodes.update(node_id, "version", lambda _, node: nodes.as_upgraded(node))

    def close(self, error: PyswarmError) -> None:
        """End all sessions."""
        for node_id in list(self._all_sessions):
            self._close(node_id, error)

    def session_ended(self, session: AgentSession) -> None:
        """Close the session. The node is suspect until it reconnects."""
        session.close()
        if self._all_sessions.get(session.node_id) is session:
            self._close(session.node_id)
            self.liveness.disconnected(session.node_id)
            self._on_suspicion()
            self._node_left(session.node_id)

    def standby_ended(self, node_id: str) -> None:
        """Record that the node's standby session has ended without a registration. The node gets no new tasks."""
        self._nodes.update(node_id, "state", lambda _, node: nodes.as_unknown(node, self.liveness.has_connected))

    def receive(self, session: AgentSession, message: pb.AgentMessage) -> None:
        """Raises InvalidArgument and PermissionDenied."""
        if session.closed:
            return
        session.last_message_at = self._clock.now()
        self.liveness.heartbeat(session.node_id, session.last_message_at)
        match message.WhichOneof("body"):
            case "certificate":
                self._receive_certificate(session.node_id, message.certificate)
            case "register":
                raise InvalidArgument("this session is already registered: open a new session")
            case _ if session.node_id in self._of_other_versions:
                pass
            case "status":
                statuses = read_report(message.status, session.node_id, self._store)
                self._reports.add(session, message.status.sequence, statuses)
            case str(body) if body in self._receivers:
                self._receivers[body](session, getattr(message, body))

    def _close(self, node_id: str, error: PyswarmError | None = None) -> None:
        session = self._sessions.pop(node_id, None) or self._of_other_versions.pop(node_id, None)
        if session is not None:
            session.close(error)

    # Messages about the node itself

    def _write_report(self, session: Session, decide: Decide, size: int) -> None:
        def close_after_failure(write: asyncio.Future[None]) -> None:
            if isinstance(error := write.exception(), PyswarmError):
                session.close(Unavailable(f"the node's report was not stored: {error.message}"))

        self._writes.submit(decide, size, urgent=True).add_done_callback(close_after_failure)

    def _receive_certificate(self, node_id: str, held: pb.HeldCertificate) -> None:
        if max(len(held.issuer), len(held.trust_root)) > nodes.DIGEST:
            raise InvalidArgument(f"a certificate digest has at most {nodes.DIGEST} characters")
        issuer, root = held.issuer, held.trust_root
        self._nodes.update(node_id, "certificate", lambda _, node: nodes.with_certificate(node, issuer, root))

    # Missed heartbeats

    async def _adopt_nodes(self, standbys: Collection[str]) -> None:
        alive = [node.id for node in self._store.nodes() if node.status.state is not NodeState.DOWN]
        served = [node_id for node_id in alive if applies_changes(self._store.node(node_id))]
        for feed in self.feeds:
            feed.begin(served)
        self._tasks.hold.begin(nodes=len(alive), standbys=len(standbys))
        delay = time_on_former_period(self._store, self._timeout_factor, cluster_time(self._store, self._clock.now()))
        delay += time_on_lost_managers(self._store, self._timeout_factor, self._clock.now())
        await self._monitor.expect(alive, standbys, delay)
        await self._tasks.hold.release_later()

    def _heartbeats_missed(self, node_id: str) -> None:
        self._close(node_id, Unavailable("the node's heartbeats did not arrive in time"))
        self._node_left(node_id)

    def _node_left(self, node_id: str) -> None:
        for feed in self.feeds:
            feed.node_left(node_id)

    # Changes of the store

    def _store_changed(self, commit: Commit) -> None:
        cluster_changed = False
        for event in commit.events:
            item = event.object
            if isinstance(item, Task):
                self._tasks.touch(item)  # before the feeds wake other nodes
            elif isinstance(item, Node):
                self._node_changed(event, item)
                cluster_changed = cluster_changed or event.kind is not EventKind.UPDATE
            else:
                cluster_changed = cluster_changed or isinstance(item, Cluster)
        if cluster_changed:
            self._refresh_cluster()
        for feed in self.feeds:
            feed.observe(commit)

    def _node_changed(self, event: Event, node: Node) -> None:
        if event.kind is EventKind.DELETE:
            self._close(node.id, Removed(node.id))
            self._node_left(node.id)
            self._registrations.forget(node.id)
            self.liveness.forget(node.id)
        elif node.status.state is NodeState.DOWN and not self.liveness.is_alive(node.id):
            self.liveness.forget(node.id)
        session = self._all_sessions.get(node.id)
        if session is None or event.kind is not EventKind.UPDATE:
            return
        session.send_info(session_info(self._cluster, node))
        was_manager = isinstance(event.old, Node) and event.old.role is Role.MANAGER
        if was_manager and node.role is Role.WORKER and session.role is Role.MANAGER:
            error = Unavailable(f"node {node.id} is no longer a manager: reconnect with its new certificate")
            asyncio.get_running_loop().call_later(_ROLE_LIMIT, session.close, error)

    async def _refresh_periodically(self) -> None:
        """Check the Raft members and the clones periodically, because their changes cause no event of the store."""
        while True:
            self._refresh_cluster()
            self._clones.store(self._clock.now())
            await asyncio.sleep(self._cluster.heartbeat_period / SECOND)

    def _refresh_cluster(self) -> None:
        self.liveness.change_timing(cluster_timing(self._store, self._timeout_factor), self._clock.now())
        cluster = cluster_info(self._store, self._members(), self.liveness.timing)
        if cluster == self._cluster:
            return
        self._cluster = cluster
        for node_id, session in self._all_sessions.items():
            node = self._store.node(node_id)
            if node is not None:
                session.send_info(session_info(cluster, node), is_broadcast=True)

    def _release(self, task_id: str) -> None:
        if (task := self._store.task(task_id)) is not None:
            self._tasks.touch(task)
