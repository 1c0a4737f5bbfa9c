"""Tasks start or stop only after nodes have acknowledged a change of the published ports or networks."""

from structlog.testing import capture_logs

from core.clock import SECOND
from manager.networks.acks import GRACE, LIMIT, Acks

T0 = 1_000 * SECOND


def test_tasks_stop_after_all_acknowledgements_and_the_grace_period() -> None:
    acks = Acks(GRACE)
    acks.begin(5, ["a", "b"], ["n1", "n2"], T0)
    acks.acked("n1", 5, T0 + 1)
    acks.acked("n2", 4, T0 + 1)
    assert acks.next_due() == T0 + LIMIT
    acks.acked("n2", 6, T0 + 2)
    assert acks.next_due() == T0 + 2 + GRACE
    assert acks.release(T0 + 1 + GRACE) == []
    assert acks.is_waiting("a")
    assert sorted(acks.release(T0 + 2 + GRACE)) == ["a", "b"]
    assert not acks.is_waiting("a")
    assert acks.next_due() is None


def test_tasks_stop_after_the_time_limit_and_the_log_names_the_slow_node() -> None:
    acks = Acks(GRACE)
    acks.begin(5, ["a"], ["n1", "silent"], T0)
    acks.acked("n1", 5, T0)
    with capture_logs() as logged:
        assert acks.release(T0 + LIMIT - 1) == []
        assert not logged
        assert acks.release(T0 + LIMIT) == ["a"]
    assert [entry["examples"] for entry in logged] == [["silent"]]


def test_late_acknowledgement_does_not_extend_the_limit() -> None:
    acks = Acks(GRACE)
    acks.begin(5, ["a"], ["n1"], T0)
    acks.acked("n1", 5, T0 + LIMIT - 1)
    assert acks.next_due() == T0 + LIMIT


def test_disconnected_nodes_need_not_acknowledge() -> None:
    acks = Acks(GRACE)
    acks.begin(5, ["a"], ["n1", "n2"], T0)
    acks.node_left("n2", T0)
    acks.acked("n1", 5, T0)
    assert acks.release(T0 + GRACE) == ["a"]


def test_tasks_that_wait_for_different_versions_stop_separately() -> None:
    acks = Acks(GRACE)
    acks.begin(5, ["a"], ["n1"], T0)
    acks.begin(7, ["b"], ["n1"], T0)
    acks.acked("n1", 6, T0)
    assert acks.release(T0 + GRACE) == ["a"]
    assert acks.is_waiting("b")
    acks.acked("n1", 7, T0 + GRACE)
    assert acks.release(T0 + 2 * GRACE) == ["b"]


def test_tasks_stop_after_the_grace_period_if_no_node_is_connected() -> None:
    acks = Acks(GRACE)
    acks.begin(5, [], ["n1"], T0)
    assert acks.next_due() is None
    acks.begin(6, ["a"], [], T0)
    assert acks.next_due() == T0 + GRACE


def test_tasks_without_a_grace_period_wait_only_for_acknowledgements() -> None:
    acks = Acks(0)
    acks.begin(5, ["a"], [], T0)
    assert not acks.is_waiting("a")
    acks.begin(5, ["b"], ["n1"], T0)
    assert acks.is_waiting("b")
    acks.acked("n1", 5, T0)
    assert acks.release(T0) == ["b"]


def test_tasks_that_wait_for_different_nodes_start_separately() -> None:
    acks = Acks(0)
    acks.begin(5, ["a"], ["n1"], T0)
    acks.begin(5, ["b"], ["n1", "n2"], T0)
    acks.acked("n1", 5, T0)
    assert acks.release(T0) == ["a"]
    acks.node_left("n2", T0)
    assert acks.release(T0) == ["b"]
