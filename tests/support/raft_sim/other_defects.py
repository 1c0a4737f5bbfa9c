"""Scenarios for defects of the Raft library pysyncobj.

These scenarios run only with pyswarm's members, not with unmodified pysyncobj. Each name begins with the id of a
defect in docs/internals/raft.md. The scenario raises Violation if the members have this defect.
"""

from dataclasses import replace

from core.clock import SECOND
from raft.messages import Append
from raft.storage.errors import DamagedState
from tests.support.raft_sim.invariants import Violation
from tests.support.raft_sim.reproduced_defects import Scenario, Setup
from tests.support.raft_sim.simulated import SMALL_BATCH
from tests.support.raft_sim.stage import Stage
from tests.support.raft_sim.world import TIMING

LONG_TIMEOUTS = replace(TIMING, check_quorum=60 * SECOND, request=30 * SECOND)
"""Timeouts that are longer than the scenario, so that no write times out."""


def S5_crash_while_installing_a_received_snapshot_keeps_all_entries(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(c, a, b)
    stage.write(a, *range(20))
    stage.compact(a)
    stage.world.crash_in_compaction = 1.0
    stage.connect(c, a, b)
    stage.world.run_until(lambda: not c.running, 10, "the installation of the snapshot")
    stage.world.crash_in_compaction = 0.0
    stage.recover(a)
    stage.check_values()


def S9_damaged_snapshot_is_refused_at_the_start(stage: Stage) -> None:
    (a,) = stage.members
    stage.elect(a)
    stage.write(a, *range(20))
    a.disk.damage_next_snapshot = True
    stage.compact(a)
    a.crash()
    try:
        a.start()
    except DamagedState:
        return
    raise Violation("a member started with a damaged snapshot")


def S8_acknowledged_writes_survive_a_power_cut(stage: Stage) -> None:
    (a,) = stage.members
    a.disk.loses_power = True
    for turn in range(5):
        stage.recover(a)
        stage.check_values()
        stage.write(a, *range(10 * turn, 10 * turn + 5))
        a.crash()
    stage.recover(a)
    stage.check_values()


def S9_unreadable_received_snapshot_stops_the_member(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(c, a, b)
    stage.write(a, *range(20))
    stage.compact(a)
    c.disk.damage_next_snapshot = True
    stage.connect(c, a, b)
    stage.world.run(10)
    if c.running or not any(isinstance(reason, DamagedState) for reason in stage.world.stopped):
        raise Violation("a member still runs after it could not read a snapshot")


def S10_restart_uses_the_latest_configuration_in_the_log(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(a, b, c)
    a.add_at_once([11])
    stage.world.run(0.1)
    a.crash()
    a.start()
    if a.member_count != 4:
        raise Violation("after a restart, a membership change in the log has no effect")
    stage.recover(b)
    if a.member_count != 3:
        raise Violation("a membership change that was overwritten still has an effect")


def S11_repeated_vote_counts_once(stage: Stage) -> None:
    a, b, c, d, e = stage.members
    stage.elect(a)
    stage.cut(b, a, c, d)
    stage.cut(e, a, c, d)
    b.may_campaign = True
    stage.world.run(2)
    stage.world.repeat_rate = 1.0
    b.start_election(at_once=True)
    stage.world.run(0.5)
    if b.leads:
        raise Violation("a member became leader with two of five votes")


def L1_leader_without_quorum_steps_down(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut_one_way(b, a)
    stage.cut_one_way(c, a)
    stage.world.run(stage.timing.check_quorum / 1e9 + 0.5)
    if a.leads:
        raise Violation("a leader without a quorum did not step down")
    stage.recover(b)


def L2_leader_of_an_earlier_term_steps_down(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(a, b, c)
    stage.elect(b)
    stage.connect(a, c)  # a is connected only to c, a follower of the new leader b
    stage.world.run(0.5)
    if a.leads:
        raise Violation("a leader of an earlier term did not step down")


def L3_former_leader_acknowledges_its_write_if_a_snapshot_contains_it(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut_one_way(b, a)
    stage.cut_one_way(c, a)
    stage.write(a, 1)  # all members store it, but the acknowledgements are lost
    stage.cut(a, b, c)
    stage.elect(b)
    stage.write_together(b, *range(10, 30))
    stage.compact(b)
    stage.connect(a, b, c)
    stage.world.run_until(lambda: a.values == b.values, 10, "the installation of the snapshot")
    stage.world.run(0.5)
    if 1 not in stage.world.acked:
        raise Violation("a write was applied, but not acknowledged")


def L4_write_that_the_disk_refused_is_not_acknowledged(stage: Stage) -> None:
    (a,) = stage.members
    a.disk.loses_power = True
    for turn in range(5):
        stage.recover(a)
        a.disk.error_rate = 1.0
        stage.write(a, turn)
        a.crash()
        a.disk.error_rate = 0.0
    stage.recover(a)
    stage.check_values()


def L5_missing_entries_are_sent_only_once(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(c, a, b)
    stage.write(a, 0)
    stage.slow(a, c, 0.6)
    stage.connect(c, a, b)
    before = stage.world.sent[a.id, c.id]
    for value in range(1, 301):
        a.propose(value)
        stage.world.run(0.005)
    stage.world.run_until(lambda: c.values == a.values, 60, "the follower catches up")
    sent = stage.world.sent[a.id, c.id] - before
    if sent > 400:
        raise Violation(f"300 entries took {sent} messages: entries are sent repeatedly")


def S3_follower_commits_only_entries_that_match_the_leaders_log(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.write(a, 1)
    agreed = a.thread.algorithm._peers.last_index
    stage.cut(a, b, c)
    stage.write_together(a, 2, 3)
    stage.elect(b)
    stage.write(b, *range(10, 20))
    late = Append(b.term, agreed, a.term, b.thread.algorithm._peers.committed, ())
    stage.connect(a, b)
    b.send(a.id, late)  # a delayed message
    stage.world.run(0.02)
    stage.recover(b)
    stage.check_values()


def L1_restarted_member_does_not_vote_at_once(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(c, a)
    stage.world.run(2)
    stage.cut(a, b)  # b has just renewed a's lease
    b.crash()
    b.start()
    for member in stage.members:
        member.check_connections()
    c.may_campaign = True
    c.start_election(at_once=True)
    stage.world.run(0.1)
    if c.leads and a.holds_lease:
        raise Violation("there is a new leader while the old one still has a lease")
    stage.recover(c)


def L1_hand_over_ends_the_lease(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.write(a, 1)
    a.hand_over()
    stage.world.run(0.001)
    stage.cut_one_way(b, a)
    stage.cut_one_way(c, a)
    stage.world.run(0.1)
    if not (b.leads or c.leads):
        raise AssertionError("the hand-over did not happen")
    if a.holds_lease:
        raise Violation("the old leader still has a lease")


OTHERS: dict[Scenario, Setup] = {
    S3_follower_commits_only_entries_that_match_the_leaders_log: Setup(3),
    S5_crash_while_installing_a_received_snapshot_keeps_all_entries: Setup(3),
    S8_acknowledged_writes_survive_a_power_cut: Setup(1),
    S9_unreadable_received_snapshot_stops_the_member: Setup(3),
    S9_damaged_snapshot_is_refused_at_the_start: Setup(1),
    S10_restart_uses_the_latest_configuration_in_the_log: Setup(3),
    S11_repeated_vote_counts_once: Setup(5),
    L1_leader_without_quorum_steps_down: Setup(3),
    L1_restarted_member_does_not_vote_at_once: Setup(3),
    L1_hand_over_ends_the_lease: Setup(3),
    L2_leader_of_an_earlier_term_steps_down: Setup(3),
    L3_former_leader_acknowledges_its_write_if_a_snapshot_contains_it: Setup(3, timing=LONG_TIMEOUTS),
    L4_write_that_the_disk_refused_is_not_acknowledged: Setup(1),
    L5_missing_entries_are_sent_only_once: Setup(3, SMALL_BATCH),
}
