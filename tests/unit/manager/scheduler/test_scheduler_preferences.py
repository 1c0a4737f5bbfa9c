"""Spreading tasks over the values of labels.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from core.model import NodeSpec
from tests.support.memory.scheduling import RACK, ZONE, Scheduling, by_label, put_nodes
from tests.support.memory.stage import make_node


def test_SCH_05_nodes_without_the_label_form_a_group():
    stage = Scheduling()
    put_nodes(stage, 1, az="az1")
    put_nodes(stage, 2, az="az2")
    put_nodes(stage, 3)
    stage.waiting("a", 12, preferences=[ZONE])
    stage.run()
    assert by_label(stage, "a", "az") == {("az1",): 4, ("az2",): 4, ("",): 4}
    assert sorted(stage.where("a").values()) == [1, 1, 2, 2, 2, 4]


def test_SCH_05_each_value_gets_a_task_before_the_nodes_without_the_label():
    stage = Scheduling()
    put_nodes(stage, 1)
    put_nodes(stage, 1, az="az1")
    put_nodes(stage, 1, az="az2")
    stage.waiting("a", 2, preferences=[ZONE])
    stage.run()
    assert by_label(stage, "a", "az") == {("az1",): 1, ("az2",): 1}


def test_SCH_05_existing_tasks_count_for_the_balance():
    stage = Scheduling()
    put_nodes(stage, 3, az="az1")
    stage.waiting("a", 3, preferences=[ZONE])
    stage.run()
    put_nodes(stage, 1, az="az2")
    stage.waiting("a", 5, preferences=[ZONE])
    stage.run()
    assert by_label(stage, "a", "az") == {("az1",): 4, ("az2",): 4}


def test_SCH_06_racks_stay_balanced_if_the_other_zone_is_full():
    stage = Scheduling()
    put_nodes(stage, 1, memory=1 << 30, az="az1", rack="r1")
    put_nodes(stage, 1, memory=1 << 30, az="az1", rack="r2")
    put_nodes(stage, 1, az="az2", rack="r3")
    put_nodes(stage, 3, az="az2", rack="r4")
    stage.waiting("a", 10, preferences=[ZONE, RACK], memory=1 << 30)
    stage.run()
    assert by_label(stage, "a", "az", "rack") == {
        ("az1", "r1"): 1,
        ("az1", "r2"): 1,
        ("az2", "r3"): 4,
        ("az2", "r4"): 4,
    }


def test_SCH_07_scaling_up_balances_nested_preferences():
    stage = Scheduling(max_tasks=2)
    put_nodes(stage, 2, az="az1", rack="r1")
    stage.waiting("a", 5, preferences=[ZONE, RACK])
    stage.run()
    put_nodes(stage, 1, az="az1", rack="r2")
    put_nodes(stage, 1, az="az2", rack="r1")
    stage.waiting("a", 5, preferences=[ZONE, RACK])
    stage.run()
    assert by_label(stage, "a", "az", "rack") == {("az1", "r1"): 5, ("az2", "r1"): 5}
    stage.waiting("a", 6, preferences=[ZONE, RACK])
    stage.run()
    assert by_label(stage, "a", "az", "rack") == {("az1", "r1"): 5, ("az1", "r2"): 3, ("az2", "r1"): 8}


def test_waiting_task_with_preferences_has_a_reason():
    stage = Scheduling()
    put_nodes(stage, 2, memory=1 << 30, az="az1")
    (task_id,) = stage.waiting("a", preferences=[ZONE], memory=2 << 30)
    stage.run()
    assert stage.reason(task_id) == "no suitable node (insufficient resources on 2 nodes)"


def test_SCH_05_zone_with_a_suspect_node_still_gets_tasks():
    """A node is suspect after its connection breaks, until it reconnects or is down."""
    stage = Scheduling()
    stage.put(make_node("other", spec=NodeSpec(labels={"az": "az2"})))
    stage.waiting("a", preferences=[ZONE])
    stage.run()
    for node_id in ("suspect", "neighbour"):
        stage.put(make_node(node_id, spec=NodeSpec(labels={"az": "az1"})))
    stage.run()
    stage.suspects.add("suspect")
    stage.waiting("a", preferences=[ZONE])
    stage.run()
    assert stage.where("a") == {"neighbour": 1, "other": 1}


def test_preference_that_names_no_label_is_ignored():
    stage = Scheduling()
    put_nodes(stage, 1, le="one")
    put_nodes(stage, 3)
    # To spread the tasks over the node label `le`, the preference must be `node.labels.le`.
    stage.waiting("a", 4, preferences=["com.example.le"])
    stage.run()
    assert list(stage.where("a").values()) == [1] * 4
