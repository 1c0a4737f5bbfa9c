"""Heartbeat deadlines, with a manual clock.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio

import pytest

from core.clock import SECOND
from core.timing import timing
from manager.dispatcher.info import cluster_timing
from manager.dispatcher.liveness import Liveness
from manager.dispatcher.liveness_monitor import LivenessMonitor
from manager.dispatcher.nodes import RegistrationLimit
from manager.dispatcher.self_check import HandoverBackoff, SelfCheck
from manager.dispatcher.writes import WriteQueue
from manager.server.config import TIMING
from manager.state.store import Store
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager
from tests.support.waiting import eventually

T0 = 1_000 * SECOND


def test_timeout_factor_multiplies_the_heartbeat_period_but_not_the_lease() -> None:
    assert cluster_timing(Store(), 3).heartbeat_period == 3 * SECOND
    assert TIMING.with_longer_timeouts(3).lease == TIMING.lease


def test_DSP_03_node_is_overdue_after_three_missed_heartbeats() -> None:
    liveness = Liveness(timing(5))
    liveness.heartbeat("n1", T0)
    liveness.heartbeat("n2", T0 + 1)
    assert liveness.next_deadline() == T0 + 3 * SECOND
    assert liveness.take_overdue(T0 + 3 * SECOND - 1) == []
    assert liveness.take_overdue(T0 + 3 * SECOND) == ["n1"]
    assert liveness.take_overdue(T0 + 3 * SECOND) == []
    assert not liveness.is_alive("n1")
    assert liveness.is_alive("n2")


def test_registering_node_is_overdue_after_30_seconds() -> None:
    liveness = Liveness(timing(5))
    liveness.heartbeat("n1", T0)
    liveness.registering("n1", T0 + SECOND)
    assert liveness.take_overdue(T0 + 31 * SECOND - 1) == []
    assert liveness.take_overdue(T0 + 31 * SECOND) == ["n1"]


def test_first_heartbeat_may_come_later_by_the_jitter() -> None:
    liveness = Liveness(timing(1_000))
    liveness.registering("n1", T0)
    liveness.registered("n1", T0)
    assert liveness.next_deadline() == T0 + 5 * SECOND
    liveness.heartbeat("n1", T0 + SECOND)
    assert liveness.next_deadline() == T0 + 4 * SECOND


@pytest.mark.parametrize(("nodes", "seconds"), [(5, 3), (100, 7), (1_000, 40)])
def test_time_after_a_failed_registration_grows_with_the_cluster(nodes: int, seconds: int) -> None:
    liveness = Liveness(timing(nodes))
    liveness.registering("n1", T0)
    liveness.not_registered("n1", T0, has_session=False)
    assert liveness.next_deadline() == T0 + seconds * SECOND


@pytest.mark.parametrize("has_session", [False, True])
def test_failed_registration_makes_only_a_node_without_a_session_suspect(has_session: bool) -> None:
    liveness = Liveness(timing(5))
    liveness.not_registered("n1", T0, has_session=has_session)
    assert liveness.is_suspect("n1") is not has_session


def test_DSP_04_new_leader_gives_unconnected_nodes_one_more_second() -> None:
    liveness = Liveness(timing(5))
    liveness.heartbeat("n1", T0)
    liveness.expect(["n1", "n2"], T0)
    assert liveness.take_overdue(T0 + 3 * SECOND) == ["n1"]
    assert liveness.take_overdue(T0 + 4 * SECOND - 1) == []
    assert liveness.take_overdue(T0 + 4 * SECOND) == ["n2"]


def test_new_leader_of_a_large_cluster_waits_for_the_last_nodes_while_some_connect() -> None:
    liveness = Liveness(timing(2_000))
    nodes = [f"n{number}" for number in range(2_000)]
    liveness.expect(nodes, T0)
    for node_id in nodes[:1_800]:
        liveness.registering(node_id, T0)
    for second, node_id in enumerate(nodes[1_800:1_820]):
        liveness.registering(node_id, T0 + second * SECOND)
    assert liveness.take_overdue(T0 + 26 * SECOND - 1) == []
    assert set(liveness.take_overdue(T0 + 26 * SECOND)) == set(nodes[1_820:])


def test_new_leader_of_a_large_cluster_waits_longer_if_many_nodes_are_missing() -> None:
    liveness = Liveness(timing(2_000))
    nodes = [f"n{number}" for number in range(2_000)]
    liveness.expect(nodes, T0)
    for node_id in nodes[:1_799]:
        liveness.registering(node_id, T0 + 20 * SECOND)
    assert liveness.take_overdue(T0 + 47 * SECOND - 1) == []
    assert set(liveness.take_overdue(T0 + 47 * SECOND)) == set(nodes[1_799:])


@pytest.mark.parametrize(("count", "configured", "seconds"), [(1_000, 1, 14), (10_000, 1, 131), (300, 5, 19)])
def test_nodes_without_standby_sessions_get_the_time_to_leave_a_hanging_leader(count, configured, seconds) -> None:
    liveness = Liveness(timing(count, heartbeat_period=configured * SECOND))
    nodes = [f"n{number}" for number in range(count)]
    liveness.expect(nodes, T0, has_standbys=True)
    for node_id in nodes[1:]:
        liveness.registering(node_id, T0 + 2 * SECOND)
    assert liveness.take_overdue(T0 + seconds * SECOND - 1) == []
    assert liveness.take_overdue(T0 + seconds * SECOND) == ["n0"]


def test_disconnected_node_is_suspect_until_it_reconnects_or_is_forgotten() -> None:
    liveness = Liveness(timing(5))
    liveness.heartbeat("n1", T0)
    liveness.disconnected("n1")
    liveness.disconnected("unknown")
    assert liveness.is_suspect("n1")
    assert not liveness.is_suspect("unknown")
    liveness.reconnected("n1")
    assert not liveness.is_suspect("n1")
    liveness.take_overdue(T0 + 3 * SECOND)
    assert liveness.is_suspect("n1"), "the node must stay a suspect until the store has its new state"
    liveness.forget("n1")
    assert not liveness.is_suspect("n1")


def test_deadlines_are_extended_after_the_manager_was_suspended() -> None:
    liveness = Liveness(timing(5))
    liveness.heartbeat("n1", T0)
    liveness.extend_deadlines(5 * SECOND)
    assert liveness.take_overdue(T0 + 8 * SECOND - 1) == []
    assert liveness.take_overdue(T0 + 8 * SECOND) == ["n1"]


def test_DSP_02_fourth_registration_within_eight_seconds_is_refused() -> None:
    registrations = RegistrationLimit()
    assert [registrations.admit("n1", T0 + second * SECOND) for second in (0, 3, 6, 7)] == [True, True, True, False]
    assert registrations.admit("n2", T0 + 7 * SECOND)
    assert registrations.admit("n1", T0 + 8 * SECOND)
    assert not registrations.admit("n1", T0 + 9 * SECOND)
    registrations.undo_last("n1")
    assert registrations.admit("n1", T0 + 9 * SECOND), "a failed registration must not count"
    registrations.forget("n1")
    assert registrations.admit("n1", T0 + 9 * SECOND)


async def test_busy_manager_reads_waiting_heartbeats_before_it_marks_nodes_as_down() -> None:
    clock, liveness, overdue = ManualClock(T0), Liveness(timing(5)), []
    liveness.heartbeat("alive", T0)
    liveness.heartbeat("lost", T0)
    clock.advance(3 * SECOND)

    async def catch_up() -> None:
        liveness.heartbeat("alive", clock.now())

    manager, check = OneManager(clock), SelfCheck(liveness, tuple, HandoverBackoff())
    writes, hand_over = WriteQueue(manager.replicator), manager.consensus.transfer_leadership
    monitor = LivenessMonitor(liveness, writes, clock, catch_up, overdue.append, check, hand_over)
    running = asyncio.create_task(monitor.run())
    await eventually("a node is overdue", lambda: overdue)
    running.cancel()
    await asyncio.wait([running])
    assert overdue == ["lost"]
