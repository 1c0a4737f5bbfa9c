"""Tests the search for members that do not answer a leader or a pre-vote."""

from raft.algorithm.failure_detector import NEVER, FollowerFailureDetector, VoterFailureDetector

MEMBERS = ("a", "b")
OTHERS = frozenset("ab")


def test_follower_is_silent_after_the_time_limit_until_its_next_response() -> None:
    followers, answered = FollowerFailureDetector(limit=1000, heartbeat=100), {"a": 0, "b": 0}
    for now in range(1000, 3000, 100):
        answered["a"] = now
        silent = followers.find(now, MEMBERS, answered.__getitem__)
        assert silent == (frozenset("b") if now >= 2000 else frozenset())
    answered["b"] = 2950
    assert followers.find(3000, MEMBERS, answered.__getitem__) == frozenset()


def test_time_in_which_the_process_is_suspended_does_not_count() -> None:
    followers = FollowerFailureDetector(limit=1000, heartbeat=100)
    assert followers.find(100, MEMBERS, lambda _: 7) == frozenset()
    assert followers.find(60_000, MEMBERS, lambda _: 7) == frozenset()
    for now in range(60_100, 60_800, 100):
        assert followers.find(now, MEMBERS, lambda _: 7) == frozenset()
    assert followers.find(60_800, MEMBERS, lambda _: 7) == frozenset(MEMBERS)


def test_new_leader_restarts_the_timeouts_of_all_followers() -> None:
    followers = FollowerFailureDetector(limit=100, heartbeat=100)
    for now in range(100, 400, 100):
        silent = followers.find(now, MEMBERS, lambda _: 7)
    assert silent == frozenset(MEMBERS)
    followers.restart()
    assert followers.find(500, MEMBERS, lambda _: 7) == frozenset()


def test_voter_is_silent_after_the_timeout_until_its_next_message() -> None:
    voters = VoterFailureDetector(timeout=100)
    voters.asked(1000)
    voters.received("a")
    assert voters.due() == 1100
    assert voters.find(1099, OTHERS) == frozenset()
    assert voters.find(1100, OTHERS) == frozenset("b")
    assert voters.due() == NEVER
    voters.received("b")
    assert voters.find(1200, OTHERS) == frozenset()


def test_silent_voters_stay_silent_during_the_next_pre_vote() -> None:
    voters = VoterFailureDetector(timeout=100)
    voters.asked(1000)
    assert voters.find(1100, OTHERS) == OTHERS
    voters.asked(2000)
    assert voters.find(2000, OTHERS) == OTHERS
    voters.received("a")
    assert voters.find(2100, OTHERS) == frozenset("b")


def test_no_voter_is_silent_once_there_is_a_leader() -> None:
    voters = VoterFailureDetector(timeout=100)
    voters.asked(1000)
    assert voters.find(1100, OTHERS) == OTHERS
    voters.end()
    assert voters.find(1200, OTHERS) == frozenset()
    assert voters.due() == NEVER


def test_removed_member_is_not_silent() -> None:
    voters = VoterFailureDetector(timeout=100)
    voters.asked(1000)
    assert voters.find(1100, OTHERS) == OTHERS
    assert voters.find(1101, frozenset("a")) == frozenset("a")
