"""Tests which tasks `Layout` moves, and to which nodes."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from core.model import Availability, NodeSpec, Placement
from manager.orchestrator.layout import Move
from tests.support.memory.layouts import deploy, layout, moves

RACK = ("node.labels.zone",)


def test_task_moves_from_the_fullest_node_to_the_emptiest():
    tx, service = deploy({"a": 4, "b": 1, "c": 2})
    assert layout(tx, service).next_move() == Move(4, "b")


def test_no_more_tasks_move_than_necessary():
    assert moves(*deploy({"a": 3, "b": 3, "c": 0})) == (2, {"a": 2, "b": 2, "c": 2})
    assert moves(*deploy({"a": 3, "b": 2})) == (0, {"a": 3, "b": 2})
    assert moves(*deploy({"a": 5, "b": 4, "c": 0, "d": 0})) == (4, {"a": 3, "b": 2, "c": 2, "d": 2})


def test_zones_of_a_placement_preference_are_balanced_before_nodes():
    counts = {"a1": 2, "a2": 2, "a3": 2, "b1": 0}
    assert moves(*deploy(counts)) == (1, {"a1": 2, "a2": 2, "a3": 1, "b1": 1})
    assert moves(*deploy(counts, Placement(preferences=RACK))) == (3, {"a1": 1, "a2": 1, "a3": 1, "b1": 3})
    level = {"a1": 2, "a2": 0, "b1": 2, "b2": 1}
    assert moves(*deploy(level, Placement(preferences=RACK))) == (1, {"a1": 1, "a2": 1, "b1": 2, "b2": 1})


def test_task_that_is_being_moved_away_counts_towards_max_replicas():
    tx, service = deploy({"a": 3, "b": 0, "c": 1}, Placement(max_replicas=1))
    made = layout(tx, service)
    made.put(4, "d", former="c")
    made.put(1, "b", former="a")
    assert made.next_move() is None
    made.put(4, "d")
    assert made.next_move() == Move(3, "c")


def test_move_becomes_useless_if_the_former_node_loses_another_task():
    tx, service = deploy({"a": 3, "b": 1})
    made = layout(tx, service, loads={"a": 1, "b": 2})
    made.put(3, "b", former="a")
    assert made.is_better(3)
    made.remove(1)
    assert not made.is_better(3)
    assert len(made) == 3


def test_moves_respect_constraints_and_max_replicas():
    assert moves(*deploy({"a": 4, "b": 0}, Placement(constraints=("node.labels.zone==a",))))[0] == 0
    assert moves(*deploy({"a": 6, "b": 0, "c": 0}, Placement(max_replicas=1))) == (2, {"a": 4, "b": 1, "c": 1})


def test_paused_node_keeps_its_tasks_and_gets_no_new_tasks():
    tx, service = deploy({"a": 4, "b": 0, "c": 1})
    for node_id in ("a", "b"):
        node = tx.node(node_id)
        assert node is not None
        tx.change(node, spec=NodeSpec(availability=Availability.PAUSE))
    assert moves(tx, service)[0] == 0


def test_excluded_nodes_get_no_tasks_and_immovable_slots_stay():
    tx, service = deploy({"a": 4, "b": 0, "c": 0})
    assert moves(tx, service, excluded=["b"])[1] == {"a": 2, "c": 2}
    assert layout(tx, service, {2}).next_move() == Move(2, "b")
    assert layout(tx, service, ()).next_move() is None


def test_task_of_a_balanced_service_moves_to_a_node_with_less_load():
    tx, service = deploy({"a": 1, "b": 1, "c": 0, "d": 0})
    assert layout(tx, service, loads={"a": 3, "b": 5, "c": 3, "d": 4}).next_move() == Move(2, "c")
    assert layout(tx, service, loads={"a": 3, "b": 4, "c": 3, "d": 4}).next_move() is None


def test_move_to_a_node_with_less_load_keeps_zones_balanced():
    tx, service = deploy({"a1": 1, "a2": 0, "b1": 1, "b2": 0}, Placement(preferences=RACK))
    assert layout(tx, service, loads={"a1": 9, "a2": 8, "b1": 1, "b2": 0}).next_move() is None
    assert layout(tx, service, loads={"a1": 9, "a2": 7, "b1": 1, "b2": 0}).next_move() == Move(1, "a2")


@given(st.lists(st.integers(0, 6), min_size=1, max_size=6), st.integers(0, 5))
def test_tasks_are_balanced_with_the_fewest_moves(counts: list[int], zones: int):
    nodes = {f"{number % (zones or 1)}{number}": count for number, count in enumerate(counts)}
    count, after = moves(*deploy(nodes))
    levels = [after[node_id] for node_id in nodes]
    assert max(levels) - min(levels) <= 1
    assert count == sum(max(0, before - after[node_id]) for node_id, before in nodes.items())
    zoned = moves(*deploy(nodes, Placement(preferences=RACK)))[1]
    for zone in {node_id[0] for node_id in nodes}:
        inside = [zoned[node_id] for node_id in nodes if node_id[0] == zone]
        assert max(inside) - min(inside) <= 1
    per_zone = Counter(node_id[0] for node_id in zoned.elements())
    levels = [per_zone[zone] for zone in {node_id[0] for node_id in nodes}]
    assert max(levels) - min(levels) <= 1
