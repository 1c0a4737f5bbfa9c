"""Corrects the messages of the Raft library pysyncobj.

docs/internals/raft.md describes the defects S1-S11 and L1-L6. The rules come from Ongaro's thesis: PreVote (9.6),
CheckQuorum (6.2), ReadIndex (6.4) and leases (6.4.1).
"""

from collections import Counter
from dataclasses import replace

from raft.guard.actions import Action, Adopt, Campaign, Deliver, Read, Readable, Reply, Stop
from raft.guard.view import View
from raft.messages import (
    Append,
    AppendReply,
    Heartbeat,
    Install,
    Message,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    StaleTerm,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)

_LONG_AGO = -(1 << 62)
_DRIFT = 10
"""Clocks differ in speed. So a leader ends its lease one tenth earlier than its followers do."""


class Guard:
    """Decides which messages pysyncobj receives, and when this member may vote or lead.

    `lease` and `timeout` are durations that begin at each message of a leader. A follower grants no vote before the end
    of `lease`, and no pre-vote before the end of `timeout`. If the stream to the leader is closed, the follower grants
    pre-votes after the end of `lease`. All times are ns of this member's clock.
    """

    def __init__(self, own_id: str, view: View, lease: int, timeout: int, now: int) -> None:
        self._own_id = own_id
        self._view = view
        self._lease = lease
        self.timeout = timeout
        # This member may have extended a leader's lease shortly before it restarted, so it must not vote yet.
        self._leader_seen_at = now if len(view.voters) > 1 else _LONG_AGO
        self._resumed_at = _LONG_AGO
        self._searching = False
        self._answered: dict[str, int] = {}
        self._matched: dict[str, int] = {}
        self._resent_at: dict[str, int] = {}
        self._votes: set[tuple[int, str]] = set()
        self._round = 0
        self._grants: set[str] | None = None
        self._transfer_term = 0
        self._handed_over_term = 0
        self._ack_limit: int | None = None
        self._ack_sent = 0
        self.fired: Counter[str] = Counter()
        """How often each rule has changed or dropped a message."""

    # -- sending

    def send(self, receiver: str, message: Message, now: int) -> Message:
        match message:
            case Append() | Heartbeat():
                return replace(message, sent=now)
            case AppendReply():
                # pysyncobj answers each Append at once, so this reply belongs to the latest Append.
                limited = message.success and self._ack_limit is not None and self._ack_limit < message.next_index
                next_index = self._ack_limit if limited and self._ack_limit else message.next_index
                return replace(message, next_index=next_index, sent=self._ack_sent)
            case ReadReply():
                return ReadReply(message.term, message.round, message.index, self._view.committed)
            case VoteRequest():
                return replace(message, transfer=message.term == self._transfer_term)
            case TimeoutNow():
                self._handed_over_term = message.term  # L1: the lease ends, because the receiver may lead at once
            case VoteReply():
                self._leader_seen_at = now  # L1: this vote may make the candidate leader, so its lease begins now
        return message

    def pre_vote(self) -> PreVoteRequest | None:
        """Start a pre-vote and return its request. Return None if this member is the only voter."""
        if self._view.voters == {self._own_id}:
            return None
        self._searching = True
        self._round += 1
        self._grants = set()
        return PreVoteRequest(self._view.term, self._view.last_index, self._last_term(), self._round)

    # -- receiving

    def receive(self, sender: str, message: Message, now: int) -> list[Action]:
        """`sender` must be an authenticated manager that was never removed."""
        match message:
            case Append() | Heartbeat() | Install():
                return self._from_leader(message, now)
            case AppendReply():
                return self._append_reply(sender, message, now)
            case PreVoteRequest():
                return [self._pre_vote_request(message, now)]
            case PreVoteReply():
                return self._pre_vote_reply(sender, message)
            case VoteRequest():
                return self._vote_request(message, now)
            case VoteReply():
                return self._vote_reply(sender, message)
            case TimeoutNow():
                return self._timeout_now(sender, message)
            case StaleTerm():
                return self._adopt_if_higher(message.term)
            case ReadRequest():
                return self._read_request(sender, message)
            case ReadReply():
                return self._read_reply(sender, message)
        return self._drop("unknown")

    def _from_leader(self, message: Append | Heartbeat | Install, now: int) -> list[Action]:
        if message.term < self._view.term:
            return [*self._drop("L2"), Reply(StaleTerm(self._view.term))]  # L2: makes the old leader step down
        if self._view.is_leader and message.term == self._view.term:
            return self._drop("S11")  # S11: this member is the only leader of the term
        self._leader_seen_at = now
        self._searching = False
        self._grants = None  # L1: there is a leader, so the pre-votes are void
        if isinstance(message, Install):
            return self._install(message)
        self._ack_sent = message.sent
        if isinstance(message, Heartbeat):
            # S3: a heartbeat does not show whether both logs match. So the heartbeat must not commit entries, and the
            # reply must not acknowledge entries.
            self.fired["S3"] += message.commit_index > self._view.committed
            heartbeat = replace(message, commit_index=min(message.commit_index, self._view.committed))
            return [Deliver(heartbeat), Reply(AppendReply(message.term, 0, False, False, message.sent))]
        return self._append(message)

    def _append(self, message: Append) -> list[Action]:
        """Truncate only on a conflict (S2), and commit only verified entries (S3)."""
        view, prev, entries = self._view, message.prev_index, message.entries
        self._ack_limit = None
        if any(entry.idx != prev + 1 + offset for offset, entry in enumerate(entries)):
            return self._drop("malformed")
        first = view.first_index
        if prev < first:  # entries up to `first` are committed, so the leader has the same entries
            entries, prev = entries[first - prev :], first
        elif view.term_at(prev) != message.prev_term:
            if prev <= view.committed:
                return [Stop(f"the leader's log differs at the committed entry {prev}")]
            return [Deliver(message)]  # a gap or a conflict: pysyncobj requests earlier entries
        held = next((i for i, entry in enumerate(entries) if view.term_at(entry.idx) != entry.term), len(entries))
        verified = prev + len(entries)
        if held == len(entries) and verified < view.last_index:
            # This leader has not verified the later entries in this member's log, so they must not be acknowledged.
            self.fired["S2"] += 1
            self._ack_limit = verified + 1
            prev, fresh = view.last_index, entries[:0]
        else:
            self.fired["S2"] += held > 0
            prev, fresh = prev + held, entries[held:]
            if fresh and prev < view.committed:
                return [Stop(f"the leader's log differs at the committed entry {prev + 1}")]
        self.fired["S3"] += message.commit_index > verified
        commit = min(message.commit_index, verified)
        term = view.term_at(prev)
        assert term is not None
        return [Deliver(Append(message.term, prev, term, commit, fresh, message.sent))]

    def _install(self, message: Install) -> list[Action]:
        """S4: do not install a snapshot whose last entry the log already has. The snapshot would undo later entries."""
        view = self._view
        self._ack_limit, self._ack_sent = None, 0
        if message.index > view.committed and view.term_at(message.index) != message.last_term:
            return [Deliver(message)]
        self.fired["S4"] += 1
        held = max(message.index, view.committed)
        return [
            Deliver(Heartbeat(message.term, view.committed)),
            Reply(AppendReply(message.term, held + 1, True, True)),
        ]

    def _append_reply(self, sender: str, message: AppendReply, now: int) -> list[Action]:
        view = self._view
        if message.term != view.term or not view.is_leader:
            return self._drop("S1")  # S1: a response from an earlier term
        if sender not in view.voters and sender not in view.learners:
            return self._drop("S11")
        beyond = message.next_index > view.last_index + 1
        if message.success and beyond:
            return self._drop("malformed")
        self._answered[sender] = max(self._answered.get(sender, _LONG_AGO), message.sent)
        if message.success:
            self._matched[sender] = max(self._matched.get(sender, 0), message.next_index - 1)
        elif message.reset:
            if message.sent < self._resent_at.get(sender, _LONG_AGO):
                # L5: the follower refused a message from before the last resend. Resending after each such refusal
                # would multiply the traffic.
                return [*self._drop("L5"), Deliver(replace(message, next_index=0, reset=False))]
            self._resent_at[sender] = now
            message = replace(message, next_index=max(2, min(message.next_index, view.last_index + 1)))
        return [Deliver(message)]

    def _pre_vote_request(self, message: PreVoteRequest, now: int) -> Action:
        granted = (
            message.term >= self._view.term
            and self._is_up_to_date(message.last_index, message.last_term)
            and not self._refuses_pre_votes(now)
        )
        return Reply(PreVoteReply(self._view.term, message.round, granted))

    def _pre_vote_reply(self, sender: str, message: PreVoteReply) -> list[Action]:
        if not message.granted:
            return self._adopt_if_higher(message.term)
        if self._grants is None or message.round != self._round or sender not in self._view.voters:
            return self._drop("S11")
        self._grants.add(sender)
        if not self._is_quorum(self._grants):
            return []
        self._grants = None
        return [Campaign()]

    def _vote_request(self, message: VoteRequest, now: int) -> list[Action]:
        if not message.transfer and self.leader_alive(now):
            return self._drop("L1")  # L1: a member that cannot reach the leader must not replace the leader
        return [Deliver(message)]

    def _vote_reply(self, sender: str, message: VoteReply) -> list[Action]:
        vote = (message.term, sender)
        if message.term != self._view.term or vote in self._votes or sender not in self._view.voters:
            return self._drop("S11")  # S11: each voter's vote counts once
        self._votes = {held for held in self._votes if held[0] == message.term} | {vote}
        return [Deliver(message)]

    def _timeout_now(self, sender: str, message: TimeoutNow) -> list[Action]:
        if message.term != self._view.term or sender != self._view.leader or self._own_id not in self._view.voters:
            return self._drop("S1")
        self._transfer_term = message.term + 1
        return [Deliver(message), Campaign()]

    def _read_request(self, sender: str, message: ReadRequest) -> list[Action]:
        view = self._view
        if message.term < view.term:
            return [*self._drop("L2"), Reply(StaleTerm(view.term))]
        if message.term != view.term or not view.is_leader:
            return self._drop("S1")
        if sender not in view.voters and sender not in view.learners:
            return self._drop("S11")
        return [Read(message.round, self.matched(sender) >= view.committed)]

    def _read_reply(self, sender: str, message: ReadReply) -> list[Action]:
        if message.term != self._view.term or sender != self._view.leader:
            return self._drop("S1")
        readable, commit = Readable(message.round, message.index), message.commit_index
        # S3: only this leader writes entries of its term. So both logs match up to such an entry.
        if commit > self._view.committed and self._view.term_at(commit) == message.term:
            return [Deliver(Heartbeat(message.term, commit)), readable]
        return [readable]

    # -- leases and elections

    def leader_alive(self, now: int) -> bool:
        if self._view.is_leader:
            return now < self.lease_until()
        return now - self._leader_seen_at < self._lease

    def may_campaign(self, now: int) -> bool:
        """An election may start after the leader's lease, or if the leader hands over (L1)."""
        allowed = self._transfer_term == self._view.term + 1 or not self.leader_alive(now)
        self.fired["L1"] += not allowed
        return allowed

    def _refuses_pre_votes(self, now: int) -> bool:
        if self._view.is_leader:
            return not self.handing_over and now - self.confirmed() < self.timeout
        return now - self._leader_seen_at < (self._lease if self._leader_lost() else self.timeout)

    def _leader_lost(self) -> bool:
        """Return whether the leader is unknown or disconnected. Usually, its process has then ended."""
        return not self._view.leader or not self._view.linked(self._view.leader)

    def early_election_at(self, now: int) -> int | None:
        """Return the time from which a lost leader may be replaced, even before the election timeout.

        Return None if the leader is not lost, or if this time was at least `timeout` ago.
        """
        since = self._leader_seen_at + self._lease
        return since if self._leader_lost() and now < since + self.timeout else None

    def resume(self, now: int) -> bool:
        """Return whether to restart this member's timeouts after its process was suspended.

        A suspended process receives no messages, so the other members may still be alive. But repeated suspensions must
        not delay an election forever. So after a restart of the timeouts, return False until this member has received
        a message from a leader or, as leader, the responses of a quorum.

        On a follower, this method also restarts the leader's lease.
        """
        leads = self._view.is_leader
        if (self.confirmed() if leads else self._leader_seen_at) <= self._resumed_at:
            return False
        self._resumed_at = now
        if not leads:
            self._leader_seen_at = now
        return True

    @property
    def searching(self) -> bool:
        """Whether a pre-vote has started and no leader has sent a message since."""
        return self._searching

    def lease_until(self) -> int:
        """Return the time until which no other member can lead; on a follower, a time in the past."""
        if not self._view.is_leader or self.handing_over:
            return _LONG_AGO
        return self.confirmed() + self._lease - self._lease // _DRIFT

    def led_at(self, now: int) -> int:
        """Return the latest time at which this member was certainly the leader."""
        return now if now < self.lease_until() else self.confirmed()

    def confirmed(self) -> int:
        """Return the send time of the latest message that a quorum has answered."""
        voters = self._view.voters
        others = sorted(
            (self._answered.get(voter, _LONG_AGO) for voter in voters if voter != self._own_id), reverse=True
        )
        needed = len(voters) // 2 + 1 - (self._own_id in voters)
        return others[needed - 1] if needed else 1 << 62

    @property
    def handing_over(self) -> bool:
        return self._handed_over_term == self._view.term

    def answered(self, node_id: str) -> int:
        """Return the send time of the latest message that the node has answered."""
        return self._answered.get(node_id, _LONG_AGO)

    def matched(self, node_id: str) -> int:
        """Return the index up to which the node's log matches this leader's log."""
        return self._matched.get(node_id, 0)

    def forget(self, node_id: str) -> None:
        self._answered.pop(node_id, None)
        self._matched.pop(node_id, None)
        self._resent_at.pop(node_id, None)

    def leading(self) -> None:
        """Call this when this member becomes leader."""
        self._answered.clear()
        self._matched.clear()
        self._resent_at.clear()

    def _last_term(self) -> int:
        term = self._view.term_at(self._view.last_index)
        assert term is not None
        return term

    def _is_up_to_date(self, last_index: int, last_term: int) -> bool:
        return (last_term, last_index) >= (self._last_term(), self._view.last_index)

    def _is_quorum(self, others: set[str]) -> bool:
        voters = self._view.voters
        return len((others | {self._own_id}) & voters) > len(voters) // 2

    def _adopt_if_higher(self, term: int) -> list[Action]:
        return [Adopt(term)] if term > self._view.term else []

    def _drop(self, rule: str) -> list[Action]:
        self.fired[rule] += 1
        return []
