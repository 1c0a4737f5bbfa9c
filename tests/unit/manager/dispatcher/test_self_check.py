"""When a leader finds that it is at fault. tests/sim/manager/test_node_sim.py has whole clusters."""

import pytest

from core.clock import SECOND
from core.model.node import LeaderFault
from core.timing import timing
from manager.dispatcher.liveness import Liveness
from manager.dispatcher.self_check import HandoverBackoff, SelfCheck
from raft import Member

T0 = 1_800_000_000 * SECOND
MEMBERS = [Member(name, "", reachable=True, leader=name == "m1") for name in ("m1", "m2", "m3")]
WORKERS = ("w1", "w2", "w3", "w4")


def leader(heard: tuple[str, ...], members: list[Member] = MEMBERS) -> tuple[Liveness, SelfCheck]:
    """Return a leader's parts at T0, when all nodes are overdue except its own and those in `heard`."""
    liveness = Liveness(timing(7))
    for node_id in ("m2", "m3", *WORKERS):
        liveness.heartbeat(node_id, T0 - 3 * SECOND)
    for node_id in ("m1", *heard):
        liveness.heartbeat(node_id, T0 + 60 * SECOND)
    return liveness, SelfCheck(liveness, lambda: members, HandoverBackoff())


def test_one_silent_manager_of_two_is_down_at_once() -> None:
    liveness, check = leader(heard=("m2", *WORKERS))
    assert not check.examine(T0)
    assert (check.fault, liveness.take_overdue(T0)) == (None, ["m3"])


@pytest.mark.parametrize(("heard", "overdue"), [((), []), (("w1", "w2", "w3", "w4"), ["m2", "m3"])])
def test_deaf_leader_that_has_to_stay_finds_silent_nodes_only_if_it_hears_most(heard, overdue) -> None:
    liveness, check = leader(heard)
    handovers = []
    for now in range(T0, T0 + 3 * SECOND, SECOND):
        handovers.append(check.examine(now))
        assert liveness.take_overdue(now) == []
    assert handovers == [False, False, True]
    assert not check.examine(T0 + 3 * SECOND)
    assert (check.fault, liveness.take_overdue(T0 + 3 * SECOND)) == (LeaderFault.DEAF, overdue)


@pytest.mark.parametrize(
    ("wake_ups", "fault"),
    [
        pytest.param([(SECOND, 0)] * 5, LeaderFault.STARVED, id="starved"),
        pytest.param([(SECOND, SECOND)] * 10, None, id="busy"),
        pytest.param([(600 * SECOND, 0), *[(0, 0)] * 3], None, id="suspended once"),
        pytest.param([*[(SECOND, 0)] * 10, *[(0, 0)] * 6], None, id="recovered"),
    ],
)
def test_leader_is_starved_if_it_is_often_late_without_using_the_cpu(wake_ups, fault) -> None:
    _, check = leader(heard=("m2", "m3", *WORKERS))
    for late, cpu_time in wake_ups:
        check.woke_up(late, cpu_time)
    check.examine(T0)
    assert check.fault is fault


def test_handovers_become_rare_while_the_fault_lasts_and_are_prompt_again_after_a_quiet_time() -> None:
    backoff, day = HandoverBackoff(), 24 * 3600 * SECOND
    handovers = 0
    for now in range(T0, T0 + day, 10 * SECOND):
        if backoff.allows(now):
            backoff.record(now)
            handovers += 1
    assert handovers == 7
    backoff.record(T0 + 7 * day)
    assert backoff.allows(T0 + 7 * day + 30 * SECOND)
