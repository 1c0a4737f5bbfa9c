"""Nodes on which a service's tasks fail repeatedly.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.limits import MAX_FAILURES
from core.model import Availability, NodeSpec, Service, Task, TaskState
from manager.scheduler.failures import FAILURE_WINDOW
from tests.support.memory.scheduling import Scheduling
from tests.support.memory.stage import make_node
from tests.unit.manager.scheduler.failures import cluster, fail, next_node


@pytest.mark.parametrize(("state", "limit"), [(TaskState.FAILED, MAX_FAILURES), (TaskState.REJECTED, 1)])
def test_SCH_09_node_is_avoided_after_five_failures_or_one_rejection(state: TaskState, limit: int):
    stage = cluster()
    fail(stage, limit - 1, state)
    assert next_node(stage) == "emptier"
    fail(stage, 1, state)
    assert next_node(stage) == "fuller"


def test_SCH_09_old_failures_do_not_count():
    stage = cluster()
    fail(stage, MAX_FAILURES - 1)
    stage.now += FAILURE_WINDOW - SECOND
    fail(stage, 1)
    assert next_node(stage) == "fuller"
    stage.now += 2 * SECOND
    assert next_node(stage) == "emptier"


def test_SCH_09_completed_and_stopped_tasks_are_no_failures():
    stage = cluster()
    fail(stage, MAX_FAILURES, TaskState.COMPLETE)
    fail(stage, MAX_FAILURES, TaskState.SHUTDOWN)
    assert next_node(stage) == "emptier"


def test_SCH_09_faulty_node_is_used_if_there_is_no_other():
    stage = cluster()
    fail(stage, MAX_FAILURES)
    stage.put(make_node("fuller", spec=NodeSpec(availability=Availability.PAUSE)))
    assert next_node(stage) == "emptier"


def test_SCH_09_zone_of_a_faulty_node_is_not_avoided():
    stage = cluster()
    stage.put(make_node("neighbour", spec=NodeSpec(labels={"zone": "emptier"})))
    fail(stage, MAX_FAILURES)
    stage.waiting("a", 4, slot=1, preferences=["node.labels.zone"])
    stage.run()
    assert stage.where("a") == {"neighbour": 2, "fuller": 2}


def test_SCH_09_failures_do_not_affect_other_services():
    stage = cluster()
    fail(stage, MAX_FAILURES)
    (task_id,) = stage.waiting("b", slot=1)
    stage.run()
    assert stage.node_of(task_id) == "emptier"


def test_SCH_09_new_leader_reads_failures_from_the_history():
    stage = cluster()
    fail(stage, MAX_FAILURES)
    successor = Scheduling()
    for node in stage.tx.nodes():
        successor.put(node)
    for task in stage.tx.tasks():
        successor.put(replace(task, meta=replace(task.meta, updated_at=stage.now)))
    assert next_node(successor) == "fuller"


def test_SCH_10_failures_of_other_spec_versions_do_not_count():
    stage = cluster()
    fail(stage, MAX_FAILURES)
    assert next_node(stage, version=2) == "emptier"
    fail(stage, MAX_FAILURES, version=2)
    assert next_node(stage, version=2) == "fuller"
    fail(stage, 1, version=1)
    assert next_node(stage, version=2) == "fuller"


def test_SCH_11_failure_limit_applies_only_to_tasks_without_a_preset_node():
    stage = cluster()
    fail(stage, MAX_FAILURES, slot=0)
    assert next_node(stage) == "emptier"
    fail(stage, MAX_FAILURES)
    (task_id,) = stage.waiting("a", node_id="emptier")
    stage.run()
    assert stage.node_of(task_id) == "emptier"
    assert stage.task(task_id).status.state is TaskState.ASSIGNED


def test_failures_of_a_removed_service_are_forgotten():
    stage = cluster()
    stage.put(Service(id="a"))
    fail(stage, MAX_FAILURES)
    for task in [task for task in stage.tx.tasks() if task.service_id == "a"]:
        stage.remove(Task, task.id)
    stage.remove(Service, "a")
    stage.run()
    assert next_node(stage) == "emptier"
