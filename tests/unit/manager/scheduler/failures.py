"""Lets tasks fail on a node, and shows where the scheduler places the next one."""

from dataclasses import replace

from core.model import NodeSpec, TaskState
from tests.support.memory.scheduling import Scheduling, waiting_task
from tests.support.memory.stage import make_node


def cluster() -> Scheduling:
    """Return a cluster of two nodes. `fuller` has more tasks, so it is chosen only if `emptier` is avoided."""
    stage = Scheduling()
    for node_id in ("emptier", "fuller"):
        stage.put(make_node(node_id, spec=NodeSpec(labels={"zone": node_id})))
    for number in range(9):
        task = waiting_task(f"other{number}", "other", node_id="fuller", slot=number + 1)
        stage.put(replace(task, status=replace(task.status, state=TaskState.RUNNING)))
    return stage


def fail(stage: Scheduling, times: int, state: TaskState = TaskState.FAILED, **kind: object) -> None:
    for _ in range(times):
        task = waiting_task(f"failed{stage.writes()}", "a", node_id="emptier", **{"slot": 1, **kind})
        stage.put(replace(task, status=replace(task.status, state=TaskState.RUNNING)))
        stage.run()
        stage.becomes(task.id, state)
        stage.run()


def next_node(stage: Scheduling, **wishes: object) -> str:
    """Return the node of the service's next task, which completes at once."""
    (task_id,) = stage.waiting("a", slot=1, **wishes)
    stage.run()
    node_id = stage.node_of(task_id)
    stage.becomes(task_id, TaskState.COMPLETE)
    return node_id
