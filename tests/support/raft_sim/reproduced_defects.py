"""Scenarios for the defects that were reproduced with the unmodified Raft library pysyncobj.

A scenario raises Violation if the members have the defect. The scenario's name begins with the defect's id in
docs/internals/raft.md.
"""

from collections.abc import Callable
from dataclasses import dataclass

from raft.api import Timing
from tests.support.raft_sim.invariants import Violation
from tests.support.raft_sim.simulated import LARGE_BATCH
from tests.support.raft_sim.stage import Stage
from tests.support.raft_sim.world import TIMING

Scenario = Callable[[Stage], None]


@dataclass(frozen=True)
class Setup:
    members: int
    batch: int = LARGE_BATCH
    timing: Timing = TIMING


def S1_reply_of_an_earlier_term_is_ignored(stage: Stage) -> None:
    a, b, c, d, e = stage.members
    stage.elect(a)
    stage.hold(b, a)
    stage.cut(a, c, d, e)
    stage.write_together(a, 1, 2, 3, 4, 5)  # only b receives the values, and b's reply is held back
    stage.cut(b, c, d, e)
    stage.elect(c)
    stage.connect(c, a, b)
    stage.world.run(2)  # c overwrites a's entries
    stage.cut(c, a, b, d, e)
    stage.connect(a, d, e)
    stage.elect(a)
    stage.cut(a, e)
    stage.cut_one_way(a, b)
    stage.write_together(a, 6, 7, 8)  # only a and d store them: no quorum
    stage.deliver(b, a)
    stage.world.run(0.5)
    a.crash()
    d.crash()
    stage.connect(c, b, e)
    stage.connect(b, e)
    stage.elect(e)
    stage.recover(e)
    stage.check_values()


def S2_repeated_append_keeps_acknowledged_entries(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(c, a, b)
    stage.hold(a, b)
    stage.write(a, 1)
    first = stage.held(a, b)
    stage.deliver(a, b)
    stage.world.run(0.05)
    stage.write(a, 2)
    stage.deliver(a, b, start=first)
    stage.world.run(0.05)  # both values are acknowledged
    stage.deliver(a, b, end=first)
    a.crash()
    stage.connect(c, b)
    stage.elect(b)
    stage.recover(b)
    stage.check_values()


def S3_heartbeat_after_a_snapshot_commits_no_conflicting_entries(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.write(a, 1)
    stage.cut(a, b, c)
    stage.write_together(a, 2, 3, 4)
    stage.elect(b)
    stage.write(b, *range(10, 30))
    stage.compact(b)
    stage.connect(a, b, c)
    stage.trickle(b, a, 5)
    stage.recover(b)
    stage.check_values()


def S4_repeated_snapshot_does_not_roll_back_the_state(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(c, a, b)
    stage.write(a, *range(20))
    stage.compact(a)
    stage.cut(b, a)
    stage.connect(c, a)
    stage.world.run_until(lambda: c.values == a.values, 10, "the installation of the snapshot")
    stage.world.run(1)
    stage.write(a, 20)
    stage.cut(c, a)
    c.repeat_snapshot()
    stage.world.run(2)
    a.crash()
    stage.connect(c, b)
    stage.elect(c)
    stage.recover(c)
    stage.check_values()


def S5_crash_between_snapshot_and_compaction_keeps_all_entries(stage: Stage) -> None:
    (a,) = stage.members
    stage.elect(a)
    stage.write(a, *range(10))
    a.fail_in_compaction()
    for value in range(10, 200):
        if a.running:
            a.propose(value)
            stage.world.run(0.02)
    if a.running:
        raise AssertionError("the simulated power cut did not happen")
    stage.world.crash_in_compaction = 0.0
    stage.recover(a)
    stage.check_values()


def S6_membership_changes_do_not_overlap(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    stage.cut(a, b, c)
    a.add_at_once([11, 12, 13, 14])
    stage.world.run(0.1)
    if a.member_count > 4:
        raise Violation(f"{a.member_count - 3} membership changes overlap")


def S7_command_is_not_applied_twice_after_an_error(stage: Stage) -> None:
    a, b, _ = stage.members
    stage.elect(a)
    a.fail_after_apply()
    stage.write(a, 1)
    stage.world.run(1)
    if a.running:
        stage.check_values()
        stage.write(a, 1)  # the client repeats the request with the same id
    stage.recover(b)
    stage.check_values()


def L1_disconnected_member_does_not_depose_the_leader(stage: Stage) -> None:
    a, b, c = stage.members
    stage.elect(a)
    term = a.term
    for member in stage.members:
        member.may_campaign = True
    stage.cut(c, a, b)
    stage.world.run(20)
    stage.connect(c, a, b)
    stage.world.run(5)
    stage.cut(c, a)  # b is still connected to both
    stage.world.run(20)
    if not a.leads or a.term != term:
        raise Violation(f"the leader of term {term} was deposed although it had a quorum; the term is now {a.term}")


REPRODUCED: dict[Scenario, Setup] = {
    S1_reply_of_an_earlier_term_is_ignored: Setup(5),
    S2_repeated_append_keeps_acknowledged_entries: Setup(3),
    S3_heartbeat_after_a_snapshot_commits_no_conflicting_entries: Setup(3),
    S4_repeated_snapshot_does_not_roll_back_the_state: Setup(3),
    S5_crash_between_snapshot_and_compaction_keeps_all_entries: Setup(1),
    S6_membership_changes_do_not_overlap: Setup(3),
    S7_command_is_not_applied_twice_after_an_error: Setup(3),
    L1_disconnected_member_does_not_depose_the_leader: Setup(3),
}
