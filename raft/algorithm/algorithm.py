"""The Raft algorithm of one member: the library pysyncobj, and raft.guard, which corrects pysyncobj's defects.

Other threads may use only `post`, `taken`, `latest`, `lease_until` and `quit` of `Algorithm`.
"""

from math import inf
from pathlib import Path
from random import Random
from typing import Any

from core.clock import SECOND
from core.errors import Internal
from raft import codec
from raft.algorithm import events as ev
from raft.algorithm import translate
from raft.algorithm.core import Clock, Core, Log, clock
from raft.algorithm.elections import Elections
from raft.algorithm.failure_detector import FollowerFailureDetector, VoterFailureDetector
from raft.algorithm.leadership_transfer import LeadershipTransfer
from raft.algorithm.peers import Peers
from raft.algorithm.proposing import Proposing
from raft.algorithm.queues import Inbox, Outgoing
from raft.algorithm.reads import Reads
from raft.algorithm.rotation import Rotation
from raft.algorithm.snapshots import Snapshots
from raft.api import Timing
from raft.guard import Adopt, Campaign, Deliver, Guard, Read, Readable, Reply, Stop
from raft.membership import Change
from raft.messages import REGULAR, Append, AppendReply, Entry, Heartbeat, Install, Message, PreVoteReply
from raft.storage.state import State

_TRANSFER_POLL = 0.01
_LATE = 0.05
"""If a turn begins this many seconds too late, this process was suspended or got no CPU time."""
_TICK_SLACK = 0.0005
"""Extra seconds of a wait, so that the deadline has passed when pysyncobj checks it."""


class Algorithm:
    def __init__(self, state: State, timing: Timing, outbox: ev.Outbox, rng: Random, now: Clock = clock) -> None:
        self.quit = False
        self.taken = 0
        """The total size of the processed messages in bytes."""
        self.latest = 0
        """The index of the latest committed command. Reads wait until it is applied: clients may know its result."""
        self.lease_until = 0
        """The end of this leader's lease, in ns of pysyncobj's clock. Until then, no other member can lead."""
        self._state = state
        self._timing = timing
        self._clock = now
        self._own_id = state.owner.node_id
        self._blocking = False
        self._caught_up: set[str] = set()
        self._append_due = False
        """Whether to send entries or a commit index before the next heartbeat."""
        self._sent_commits: dict[str, int] = {}
        self._install_reply: AppendReply | None = None
        self._inbox = Inbox()
        self._out = Outgoing(outbox, state.journal)
        self._snapshots = Snapshots(state, timing.snapshot_bytes, timing.keep_entries, self._out)
        entries = Log(state.journal, state.membership, 0 if state.snapshot is None else state.snapshot.index)
        self._core = Core(self._own_id, entries, timing, self, self._snapshots)
        self._peers = Peers(self._core, state, self._own_id)
        self._guard = Guard(self._own_id, self._peers, timing.lease, timing.election_min, self._now())
        self._elections = Elections(self._core, self._guard, self._peers, self._own_id, timing, rng)
        self._transfer = LeadershipTransfer(self._core, timing.hand_over)
        self._proposing = Proposing(entries, self._peers, self._own_id, self._out)
        self._follower_detector = FollowerFailureDetector(timing.silence, timing.heartbeat)
        self._voter_detector = VoterFailureDetector(timing.response)
        self._reads = Reads(retry=2 * timing.heartbeat, forget=timing.check_quorum)
        self._rotation = Rotation(self._core, state)
        if self._peers.voters == {self._own_id}:
            self._core.election_deadline = 0
        self._out.add(ev.Configured(state.membership.current))
        self._status = ev.Status(-1, "", False, 0)
        self._due = inf
        """The time by which the next turn must begin, in seconds of pysyncobj's clock."""
        self._applied = 0
        self._had_events = True
        """Whether the last turn had events. The next one continues their work."""

    @property
    def guard(self) -> Guard:
        return self._guard

    def post(self, event: ev.Event) -> None:
        self._inbox.put(event)

    def step(self, block: bool) -> float:
        """Run one turn. If `block` is true, wait for an event or deadline. Return how long the next turn may wait, in
        seconds. After an error, the member must stop.
        """
        self._blocking = block
        if not self._core.is_leader():
            self._before_election()
        if self._snapshots.becomes_due():
            self._core.forceLogCompaction()
        self._core.tick()
        self._rotation.turn(self._clock())
        self._report()
        wait = self.idle_for()
        self._due = self._clock() + wait
        return wait

    def close(self) -> None:
        self._core.destroy()

    # -- elections

    def _before_election(self) -> None:
        request = self._elections.turn(self._clock(), self._own_id in self._peers.voters)
        if request is not None:
            self._voter_detector.asked(self._now())
            for voter in self._peers.other_voters():
                self._out.add_message(voter, request)
            self._out.send_messages()

    def leading(self) -> None:
        self._guard.leading()
        self._reads.deposed()
        self._follower_detector.restart()
        self._sent_commits.clear()
        self._peers.installing.clear()
        self._caught_up.clear()
        self._proposing.leading()
        self._transfer.end()

    # -- proposals

    def write_proposals(self) -> None:
        leader = self._core.is_leader()
        if not leader:
            self._proposing.refuse()
        elif self._transfer.turn(self._now()):
            self.lease_until = 0  # the member that takes over may become leader before the lease ends
            self._out.send_messages()
        if self._may_write():
            self._proposing.write()
            self._follow_members()
            self._append_due = True
        if self._append_due and leader:
            self._core.send_appends()
            self._out.send_messages(synced=False)  # the followers write the entries while the local disk syncs
        self._append_due = False
        self._report_applied()
        self._confirm_reads()
        self._out.give_outputs()  # committed entries are on disk already, so the outputs need not wait for the sync
        self._state.journal.sync()

    def _may_write(self) -> bool:
        return self._proposing.may_write and not self._transfer.under_way

    def _follow_members(self) -> None:
        for gone in self._peers.follow():
            self._guard.forget(gone)
            self._caught_up.discard(gone)

    def apply(self, command: bytes) -> None:
        index = self._core.raftLastApplied + 1
        request_id, body = codec.decode_command(REGULAR + command)
        assert body is not None
        self._append_due |= isinstance(body, Change)
        self._out.add(ev.Committed(index, request_id, body))
        self.latest = index

    # -- snapshots

    def freeze(self, last: Entry, prev_term: int) -> None:
        self._report_applied()
        self._out.add(ev.Freeze(last, prev_term, self._state.membership.at(last.idx)))
        self._out.give_outputs()

    def _snapshot_arrived(self, event: ev.SnapshotArrived) -> None:
        # The file's data key may have been deleted during the transfer. Then the leader must send the snapshot again.
        if not self._state.can_open(event.path):
            event.path.unlink()
            event.done(self._peers.term, 0)
            return
        arrived = self._state.open_snapshot(event.path)
        self._install_reply = None
        self._receive(event.sender, Install(event.term, arrived.index, arrived.term), event.path)
        event.path.unlink(missing_ok=True)
        self._state.journal.sync()
        reply = self._install_reply
        event.done(self._peers.term, 0 if reply is None else reply.next_index)

    def _snapshot_sent(self, event: ev.SnapshotSent) -> None:
        self._peers.installing.discard(event.node_id)
        if event.next_index:
            sent = self._guard.answered(event.node_id)
            self._receive(event.node_id, AppendReply(event.term, event.next_index, True, True, sent))

    # -- messages

    def sent(self, receiver: str, message: dict[str, Any]) -> bool:
        out = translate.from_pysyncobj(message, self._peers.term)
        if out is None:
            return False
        if translate.wants_snapshot(message) and receiver not in self._peers.installing:
            self._peers.installing.add(receiver)
            self._out.add(ev.SendSnapshot(receiver, self._peers.term))
        if isinstance(out, Append) and receiver in self._peers.installing:
            out = Heartbeat(out.term, out.commit_index)
        if isinstance(out, Append):
            self._sent_commits[receiver] = out.commit_index
            for part in translate.parts(out):
                self._queue(receiver, part)
        else:
            self._queue(receiver, out)
        return True

    def _queue(self, receiver: str, message: Message) -> None:
        message = self._guard.send(receiver, message, self._now())
        if isinstance(message, AppendReply):
            self._install_reply = message
        self._out.add_message(receiver, message)

    def poll(self) -> None:
        self._out.send_messages()
        wait = 0.0
        if self._blocking:
            wait = self.idle_for()
            self._due = self._clock() + wait
        events = self._inbox.take(wait)
        self._had_events = bool(events)
        if self._clock() - self._due > _LATE:
            self._resume()
        for event in events:
            self._handle(event)
        self._turn_reads()
        self._out.send_messages()
        self.lease_until = self._guard.lease_until()
        if self._core.is_leader():
            self._note_caught_up()

    def _resume(self) -> None:
        """Restart the timeouts for the other members after this process was suspended.

        The suspension may be the only reason why the other members' messages are late.
        """
        if not self._guard.resume(self._now()):
            return
        if self._core.is_leader():
            self._core.restart_quorum_check()
        else:
            self._elections.restart(self._clock())

    def _note_caught_up(self) -> None:
        """Report each learner that has all committed entries.

        The event loop ignores a report if, in the last `Status`, this member does not lead yet or the learner is
        silent. So check the last `Status` first.
        """
        if not self._status.is_leader or self._applied < self._status.ready_at:
            return
        self._caught_up -= self._status.unresponsive
        for learner in sorted(self._peers.learners - self._caught_up - self._status.unresponsive):
            if self._guard.matched(learner) >= self._peers.committed:
                self._caught_up.add(learner)
                self._out.add(ev.CaughtUp(learner))

    # -- reads

    def _turn_reads(self) -> None:
        if self._reads.are_done:
            return
        now, term, leader = self._now(), self._peers.term, self._peers.leader
        request = self._reads.request(term, leader, now)
        if self._peers.is_leader:
            if request is not None:
                self._asked_to_read(self._own_id, request.round, informed=True)
            proven = self._reads.proven(term, self._guard.led_at(now)) if self._reads.are_asked else []
            for member, reply in proven:
                if member == self._own_id:
                    self._reads.answered(reply.round, reply.index)
                else:
                    self._queue(member, reply)
        else:
            self._reads.deposed()
            if request is not None:
                self._queue(leader, request)
        self._confirm_reads()

    def _asked_to_read(self, member: str, round_: int, informed: bool) -> None:
        """Record a request for a read index. `informed` is true if the member needs no Append for the commit index."""
        now, committed = self._now(), self._peers.committed
        # The commit index may be too low until this leader's first entry is committed. `ready_at` is the entry's index.
        self._reads.asked(member, round_, max(committed, self._proposing.ready_at), now)
        informed = informed or self._sent_commits.get(member, 0) >= committed
        if not informed or self._guard.led_at(now) < now:
            self._append_due = True

    def _confirm_reads(self) -> None:
        self._out.add(*map(ev.Confirmed, self._reads.ready(self._core.raftLastApplied)))

    def idle_for(self) -> float:
        """Return how long this member may wait for events, in seconds. The result can be infinite."""
        now = self._clock()
        if self._core.is_leader():
            alone = not self._peers.other_voters()
            if self._transfer.under_way:
                return _TRANSFER_POLL
            if self._may_write() or (alone and self._proposing.in_flight):
                return 0.0
            if self._may_rest():
                return inf
            return max(0.0, self._core.heartbeat_due() - now) + _TICK_SLACK
        if self._elections.campaign:
            return 0.0
        due = min(self._core.election_deadline, self._voter_detector.due() / SECOND)
        return max(0.0, due - now) + _TICK_SLACK

    def _may_rest(self) -> bool:
        """Return whether this leader has nobody to send heartbeats to, and no work that a later turn must finish.

        A turn waits for events before it rotates keys and reports its status. A rotation also retries after a time.
        """
        if self._had_events or self._peers.others() or self._state.keys.rotating:
            return False
        is_reported = self._status.is_leader and not self._status.unresponsive
        return is_reported and self._applied == self._peers.last_index and self._reads.are_done

    def _handle(self, event: ev.Event) -> None:
        match event:
            case ev.Received():
                self.taken += event.size
                self._receive(event.sender, event.message)
            case ev.Propose() | ev.ProposeChange():
                self._proposing.put(event)
            case ev.Connected():
                self._peers.connect(event.node_id)
                self._append_due = True
            case ev.Disconnected():
                self._peers.disconnect(event.node_id)
                self._caught_up.discard(event.node_id)
            case ev.Confirm():
                self._reads.want(event.ticket, self._now())
            case ev.TransferLeadership() if self._core.is_leader() and self._peers.other_voters():
                self._transfer.begin(self._now())
            case ev.SnapshotReady():
                self._snapshots.ready(event)
            case ev.SnapshotArrived():
                self._snapshot_arrived(event)
            case ev.SnapshotSent():
                self._snapshot_sent(event)
            case ev.RotateKey():
                self._rotation.begin(event.unlock_key, event.done)
            case ev.NewTiming():
                self._elections.set_timing(event.timing)
                self._follower_detector.limit = event.timing.silence
                self._reads.forget = event.timing.check_quorum
            case ev.SnapshotSettings():
                self._core.snapshot_every(event.entries)
                self._snapshots.keep_older(event.older)
            case ev.Quit():
                self.quit = True

    def _receive(self, sender: str, message: Message, path: Path | None = None) -> None:
        self._voter_detector.received(sender)
        for action in self._guard.receive(sender, message, self._now()):
            match action:
                case Deliver(delivered):
                    if isinstance(delivered, Install) and path is not None:
                        self._snapshots.install(path)
                    self._core.deliver(sender, translate.to_pysyncobj(delivered))
                    self._append_due |= isinstance(delivered, AppendReply) and delivered.reset
                    self._follow_members()
                case Reply(reply):
                    self._queue(sender, reply)
                    if isinstance(reply, PreVoteReply) and reply.granted:
                        self._elections.granted(self._clock())
                case Campaign():
                    self._elections.campaign = True
                case Read(round_, reply_commits):
                    self._asked_to_read(sender, round_, informed=reply_commits)
                case Readable(round_, index):
                    self._reads.answered(round_, index)
                case Adopt(term):
                    self._core.deliver(sender, translate.vote_request(term))
                case Stop(reason):
                    raise Internal(
                        f"to protect the cluster's data, this manager stops: {reason}. On another manager, run "
                        "`pyswarm node demote` and then `pyswarm node promote` for this node"
                    )

    # -- status

    def _report(self) -> None:
        self._report_applied()
        leader = self._core.is_leader()
        known = "" if self._guard.searching and not leader else self._core.leader_id
        ready_at = self._proposing.ready_at if leader else 0
        status = ev.Status(self._peers.term, known, leader, ready_at, self._unresponsive(leader))
        if status != self._status:
            self._status = status
            self._out.add(status)
        if self._peers.configuration_changed():
            self._out.add(ev.Configured(self._state.membership.current))
        self._out.give_outputs()

    def _unresponsive(self, leader: bool) -> frozenset[str]:
        """Return the members that do not answer this leader.

        While this member searches for a leader, return the members that have not answered its pre-vote. Return
        none if another member leads.
        """
        if self._guard.searching and not leader:
            return self._voter_detector.find(self._now(), self._peers.others())
        self._voter_detector.end()
        if not leader:
            return frozenset()
        return self._follower_detector.find(self._now(), self._peers.others(), self._guard.answered)

    def _report_applied(self) -> None:
        if self._core.raftLastApplied > self._applied:
            self._applied = self._core.raftLastApplied
            self._out.add(ev.AppliedTo(self._applied))

    def _now(self) -> int:
        return int(self._clock() * SECOND)
