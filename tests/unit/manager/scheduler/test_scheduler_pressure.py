"""Nodes that lack disk space, inodes or memory. The ids refer to docs/internals/swarm-behaviour.md."""

from dataclasses import replace

import pytest

from core.model import Shortage, TaskState
from tests.support.memory.scheduling import Scheduling
from tests.unit.manager.scheduler.failures import cluster, fail, next_node


def set_shortages(stage: Scheduling, node_id: str, *shortages: Shortage) -> None:
    node = stage.tx.node(node_id)
    stage.put(replace(node, description=replace(node.description, shortages=shortages)))


@pytest.mark.parametrize("preferences", [[], ["node.labels.zone"]])
def test_SCH_26_node_under_pressure_gets_no_task_while_another_can_take_it(preferences: list[str]):
    stage = cluster()
    set_shortages(stage, "emptier", Shortage.INODES)
    stage.waiting("a", 3, slot=1, preferences=preferences)
    stage.run()
    assert stage.where("a") == {"fuller": 3}
    set_shortages(stage, "emptier")
    assert next_node(stage, preferences=preferences) == "emptier"


@pytest.mark.parametrize("preferences", [[], ["node.labels.zone"]])
def test_SCH_26_node_under_pressure_gets_the_tasks_that_fit_nowhere_else(preferences: list[str]):
    stage = cluster()
    set_shortages(stage, "emptier", Shortage.MEMORY)
    stage.waiting("a", 3, slot=1, max_replicas=2, preferences=preferences)
    stage.run()
    assert stage.where("a") == {"fuller": 2, "emptier": 1}


def test_SCH_26_retry_goes_to_another_node_even_if_that_is_under_pressure():
    stage = cluster()
    set_shortages(stage, "fuller", Shortage.DISK)
    fail(stage, 1, TaskState.REJECTED)
    assert next_node(stage) == "fuller"
