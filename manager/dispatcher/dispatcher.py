"""Accepts agents' sessions while this manager leads, and redirects agents to the leader otherwise."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any

from core.clock import Clock
from core.errors import FailedPrecondition, NotLeader, OutOfSequence, Unavailable
from core.ids import IdSource
from core.logs import logger
from core.model import NodeDescription, Role
from core.model.node import LeaderFault
from identity.model import NodeIdentity
from manager.dispatcher.feed import Feed
from manager.dispatcher.leader_term import LeaderTerm
from manager.dispatcher.liveness_monitor import CatchUp, HandOver
from manager.dispatcher.nodes import Machine, is_registered
from manager.dispatcher.self_check import HandoverBackoff
from manager.dispatcher.session import AgentSession
from manager.dispatcher.wake_queue import WakeQueue
from manager.rules.nodes import is_outdated
from manager.state.replicator import Replicator
from manager.state.store import Store
from proto.dispatcher_pb2 import Register
from proto.streams_pb2 import StreamInvitation
from raft import Leadership, Member

log = logger("manager.dispatcher")
RELEASE_BATCH = 50
"""A new leader answers at least this many standby sessions at a time. With smaller batches, the pauses between them
would leave the leader idle."""


class Dispatcher[Feeds: Sequence[Feed]]:
    """`on_suspicion` is called when the result of `is_suspect` may have changed. `timeout_factor` multiplies the
    heartbeat period. `new_feeds` is for LeaderTerm."""

    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        clock: Clock,
        ids: IdSource,
        members: Callable[[], Sequence[Member]],
        leadership: Callable[[], Leadership],
        on_suspicion: Callable[[], None],
        catch_up: CatchUp,
        hand_over: HandOver,
        new_feeds: Callable[[Feed], Feeds],
        timeout_factor: int = 1,
    ) -> None:
        self._store = store
        self._sessions: dict[str, AgentSession] = {}
        self._leadership = leadership
        self._standbys = Standbys()
        self._term: LeaderTerm[Feeds] | None = None
        self._new_term = partial(
            LeaderTerm[Feeds],
            store,
            replicator,
            clock,
            ids,
            members,
            on_suspicion,
            self._sessions,
            catch_up,
            hand_over,
            HandoverBackoff(),
            timeout_factor,
            new_feeds,
        )

    @property
    def sessions(self) -> Mapping[str, AgentSession]:
        """Maps node ids to open sessions. The mapping changes when sessions begin and end."""
        return self._sessions

    @property
    def fault(self) -> LeaderFault | None:
        """The fault that this manager finds in itself while it leads."""
        return self._term.self_check.fault if self._term is not None else None

    def is_suspect(self, node_id: str) -> bool:
        """Return whether the node's connection is broken. Such a node gets no new tasks."""
        return self._term is not None and self._term.liveness.is_suspect(node_id)

    def is_worker(self, node_id: str) -> bool:
        """Return whether the node has a session with a worker's certificate."""
        session = self._sessions.get(node_id)
        return session is not None and session.role is Role.WORKER

    def feeds(self) -> Feeds:
        """Return the feeds of the present term. Raises NotLeader."""
        if self._term is None:
            raise self._not_leader()
        return self._term.feeds

    def invite(self, node_id: str, invitation: StreamInvitation) -> None:
        """Send the invitation to the node. Raises the errors of LeaderApi.invite_node."""
        if self._term is None:
            raise self._not_leader()
        session, node = self._sessions.get(node_id), self._store.node(node_id)
        name = node.description.hostname if node is not None and node.description is not None else node_id
        if session is None and is_outdated(node):
            raise FailedPrecondition(f"node {name} runs another version of pyswarm: run `pyswarm node upgrade`")
        if session is None:
            raise Unavailable(f"node {name} is not connected to the managers")
        session.invite(invitation)

    async def run(self) -> None:
        """Run this only while this manager leads."""
        term = self._term = self._new_term(self._leadership().term)
        log.info("dispatcher started")
        try:
            await term.run(self._standbys.release())
        finally:
            self._term = None
            term.close(self._not_leader())

    def close(self) -> None:
        """End the standby sessions, so that the server need not wait for them when it stops."""
        self._standbys.release()

    async def stand_by(self, node_id: str, description: NodeDescription, addr: str, asked: asyncio.Future[Any]) -> None:
        """Wait until this manager leads. A new leader ends these waits in batches.

        `asked` is done when the agent sends another message, to ask for a response now. A follower then raises
        NotLeader. Raises OutOfSequence if this manager leads already, or if the registration has become outdated.
        """
        if self._term is not None:
            raise OutOfSequence("this manager is the leader: open a normal session")
        try:
            await self._standbys.wait(node_id, asked)
            if self._term is None:
                raise self._not_leader()
            if not is_registered(self._store.node(node_id), description, addr):
                raise OutOfSequence(f"node {node_id} is down or has changed since it registered: register again")
        except BaseException:
            if self._term is not None:
                self._term.standby_ended(node_id)
            raise

    async def register(
        self, identity: NodeIdentity, description: NodeDescription, machine: Machine, registration: Register
    ) -> tuple[LeaderTerm[Feeds], AgentSession]:
        """Raises NotLeader, and the errors of LeaderTerm.register."""
        term = self._term
        if term is None:
            raise self._not_leader()
        return term, await term.register(identity, description, machine, registration)

    def check_machine(self, node_id: str, machine: Machine) -> None:
        """Raise NotLeader, or the errors of LeaderTerm.check_machine."""
        if self._term is None:
            raise self._not_leader()
        self._term.check_machine(node_id, machine)

    def _not_leader(self) -> NotLeader:
        return NotLeader(self._leadership().leader_addr)


class Standbys:
    """Each node has at most one standby session on this manager."""

    def __init__(self) -> None:
        self._turns: dict[str, asyncio.Event] = {}
        self._queue = WakeQueue(RELEASE_BATCH)

    async def wait(self, node_id: str, asked: asyncio.Future[Any]) -> None:
        """Wait until `release` ends this wait.

        Before `release` is called, the wait also ends when `asked` is done or the node opens another standby session.
        """
        turn = asyncio.Event()

        def respond(_: object) -> None:
            if self._turns.get(node_id) is turn:
                turn.set()

        if node_id in self._turns:
            self._turns[node_id].set()
        self._turns[node_id] = turn
        asked.add_done_callback(respond)
        try:
            await turn.wait()
        finally:
            asked.remove_done_callback(respond)
            if self._turns.get(node_id) is turn:
                del self._turns[node_id]

    def release(self) -> Collection[str]:
        """End all waits, a batch at a time. Return the ids of their nodes."""
        turns, self._turns = self._turns, {}
        for turn in turns.values():
            self._queue.wake(turn)
        return set(turns)
