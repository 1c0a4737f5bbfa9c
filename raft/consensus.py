"""A Raft member: connects the Raft algorithm, the transport, the disk and the state machine."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Sequence
from random import Random
from typing import Any

from core.errors import (
    FailedPrecondition,
    Internal,
    InvalidArgument,
    NotLeader,
    PyswarmError,
    ResourceExhausted,
    ShuttingDown,
    UnknownOutcome,
)
from core.logs import logger
from identity.credentials import Credentials
from proto import raft_pb2 as pb
from proto.raft_pb2_grpc import RaftServicer
from raft import codec
from raft.algorithm import events as ev
from raft.algorithm.algorithm import Algorithm
from raft.api import MAX_COMMAND, MAX_REQUEST_ID, Leadership, Member, StateMachine, Timing
from raft.applier import Applier
from raft.cluster_view import ClusterView
from raft.formats import Formats
from raft.joining import join_cluster
from raft.members import Members
from raft.membership import Change, Configuration, Peer
from raft.messages import Append, Message, TimeoutNow
from raft.proposals import Proposals
from raft.rotation import rotate_key
from raft.snapshots import Snapshots
from raft.storage.snapshot import Snapshot
from raft.storage.state import State
from raft.thread import Mailbox, RaftThread
from raft.transport.links import Links
from raft.transport.servicer import Servicer

log = logger("raft")
_MAX_BACKLOG = 32 << 20
"""The maximum total size in bytes of the received messages that wait for the Raft thread."""


class RaftNode:
    """Implements raft.api.Consensus. Created by raft.open_member. Runs on the event loop, except `_loop_blocked`."""

    def __init__(
        self, state: State, addr: str, credentials: Credentials, machine: StateMachine, timing: Timing
    ) -> None:
        owner = state.owner
        self.own = Peer(owner.node_id, addr, owner.incarnation)
        self.cluster_id = owner.cluster_id
        self.removed = asyncio.Event()
        """Set when another member reports that this member was removed."""
        self.on_refusal: Callable[[str, PyswarmError], None] = lambda member_id, error: None
        """Gets the error with which the stream to a member has ended."""
        self._credentials = credentials
        self._timing = timing
        self._applier = Applier(machine)
        self.snapshot_progress = self._applier.snapshot_progress
        loop = asyncio.get_running_loop()
        self._mailbox = Mailbox(loop)
        self._mailbox.stuck_after = timing.silence
        self._mailbox.stuck = self._loop_blocked
        self._algorithm = Algorithm(state, timing, self._mailbox, Random())
        self._thread = RaftThread(self._algorithm, loop, self._fail)
        self._links = Links(self.own, credentials, self._algorithm.post, self._moved, self._was_removed, self._refused)
        self._view = ClusterView(self.own, self._links.reachable, state.membership.current)
        self.formats = Formats(self.own.node_id)
        self._proposals = Proposals(self._view, self._applier, self._algorithm, timing)
        self._members = Members(
            self._view, self._proposals, self._links, self.formats, credentials, timing, self._spawn
        )
        self._servicer = Servicer(self)
        self._snapshots = Snapshots(state, self._applier, self._links, self._algorithm.post, self._spawn)
        self._watchers: list[Callable[[Leadership], None]] = []
        self._received = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._ended: asyncio.Future[PyswarmError | None] = loop.create_future()

    # -- start and stop

    @property
    def servicer(self) -> RaftServicer:
        """The gRPC service for the other members. It must be served before `start`."""
        return self._servicer

    @property
    def joined(self) -> bool:
        """Whether this node's log lists it as a member. If not, call `join`."""
        return self.own.node_id in self.configuration.peers

    @property
    def is_in_own_log(self) -> bool:
        """Whether the log has the entry that added this very member, and so all that the cluster wrote before."""
        peer = self.configuration.peers.get(self.own.node_id)
        return peer is not None and peer.incarnation == self.own.incarnation

    @property
    def applied(self) -> int:
        """The index of the last applied entry."""
        return self._applier.index

    async def start(self) -> None:
        self._mailbox.open(self._send, self._take)
        self._links.follow(self.configuration)
        self._thread.start()

    async def stop(self) -> None:
        """Stop the member; nothing is written to disk afterwards. A leader first hands over its leadership."""
        if self._view.status.is_leader and self._view.count_reachable() > 1:
            await self._hand_over()
        self._end(ShuttingDown())
        await self._thread.stop()
        self._mailbox.close()
        self._servicer.close()
        await self._links.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def ended(self) -> PyswarmError | None:
        """Wait until this member has stopped. Return the failure, or None after `stop`."""
        return await asyncio.shield(self._ended)

    async def join(self, addr: str) -> tuple[Member, ...]:
        """Join the cluster of the manager at `addr`. Return the cluster's members once this node is a voter.

        Before this call, serve `servicer` and call `start`.
        Raises Unavailable if there is no leader, and UnknownOutcome after `Timing.catch_up` without progress. Raises
        FailedPrecondition if the leader cannot reach this member, or if this node is a member whose old log is missing.
        """
        new = self.own.node_id not in self.configuration.voters
        asking = asyncio.create_task(
            join_cluster(self._credentials, addr, self.own, self._timing, self._applier.progress)
        )
        asking.add_done_callback(lambda _: self._view.notify())
        try:
            # The manager at `addr` may stop before it answers. So the wait also ends when this node becomes a voter. If
            # the node was a voter before this call, only the response ends the wait.
            await self._view.until(
                lambda: asking.done() or (new and self._is_voter()), 2 * self._timing.catch_up, self._applier.progress
            )
            if asking.done():
                asking.result()
        finally:
            asking.cancel()
            await asyncio.gather(asking, return_exceptions=True)
        await self._view.until(self._is_voter, self._timing.catch_up, self._applier.progress)
        return self.members()

    def _is_voter(self) -> bool:
        return self._members.is_voter(self.own.node_id)

    # -- the log

    @property
    def leadership(self) -> Leadership:
        return self._view.leadership

    async def propose(self, command: bytes, request_id: bytes) -> int:
        if len(command) > MAX_COMMAND:
            raise ResourceExhausted(f"a change of {len(command)} bytes exceeds the limit of {MAX_COMMAND}")
        if not 0 < len(request_id) <= MAX_REQUEST_ID:
            raise InvalidArgument(f"a request id must have 1 to {MAX_REQUEST_ID} bytes")
        self._view.check_leader()
        return await self._proposals.propose(ev.Propose(request_id, codec.encode_proposal(request_id, command)))

    async def read_barrier(self) -> None:
        self._view.check_running()
        if not self._view.status.leader or self._view.lacks_quorum():
            raise self._view.no_response()
        await self._proposals.confirm_read()

    @property
    def has_quorum(self) -> bool:
        return self._view.has_quorum()

    def no_leader(self) -> PyswarmError:
        view = self._view
        return view.failure or (view.no_leader() if view.has_quorum() else view.no_quorum())

    def watch_leadership(self, callback: Callable[[Leadership], None]) -> Callable[[], None]:
        self._watchers.append(callback)

        def unwatch() -> None:
            if callback in self._watchers:
                self._watchers.remove(callback)

        return unwatch

    async def transfer_leadership(self) -> None:
        self._view.check_leader()
        if len(self.configuration.voters) < 2:
            raise FailedPrecondition("there is no other manager to lead")
        await self._hand_over()
        if self._view.status.is_leader:
            raise FailedPrecondition("no other manager is up to date enough to lead; try again in a moment")

    async def rotate_key(self, unlock_key: bytes | None = None) -> None:
        """Create a new data key. Return when no file of this member is encrypted with an earlier data key any more.

        `unlock_key` (32 bytes) encrypts the data key on disk. If it is empty, the data key is stored in clear. If it is
        None, the present unlock key stays.
        Raises InvalidArgument if the unlock key has another length. Raises UnknownOutcome if the rotation takes too
        long; it then continues in the background, also after a restart.
        """
        await rotate_key(unlock_key, self._view, self._algorithm.post, self._timing)

    def set_snapshots(self, every: int, older: int = 0) -> None:
        """Take a snapshot after `every` entries instead of `Timing.snapshot_entries`.

        Besides the newest snapshot, keep `older` earlier ones. The next rotation of the data key deletes these.
        """
        self._algorithm.post(ev.SnapshotSettings(every, older))

    def set_timing(self, timing: Timing) -> None:
        """Replace the timeouts. `timing` must have the same heartbeat."""
        if timing != self._timing:
            self._timing = self._proposals.timing = timing
            self._mailbox.stuck_after = timing.silence
            self._algorithm.post(ev.NewTiming(timing))

    async def _hand_over(self) -> None:
        own_term = self._view.status.term
        self._algorithm.post(ev.TransferLeadership())
        try:
            await self._view.until(
                lambda: bool(self._view.status.leader) and self._view.status.term > own_term,
                3 * self._timing.hand_over // 2,
            )
        except UnknownOutcome:
            log.info("no other manager took over in time")

    # -- members

    def members(self) -> tuple[Member, ...]:
        return self._members.list()

    async def add_member(self, node_id: str, addr: str, incarnation: int) -> None:
        await self._members.add(node_id, addr, incarnation)

    async def remove_member(self, node_id: str) -> None:
        if node_id == self.own.node_id:
            self._view.check_leader()
            self._members.check_removable(node_id)
            await self.transfer_leadership()
            raise NotLeader(self.leadership.leader_addr)
        await self._members.remove(node_id)

    # -- outputs of the Raft thread

    def _send(self, receiver: str, message: Message) -> None:
        if codec.is_reply(message):
            self._servicer.reply(receiver, message)
        else:
            self._links.send(receiver, message)

    def _take(self, output: ev.Output) -> None:
        try:
            self._handle(output)
        except Exception as error:
            log.exception("this manager cannot apply a committed entry")
            self._fail(error)

    def _handle(self, output: ev.Output) -> None:
        match output:
            case ev.Written():
                self._proposals.written(output)
            case ev.Refused():
                self._proposals.refused(output)
            case ev.Committed():
                self._proposals.committed(output)
                if isinstance(output.body, Change):
                    self._members_committed()
            case ev.AppliedTo():
                self._applier.index = output.index
                self._proposals.applied_to(output.index)
                self._announce()
            case ev.Restored():
                self._mailbox.hold()
                self._spawn(self._restore(output.snapshot))
            case ev.Freeze():
                self._snapshots.freeze(output)
            case ev.SendSnapshot():
                self._snapshots.send(output)
            case ev.Status():
                self._changed_status(output)
            case ev.Configured():
                self._view.configuration = output.configuration
                self._links.follow(output.configuration)
                self._announce()
            case ev.CaughtUp():
                self._members.caught_up(output.node_id)
            case ev.Confirmed():
                self._proposals.confirmed(output.ticket)

    async def _restore(self, snapshot: Snapshot) -> None:
        """Install a snapshot. Later outputs of the Raft thread wait until this is done."""
        try:
            install = await asyncio.to_thread(self._applier.thaw, snapshot)
            install()
        except Exception as error:
            log.exception("this manager cannot use a snapshot")
            self._fail(error)
            return
        self._proposals.restored(snapshot.index)
        self._members_committed()
        self._mailbox.release()

    def _changed_status(self, status: ev.Status) -> None:
        self._view.status = status
        lost = not status.is_leader and self._view.count_reachable() < self.configuration.quorum()
        if lost or self._view.lacks_quorum():
            self._proposals.quorum_lost()
        self._announce()

    def _members_committed(self) -> None:
        self._view.committed = self._applier.configuration
        self._servicer.refuse_removed()
        self._announce()

    def _announce(self) -> None:
        status, before = self._view.status, self.leadership
        leader = self.configuration.peers.get(status.leader)
        ready = status.is_leader and self._applier.index >= status.ready_at and self._view.failure is None
        now = Leadership(status.term, status.leader, "" if leader is None else leader.addr, ready)
        self._view.leadership = now
        self._view.notify()
        if now == before:
            return
        if now.is_leader and not before.is_leader:
            self._members.record_addresses()
        for watcher in tuple(self._watchers):
            watcher(now)

    def _loop_blocked(self) -> None:
        """Hand over the leadership, because a blocked event loop serves no requests. Runs in the Raft thread."""
        log.warning("the event loop of this manager is blocked; if it leads, it hands over the leadership")
        self._algorithm.post(ev.TransferLeadership())

    # -- called by the transport

    @property
    def configuration(self) -> Configuration:
        return self._view.configuration

    @property
    def removed_members(self) -> frozenset[int]:
        return self._view.committed.removed

    def check_running(self) -> None:
        self._view.check_running()

    async def received(self, sender: str, message: Message, size: int) -> None:
        self._received += size
        self._algorithm.post(ev.Received(sender, message, size))
        if isinstance(message, Append):
            self._replace_earlier_version(sender, message)
        # While the disk is slow, slow down the sender instead of filling the memory.
        while self._received - self._algorithm.taken > _MAX_BACKLOG and self._view.failure is None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    def _replace_earlier_version(self, leader_id: str, append: Append) -> None:
        """If the leader has an earlier version, start an election as if it had handed over (see raft.formats)."""
        is_up_to_date = self._applier.index >= append.commit_index
        now = asyncio.get_running_loop().time()
        if is_up_to_date and self.has_quorum and self.formats.should_replace(leader_id, now):
            log.info("the leader has an earlier version; starting an election", leader=leader_id)
            self._algorithm.post(ev.Received(leader_id, TimeoutNow(append.term), 0))

    async def locate(self, addrs: Collection[str]) -> Sequence[str]:
        """Connect to members that have moved to one of `addrs`. Return the addresses at which members answer."""
        return await self._members.locate(addrs)

    def reaches(self, node_id: str) -> bool:
        return self._links.reachable(node_id)

    def seen_at(self, sender: str, addr: str) -> None:
        """Connect to the member `sender` at `addr`. If this succeeds, the leader writes the address to the log."""
        self._links.seen_at(sender, addr)

    async def install(self, sender: str, parts: AsyncIterator[pb.RaftSnapshotPart]) -> pb.RaftSnapshotInstalled:
        return await self._snapshots.receive(sender, parts)

    def _moved(self) -> None:
        self._members.record_addresses()

    def _refused(self, member_id: str, error: PyswarmError) -> None:
        self.on_refusal(member_id, error)

    def _was_removed(self) -> None:
        if not self.removed.is_set():
            log.warning("this node was removed from the managers")
            self.removed.set()

    # -- failures and background tasks

    def _fail(self, error: Exception) -> None:
        reason = error if isinstance(error, PyswarmError) else Internal(f"the log failed: {error!r}")
        log.error("this manager stops", reason=reason.message)
        self._algorithm.quit = True
        self._mailbox.close()
        self._view.status = ev.Status(self._view.status.term, "", False, 0)
        self._end(reason)
        self._servicer.close()
        self._spawn(self._links.close())

    def _end(self, reason: PyswarmError) -> None:
        if self._view.failure is None:
            self._view.failure = reason
            self._ended.set_result(None if isinstance(reason, ShuttingDown) else reason)
        self._proposals.end(reason)
        self._announce()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, PyswarmError):
            log.info("cannot update the list of managers", reason=error.message)
        elif isinstance(error, Exception):
            self._fail(error)
