"""Tasks become ORPHANED if their node stays down for a day.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

from core.model import Meta, Node, NodeState, NodeStatus, TaskState
from manager.dispatcher.orphans import LIMIT, MAX_WRITES, Orphans
from tests.support.memory.leading import make_task
from tests.support.memory.stage import Stage

DOWN = NodeStatus(NodeState.DOWN)
READY = NodeStatus(NodeState.READY)


def stage(*tasks: TaskState) -> Stage:
    made = Stage(Orphans())
    made.put(Node(id="n1", status=READY))
    for number, state in enumerate(tasks):
        made.put(make_task(f"t{number}", "n1", state))
    made.run()
    return made


def states(stage: Stage) -> list[TaskState]:
    return [task.status.state for task in sorted(stage.tx.tasks_of_node("n1"), key=lambda task: task.id)]


def test_DSP_11_unfinished_tasks_are_orphaned_after_a_day() -> None:
    world = stage(TaskState.RUNNING, TaskState.ASSIGNED, TaskState.FAILED, TaskState.PENDING)
    world.put(Node(id="n1", status=DOWN))
    world.run()
    assert world.wake_up == world.now + LIMIT
    world.now += LIMIT - 1
    world.run()
    assert TaskState.ORPHANED not in states(world)
    world.now += 1
    world.run()
    assert states(world) == [TaskState.ORPHANED, TaskState.ORPHANED, TaskState.FAILED, TaskState.PENDING]
    assert world.wake_up is None


def test_DSP_11_time_limit_restarts_after_a_reconnect() -> None:
    world = stage(TaskState.RUNNING)
    world.put(Node(id="n1", status=DOWN))
    world.run()
    world.now += LIMIT - 1
    world.put(Node(id="n1", status=READY))
    world.put(Node(id="n1", status=DOWN))
    world.run()
    world.now += 1
    world.run()
    assert states(world) == [TaskState.RUNNING]
    assert world.wake_up == world.now - 1 + LIMIT


def test_DSP_11_tasks_stay_if_the_node_returns_in_time() -> None:
    world = stage(TaskState.RUNNING)
    world.put(Node(id="n1", status=DOWN))
    world.run()
    world.put(Node(id="n1", status=READY))
    world.run()
    assert world.wake_up is None
    world.now += LIMIT
    world.put(Node(id="n1", status=replace(READY, message="still")))
    world.run()
    assert states(world) == [TaskState.RUNNING]


def test_DSP_11_changes_of_a_down_node_do_not_restart_the_time_limit() -> None:
    world = stage(TaskState.RUNNING)
    world.put(Node(id="n1", status=DOWN))
    world.run()
    due = world.wake_up
    world.now += 1
    world.put(Node(id="n1", status=replace(DOWN, message="still")))
    world.run()
    assert world.wake_up == due


def test_DSP_11_new_leader_starts_the_time_limit_at_the_last_change_of_the_node() -> None:
    world = Stage(Orphans())
    changed = world.now - LIMIT + 5
    world.put(Node(id="n1", status=DOWN, meta=Meta(updated_at=changed)))
    world.put(make_task("a", "n1", TaskState.RUNNING))
    world.run()
    assert world.wake_up == changed + LIMIT
    assert states(world) == [TaskState.RUNNING]
    world.now += 5
    world.run()
    assert states(world) == [TaskState.ORPHANED]


def test_DSP_11_removal_of_a_down_node_cancels_the_wake_up() -> None:
    world = stage()
    world.put(Node(id="n1", status=DOWN))
    world.run()
    world.remove(Node, "n1")
    world.run()
    assert world.wake_up is None


def test_DSP_11_many_tasks_are_orphaned_in_several_steps() -> None:
    world = stage(*[TaskState.RUNNING] * (2 * MAX_WRITES + 1))
    world.put(Node(id="n1", status=DOWN))
    world.run()
    world.now += LIMIT
    steps, before = world.steps, world.writes()
    world.run()
    assert set(states(world)) == {TaskState.ORPHANED}
    assert world.writes() - before == 2 * MAX_WRITES + 1
    assert world.steps - steps >= 3
