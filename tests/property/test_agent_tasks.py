"""The agent's task manager with random sequences of desired states, and random behaviour of container and engine."""

import asyncio
import dataclasses
from itertools import pairwise

from hypothesis import given, settings
from hypothesis import strategies as st

from core.model import TaskState, TaskStatus
from tests.support.data.tasks import make_task
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.fake_executor import FakeExecutor, Script
from tests.support.fakes.warp import WarpLoop
from worker.executor import machine
from worker.tasks.task_manager import TaskManager

DESIRED = [TaskState.READY, TaskState.RUNNING, TaskState.SHUTDOWN, TaskState.REMOVE]

delays = st.sampled_from([0.0, 0.5, 3.0])
errors = st.sampled_from(["", "", "", "broken"])
scripts = st.builds(
    Script,
    prepare_delay=delays,
    prepare_error=errors,
    start_delay=delays,
    start_error=errors,
    runs_for=st.sampled_from([None, 0.1, 2.0]),
    exit_code=st.sampled_from([0, 3]),
    stop_delay=delays,
)
actions = st.sampled_from([*DESIRED, "release", "engine stops", "engine starts", "restart"])
events = st.lists(st.tuples(st.sampled_from([0.0, 0.3, 1.0, 5.0]), actions), max_size=8)
"""Actions, each after a delay in seconds."""


class Agent:
    """The agent of one task. After the action `restart`, the agent continues from the task's last status."""

    def __init__(self, script: Script, ingress: bool) -> None:
        self.executor = FakeExecutor(script=lambda _: script)
        self.reported: list[TaskStatus] = []
        self.task = make_task(desired=TaskState.READY, ingress=ingress)
        self.start(self.task.status)

    def start(self, status: TaskStatus) -> None:
        controller = self.executor.controller(self.task)
        self.manager = TaskManager(self.task, status, controller, ManualClock(), self.report)
        self.manager.start()

    def report(self, task_id: str, status: TaskStatus) -> None:
        self.reported.append(status)

    async def act(self, action: object) -> None:
        match action:
            case TaskState():
                self.task = dataclasses.replace(self.task, desired_state=max(action, self.task.desired_state))
                self.manager.update(dataclasses.replace(self.task, desired_state=action))
            case "release":
                self.manager.release()
            case "engine stops":
                self.executor.set_down("away")
            case "engine starts":
                self.executor.set_down("")
            case "restart":
                await self.manager.close()
                self.start(self.manager.status)


async def run_agent(script: Script, ingress: bool, actions: list[tuple[float, object]]) -> Agent:
    """Perform the actions, start the engine, and wait 100 s of simulated time."""
    agent = Agent(script, ingress)
    for delay, action in actions:
        await asyncio.sleep(delay)
        await agent.act(action)
    agent.executor.set_down("")
    await asyncio.sleep(100)
    await agent.manager.close()
    return agent


@settings(max_examples=300, deadline=None)
@given(scripts, st.booleans(), events)
def test_task_states_only_advance_and_reach_the_desired_state(script, ingress, actions):
    with asyncio.Runner(loop_factory=WarpLoop) as runner:
        agent = runner.run(run_agent(script, ingress, actions))
    states = [status.state for status in agent.reported]
    for earlier, later in pairwise(agent.reported):
        is_new_delay = later.state == earlier.state < TaskState.RUNNING and later.err not in ("", earlier.err)
        assert later.state > earlier.state or is_new_delay
    assert sum(machine.is_final(state) for state in states) <= 1
    last = states[-1]
    desired = agent.task.desired_state
    container = agent.executor.containers.get("task-1")
    alive = container is not None and container.started and not container.ended.done()
    if desired >= TaskState.SHUTDOWN:
        assert machine.is_final(last)
        assert not alive
    elif desired == TaskState.READY:
        assert last in (TaskState.READY, TaskState.REJECTED)
    else:
        assert last == TaskState.RUNNING or machine.is_final(last)
        assert alive == (last == TaskState.RUNNING)
