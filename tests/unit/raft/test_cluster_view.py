"""Tests the errors of refused proposals and unanswered reads."""

import pytest

from core.clock import MILLISECOND
from core.errors import NoQuorum, NotLeader, PyswarmError, ShuttingDown, Unavailable, UnknownOutcome
from raft.algorithm.events import Status
from raft.api import Leadership
from raft.cluster_view import ClusterView
from raft.membership import Configuration, Peer

PEERS = {node_id: Peer(node_id, f"{node_id}:2377", number) for number, node_id in enumerate("abcde")}


def view(status: Status, linked: str, is_leader: bool = False) -> ClusterView:
    """Return the state of the member `a`, which has open streams to the members in `linked`."""
    state = ClusterView(PEERS["a"], lambda node_id: node_id in linked, Configuration(PEERS), status=status)
    leader = f"{status.leader}:2377" if status.leader else ""
    state.leadership = Leadership(status.term, status.leader, leader, is_leader)
    return state


def leading(linked: str, unresponsive: str = "") -> ClusterView:
    """Return the state of the member `a` as leader. It gets no responses from the members in `unresponsive`."""
    return view(Status(5, "a", True, 1, frozenset(unresponsive)), linked, is_leader=True)


def is_accepting(member: ClusterView) -> bool:
    try:
        member.check_leader()
    except NoQuorum:
        return False
    return True


def refusal(of: ClusterView) -> PyswarmError:
    with pytest.raises(PyswarmError) as refused:
        of.check_leader()
    return refused.value


@pytest.mark.parametrize("linked", ["abcde", "abc", "a"])
def test_leader_accepts_proposals_while_a_quorum_responds_even_if_streams_are_closed(linked: str) -> None:
    assert [is_accepting(leading(linked, gone)) for gone in ("", "e", "de", "cde")] == [True, True, True, False]


def test_leader_without_a_quorum_reports_how_many_managers_can_be_reached() -> None:
    error = refusal(leading("abcde", unresponsive="cde"))
    assert isinstance(error, NoQuorum)
    assert "2 of 5 managers can be reached and 3 are needed" in error.message
    assert "1 of 5" in refusal(leading("acde", unresponsive="cde")).message


def test_unresponsive_member_with_an_open_stream_is_unreachable() -> None:
    state = leading("abcde", unresponsive="e")
    assert [state.reachable(node_id) for node_id in "ade"] == [True, True, False]
    assert state.count_reachable() == 4


def test_leader_counts_answers_but_follower_counts_open_streams() -> None:
    assert leading("a").has_quorum()
    assert not leading("abcde", unresponsive="cde").has_quorum()
    assert view(Status(5, "", False, 0), "abc").has_quorum()
    assert not view(Status(5, "b", False, 0), "ab").has_quorum()


def test_follower_names_the_leader_if_there_is_one() -> None:
    assert "ask b:2377" in refusal(view(Status(5, "b", False, 0), "abc")).message
    error = refusal(view(Status(5, "", False, 0), "abc"))
    assert isinstance(error, NotLeader)
    assert error.message.startswith("the cluster has no leader, or this manager cannot hear it")
    assert "2 of 5 managers" in refusal(view(Status(5, "", False, 0), "ab")).message


def test_leader_does_not_name_itself_before_it_has_applied_its_log() -> None:
    error = refusal(view(Status(5, "a", True, 9), "abcde"))
    assert isinstance(error, NotLeader)
    assert error.leader == ""


def test_error_of_an_unanswered_read_states_the_cause() -> None:
    assert isinstance(view(Status(5, "b", False, 0), "ab").no_response(), NoQuorum)
    assert isinstance(leading("abcde", unresponsive="cde").no_response(), NoQuorum)
    assert isinstance(view(Status(5, "", False, 0), "abc").no_response(), NotLeader)
    error = view(Status(5, "b", False, 0), "abc").no_response()
    assert type(error) is Unavailable
    assert error.message == "the leader, b:2377, does not answer; try again in a moment"


def test_slow_leader_does_not_report_a_lost_quorum() -> None:
    """The error for a lost quorum advises `init --force-new-cluster`."""
    assert type(leading("abcde", unresponsive="e").no_response()) is Unavailable


def test_slow_leader_names_itself() -> None:
    assert "is this manager, and is too slow" in leading("abcde").no_response().message


def test_leader_that_gets_responses_has_its_quorum_while_its_streams_reopen() -> None:
    assert type(leading("a").no_response()) is Unavailable


@pytest.mark.parametrize(
    ("member", "is_advised"),
    [
        pytest.param(leading("abcde", unresponsive="bcde"), False, id="stalled leader"),
        pytest.param(view(Status(5, "", False, 0, frozenset("cde")), "abc"), False, id="slow voter"),
        pytest.param(view(Status(5, "b", False, 0), "ab"), False, id="follower of a leader"),
        pytest.param(leading("ab", unresponsive="cde"), True, id="leader without connections"),
        pytest.param(view(Status(5, "", False, 0), "ab"), True, id="candidate without connections"),
    ],
)
def test_new_cluster_is_not_advised_while_the_quorum_may_hold(member: ClusterView, is_advised: bool) -> None:
    assert ("--force-new-cluster" in member.no_response().message) == is_advised


def test_stopped_member_reports_the_reason_for_its_stop() -> None:
    state = leading("abcde")
    state.failure = ShuttingDown()
    assert refusal(state) is state.failure


async def test_wait_times_out_only_if_there_is_no_progress() -> None:
    steps = iter((1, 2, 3, 4, 4, 4, 4))
    seen: list[int] = []

    def progress() -> int:
        seen.append(next(steps))
        return seen[-1]

    with pytest.raises(UnknownOutcome):
        await leading("abc").until(lambda: False, MILLISECOND, progress)
    assert seen == [1, 2, 3, 4, 4, 4]


async def test_error_of_a_joining_member_states_that_no_data_has_arrived() -> None:
    joiner = ClusterView(PEERS["a"], lambda node_id: False, Configuration({}))
    with pytest.raises(UnknownOutcome, match="no other manager has sent any part of the log"):
        await joiner.until(lambda: False, MILLISECOND)
