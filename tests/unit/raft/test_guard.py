"""Tests the guard, which checks every Raft message before the library pysyncobj processes it.

S1-S11 and L1-L6 are defects of pysyncobj that docs/internals/raft.md lists.
"""

from dataclasses import dataclass, field

import pytest

from raft.guard import Action, Adopt, Campaign, Deliver, Guard, Read, Readable, Reply, Stop
from raft.messages import (
    NOOP,
    Append,
    AppendReply,
    Entry,
    Heartbeat,
    Install,
    PreVoteReply,
    PreVoteRequest,
    ReadReply,
    ReadRequest,
    StaleTerm,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)

LEASE = 400
LEADER_LEASE = LEASE * 9 // 10
TIMEOUT = 1000
OWN, A, B, STRANGER = "own", "a", "b", "stranger"


@dataclass
class FakeView:
    """A member whose log has entries with the given terms, from `first_index` on."""

    terms: list[int]
    term: int = 5
    is_leader: bool = False
    leader: str = A
    committed: int = 1
    first_index: int = 1
    voters: frozenset[str] = frozenset({OWN, A, B})
    learners: frozenset[str] = frozenset()
    links: frozenset[str] = frozenset({A, B})

    def linked(self, node_id: str) -> bool:
        return node_id in self.links

    @property
    def last_index(self) -> int:
        return self.first_index + len(self.terms) - 1

    def term_at(self, index: int) -> int | None:
        position = index - self.first_index
        return self.terms[position] if 0 <= position < len(self.terms) else None


@dataclass
class Bench:
    """A guard of the member `OWN` and the member's fake state."""

    view: FakeView
    guard: Guard = field(init=False)

    def __post_init__(self) -> None:
        self.guard = Guard(OWN, self.view, LEASE, TIMEOUT, now=0)

    def receive(self, sender: str, message: object, now: int = 10_000) -> list[Action]:
        return self.guard.receive(sender, message, now)  # type: ignore[arg-type]


def entries(first: int, *terms: int) -> tuple[Entry, ...]:
    return tuple(Entry(NOOP, first + offset, term) for offset, term in enumerate(terms))


def test_S1_answer_from_an_earlier_term_is_ignored() -> None:
    bench = Bench(FakeView([0, 1, 5], is_leader=True, leader=OWN))
    assert bench.receive(A, AppendReply(4, 4, True, False)) == []
    assert bench.guard.fired["S1"] == 1
    reply = AppendReply(5, 4, True, False)
    assert bench.receive(A, reply) == [Deliver(reply)]


def test_S1_only_the_current_leader_may_request_an_election() -> None:
    bench = Bench(FakeView([0, 1]))
    assert bench.receive(B, TimeoutNow(5)) == []
    assert bench.receive(A, TimeoutNow(4)) == []
    assert bench.receive(A, TimeoutNow(5)) == [Deliver(TimeoutNow(5)), Campaign()]


def test_S2_repeated_append_does_not_truncate_or_acknowledge_later_entries() -> None:
    bench = Bench(FakeView([0, 1, 1, 1, 1]))
    (action,) = bench.receive(A, Append(5, 1, 0, 9, entries(2, 1, 1), sent=77))
    assert action == Deliver(Append(5, 5, 1, 3, (), 77))
    response = bench.guard.send(A, AppendReply(5, 6, True, False), 10_001)
    assert response == AppendReply(5, 4, True, False, 77)


def test_S2_log_is_truncated_only_after_a_conflict() -> None:
    bench = Bench(FakeView([0, 1, 1, 2, 2]))
    (action,) = bench.receive(A, Append(5, 1, 0, 9, entries(2, 1, 1, 3)))
    assert action == Deliver(Append(5, 3, 1, 4, entries(4, 3)))


def test_S2_entries_covered_by_the_snapshot_count_as_existing() -> None:
    bench = Bench(FakeView([3, 3, 3], first_index=10, committed=11))
    (action,) = bench.receive(A, Append(5, 7, 2, 9, entries(8, 2, 3, 3, 3, 3, 5)))
    assert action == Deliver(Append(5, 12, 3, 9, entries(13, 5)))
    (action,) = bench.receive(A, Append(5, 5, 2, 6, entries(6, 2)))
    assert action == Deliver(Append(5, 12, 3, 6, ()))
    assert bench.guard.send(A, AppendReply(5, 13, True, False), 0) == AppendReply(5, 11, True, False)


def test_conflict_with_a_committed_entry_stops_the_member() -> None:
    bench = Bench(FakeView([0, 1, 1], committed=3))
    (action,) = bench.receive(A, Append(5, 1, 0, 1, entries(2, 2)))
    assert action == Stop("the leader's log differs at the committed entry 2")
    (action,) = bench.receive(A, Append(5, 2, 4, 1, ()))
    assert action == Stop("the leader's log differs at the committed entry 2")


def test_append_beyond_the_log_is_delivered_unchanged() -> None:
    bench = Bench(FakeView([0, 1]))
    message = Append(5, 7, 1, 9, entries(8, 1))
    assert bench.receive(A, message) == [Deliver(message)]


def test_append_with_a_gap_is_dropped() -> None:
    bench = Bench(FakeView([0, 1]))
    assert bench.receive(A, Append(5, 2, 1, 9, entries(4, 1))) == []


def test_S3_only_entries_verified_against_this_leader_are_committed() -> None:
    bench = Bench(FakeView([0, 1, 1, 1], committed=2))
    (heartbeat, reply) = bench.receive(A, Heartbeat(5, 9, sent=3))
    assert heartbeat == Deliver(Heartbeat(5, 2, 3))
    assert reply == Reply(AppendReply(5, 0, False, False, 3))
    (action,) = bench.receive(A, Append(5, 2, 1, 9, ()))
    assert action == Deliver(Append(5, 4, 1, 2, ()))


def test_S4_snapshot_within_the_log_is_not_installed() -> None:
    bench = Bench(FakeView([0, 1, 1, 1], committed=3))
    for old in (Install(5, 2, 1), Install(5, 3, 1), Install(5, 4, 1)):
        delivered, reply = bench.receive(A, old)
        assert delivered == Deliver(Heartbeat(5, 3))
        assert reply == Reply(AppendReply(5, max(3, old.index) + 1, True, True))
    assert bench.receive(A, Install(5, 4, 2)) == [Deliver(Install(5, 4, 2))]
    assert bench.receive(A, Install(5, 9, 2)) == [Deliver(Install(5, 9, 2))]


def test_S11_votes_count_once_and_only_from_members() -> None:
    bench = Bench(FakeView([0, 1]))
    assert bench.receive(STRANGER, VoteReply(5)) == []
    assert bench.receive(A, VoteReply(4)) == []
    assert bench.receive(A, VoteReply(5)) == [Deliver(VoteReply(5))]
    assert bench.receive(A, VoteReply(5)) == []
    assert bench.receive(B, VoteReply(5)) == [Deliver(VoteReply(5))]


def test_S11_acknowledgements_from_strangers_or_beyond_the_end_of_the_log_are_ignored() -> None:
    bench = Bench(FakeView([0, 1], is_leader=True, learners=frozenset({"learner"})))
    assert bench.receive(STRANGER, AppendReply(5, 3, True, False)) == []
    assert bench.receive(A, AppendReply(5, 4, True, False)) == []
    assert bench.receive("learner", AppendReply(5, 3, True, False)) == [Deliver(AppendReply(5, 3, True, False))]
    assert bench.receive(A, AppendReply(5, 99, False, True)) == [Deliver(AppendReply(5, 3, False, True))]


def test_S11_leader_ignores_other_leaders_of_its_term() -> None:
    bench = Bench(FakeView([0, 5], is_leader=True, leader=OWN))
    for message in (Append(5, 1, 0, 1, ()), Heartbeat(5, 1), Install(5, 9, 5)):
        assert bench.receive(STRANGER, message) == []
    assert bench.guard.fired["S11"] == 3
    assert bench.receive(A, Heartbeat(6, 1)) != []


def test_L1_member_votes_during_a_lease_only_in_a_handover() -> None:
    bench = Bench(FakeView([0, 1]))
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    request = VoteRequest(6, 9, 5)
    assert bench.receive(B, request, now=10_000 + LEASE - 1) == []
    assert bench.receive(B, VoteRequest(6, 9, 5, transfer=True), now=10_001) != []
    assert bench.receive(B, request, now=10_000 + LEASE) == [Deliver(request)]


def test_L1_restarted_member_waits_one_lease_before_it_votes() -> None:
    bench = Bench(FakeView([0, 1]))
    assert bench.receive(B, VoteRequest(6, 9, 5), now=LEASE - 1) == []
    assert bench.receive(B, VoteRequest(6, 9, 5), now=LEASE) != []


@pytest.mark.parametrize(
    ("last_index", "last_term", "term", "granted"),
    [(2, 1, 5, True), (9, 0, 5, False), (1, 1, 5, False), (1, 2, 5, True), (2, 1, 4, False)],
)
def test_L1_pre_vote_needs_a_complete_log(last_index: int, last_term: int, term: int, granted: bool) -> None:
    bench = Bench(FakeView([0, 1]))
    (action,) = bench.receive(B, PreVoteRequest(term, last_index, last_term, round=3))
    assert action == Reply(PreVoteReply(5, 3, granted))


def test_L1_quorum_of_pre_votes_in_one_round_starts_an_election() -> None:
    bench = Bench(FakeView([0, 1], voters=frozenset({OWN, A, B, "c", "d"})))
    assert bench.guard.pre_vote() == PreVoteRequest(5, 2, 1, 1)
    assert bench.receive(A, PreVoteReply(5, 1, True)) == []
    assert bench.receive(A, PreVoteReply(5, 1, True)) == []
    assert bench.receive(STRANGER, PreVoteReply(5, 1, True)) == []
    assert bench.receive(B, PreVoteReply(5, 0, True)) == []
    assert bench.receive(B, PreVoteReply(5, 1, True)) == [Campaign()]
    assert bench.receive("c", PreVoteReply(5, 1, True)) == []


def test_L1_message_from_the_leader_cancels_a_pre_vote() -> None:
    bench = Bench(FakeView([0, 1]))
    bench.guard.pre_vote()
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    assert bench.receive(B, PreVoteReply(5, 1, True), now=10_001) == []


def test_L1_only_a_handover_starts_an_election_during_a_lease() -> None:
    bench = Bench(FakeView([0, 1]))
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    assert not bench.guard.may_campaign(10_000 + LEASE - 1)
    assert bench.guard.may_campaign(10_000 + LEASE)
    bench.receive(A, TimeoutNow(5), now=10_001)
    assert bench.guard.may_campaign(10_002)


def test_lease_ends_earlier_on_the_leader_than_on_followers() -> None:
    bench = Bench(FakeView([0, 5], is_leader=True, leader=OWN))
    bench.receive(A, AppendReply(5, 3, True, False, sent=10_000), now=10_001)
    assert bench.guard.lease_until() == 10_000 + LEADER_LEASE < 10_000 + LEASE


def test_suspended_follower_restarts_the_lease_only_once_before_the_next_message_of_a_leader() -> None:
    bench = Bench(FakeView([0, 5]))
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    assert bench.guard.resume(20_000)
    assert bench.guard.leader_alive(20_000 + LEASE - 1)
    assert not bench.guard.resume(30_000)
    bench.receive(A, Heartbeat(5, 1), now=30_001)
    assert bench.guard.resume(40_000)


def test_suspended_leader_restarts_its_quorum_check_only_once_before_a_quorum_answers() -> None:
    bench = Bench(FakeView([0, 5], is_leader=True, leader=OWN))
    bench.receive(A, AppendReply(5, 3, True, False, sent=10_000), now=10_001)
    assert bench.guard.resume(20_000)
    assert not bench.guard.leader_alive(20_000)
    assert not bench.guard.resume(30_000)
    bench.receive(A, AppendReply(5, 3, True, False, sent=30_001), now=30_002)
    assert bench.guard.resume(40_000)


def pre_vote(bench: Bench, now: int) -> bool:
    (action,) = bench.receive(B, PreVoteRequest(5, 2, 1, round=1), now)
    assert isinstance(action, Reply)
    assert isinstance(action.message, PreVoteReply)
    return action.message.granted


def test_L1_silent_but_connected_leader_is_replaced_after_the_timeout() -> None:
    bench = Bench(FakeView([0, 1]))
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    assert bench.guard.early_election_at(10_000 + LEASE) is None
    assert not pre_vote(bench, 10_000 + TIMEOUT - 1)
    assert pre_vote(bench, 10_000 + TIMEOUT)


@pytest.mark.parametrize("view", [FakeView([0, 1], links=frozenset({B})), FakeView([0, 1], leader="")])
def test_L1_disconnected_leader_is_replaced_after_the_lease(view: FakeView) -> None:
    bench = Bench(view)
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    assert bench.guard.early_election_at(10_001) == 10_000 + LEASE
    assert not pre_vote(bench, 10_000 + LEASE - 1)
    assert pre_vote(bench, 10_000 + LEASE)
    assert bench.guard.early_election_at(10_000 + LEASE + TIMEOUT) is None


def test_L1_lease_of_a_disconnected_leader_prevents_votes() -> None:
    bench = Bench(FakeView([0, 1], links=frozenset({B})))
    bench.receive(A, Heartbeat(5, 1), now=10_000)
    assert bench.receive(B, VoteRequest(6, 9, 5), now=10_000 + LEASE - 1) == []
    assert bench.receive(B, VoteRequest(6, 9, 5), now=10_000 + LEASE) != []


def test_L1_leader_with_a_quorum_grants_no_pre_vote() -> None:
    bench = Bench(FakeView([0, 5], is_leader=True, leader=OWN))
    bench.receive(A, AppendReply(5, 3, True, False, sent=10_000), now=10_001)
    request = PreVoteRequest(5, 9, 5, round=1)
    assert bench.receive(B, request, 10_000 + TIMEOUT - 1) == [Reply(PreVoteReply(5, 1, False))]
    assert bench.receive(B, request, 10_000 + TIMEOUT) == [Reply(PreVoteReply(5, 1, True))]


def test_L1_vote_starts_a_lease_for_the_candidate() -> None:
    bench = Bench(FakeView([0, 1], leader=""))
    bench.guard.send(B, VoteReply(5), now=10_000)
    assert not pre_vote(bench, 10_000 + LEASE - 1)
    assert bench.guard.early_election_at(10_001) == 10_000 + LEASE
    assert pre_vote(bench, 10_000 + LEASE)


def test_message_of_the_current_term_ends_the_search_for_a_leader() -> None:
    bench = Bench(FakeView([0, 1]))
    assert not bench.guard.searching
    bench.guard.pre_vote()
    assert bench.guard.searching
    bench.receive(A, Heartbeat(4, 1))
    assert bench.guard.searching
    bench.receive(A, Heartbeat(5, 1))
    assert not bench.guard.searching


def test_leader_answers_read_requests_only_from_members() -> None:
    bench = Bench(FakeView([0, 5], is_leader=True, leader=OWN, learners=frozenset({"learner"})))
    assert bench.receive(A, ReadRequest(5, 7)) == [Read(7)]
    assert bench.receive("learner", ReadRequest(5, 8)) == [Read(8)]
    assert bench.receive(STRANGER, ReadRequest(5, 9)) == []
    assert bench.receive(A, ReadRequest(6, 9)) == []
    assert bench.receive(A, ReadRequest(4, 9)) == [Reply(StaleTerm(5))]
    bench.view.is_leader = False
    assert bench.receive(A, ReadRequest(5, 9)) == []


def test_read_index_is_accepted_only_from_the_current_leader() -> None:
    bench = Bench(FakeView([0, 1]))
    assert bench.receive(A, ReadReply(5, 7, 2)) == [Readable(7, 2)]
    assert bench.receive(A, ReadReply(4, 7, 2)) == []
    assert bench.receive(B, ReadReply(5, 7, 2)) == []


def test_read_reply_commits_only_up_to_an_entry_of_the_leader() -> None:
    bench = Bench(FakeView([0, 1, 4, 5]))
    assert bench.receive(A, ReadReply(5, 7, 4, commit_index=4)) == [Deliver(Heartbeat(5, 4)), Readable(7, 4)]
    for unverified in (3, 5):  # an entry of an earlier leader, and a missing entry
        assert bench.receive(A, ReadReply(5, 7, unverified, commit_index=unverified)) == [Readable(7, unverified)]
    assert bench.receive(B, ReadReply(5, 7, 4, commit_index=4)) == []


def test_read_reply_replaces_an_append_only_for_a_new_version_with_all_entries() -> None:
    bench = Bench(FakeView([0, 5, 5], is_leader=True, leader=OWN, committed=3))
    bench.receive(A, AppendReply(5, 4, True, False))
    bench.receive(B, AppendReply(5, 3, True, False))
    assert bench.receive(A, ReadRequest(5, 7)) == [Read(7, reply_commits=True)]
    assert bench.receive(B, ReadRequest(5, 7)) == [Read(7, reply_commits=False)]
    assert bench.guard.send(A, ReadReply(5, 7, 3), now=0) == ReadReply(5, 7, 3, commit_index=3)


def test_single_voter_needs_no_pre_vote() -> None:
    assert Bench(FakeView([0], voters=frozenset({OWN}))).guard.pre_vote() is None


def test_L2_leader_of_an_earlier_term_is_answered_and_steps_down() -> None:
    bench = Bench(FakeView([0, 1]))
    assert bench.receive(A, Append(4, 1, 0, 1, ())) == [Reply(StaleTerm(5))]
    assert bench.receive(A, StaleTerm(7)) == [Adopt(7)]
    assert bench.receive(A, StaleTerm(5)) == []
    assert bench.receive(A, PreVoteReply(7, 1, False)) == [Adopt(7)]


def test_L5_refusal_of_a_message_sent_before_the_resend_causes_no_second_resend() -> None:
    bench = Bench(FakeView([0, 1, 5], is_leader=True))
    assert bench.receive(A, AppendReply(5, 2, False, True, sent=100), now=200) == [
        Deliver(AppendReply(5, 2, False, True, 100))
    ]
    assert bench.receive(A, AppendReply(5, 2, False, True, sent=150), now=210) == [
        Deliver(AppendReply(5, 0, False, False, 150))
    ]
    assert bench.receive(A, AppendReply(5, 2, False, True, sent=205), now=220) == [
        Deliver(AppendReply(5, 2, False, True, 205))
    ]


def test_leaders_lease_begins_when_the_answered_messages_were_sent() -> None:
    view = FakeView([0, 1, 5], is_leader=True, voters=frozenset({OWN, A, B, "c", "d"}))
    bench = Bench(view)
    assert bench.guard.lease_until() < 0
    bench.receive(A, AppendReply(5, 4, True, False, sent=1000), now=1100)
    assert bench.guard.lease_until() < 0
    bench.receive(B, AppendReply(5, 4, True, False, sent=900), now=1100)
    assert bench.guard.lease_until() == 900 + LEADER_LEASE
    assert bench.guard.leader_alive(1259)
    assert not bench.guard.leader_alive(1260)
    assert (bench.guard.led_at(1259), bench.guard.led_at(1260)) == (1259, 900)
    view.is_leader = False
    assert bench.guard.lease_until() < 0


def test_handover_ends_the_lease() -> None:
    view = FakeView([0, 1, 5], is_leader=True)
    bench = Bench(view)
    bench.receive(A, AppendReply(5, 4, True, False, sent=1000), now=1100)
    assert bench.guard.lease_until() == 1000 + LEADER_LEASE
    bench.guard.send(A, TimeoutNow(5), 1100)
    assert bench.guard.lease_until() < 0


def test_vote_request_is_marked_as_a_transfer_only_in_a_handover() -> None:
    bench = Bench(FakeView([0, 1]))
    bench.receive(A, TimeoutNow(5))
    assert bench.guard.send(B, VoteRequest(6, 2, 1), 0) == VoteRequest(6, 2, 1, transfer=True)
    assert bench.guard.send(B, VoteRequest(7, 2, 1), 0) == VoteRequest(7, 2, 1, transfer=False)


def test_state_of_a_removed_member_is_forgotten() -> None:
    bench = Bench(FakeView([0, 1, 5], is_leader=True))
    bench.receive(A, AppendReply(5, 4, True, False, sent=1000), now=1100)
    assert (bench.guard.matched(A), bench.guard.answered(A)) == (3, 1000)
    bench.guard.forget(A)
    assert (bench.guard.matched(A), bench.guard.lease_until() < 0) == (0, True)
