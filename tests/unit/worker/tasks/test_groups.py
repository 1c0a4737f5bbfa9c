"""The order of a main task's and its sidecars' steps, with simulated containers and time, and without managers."""

import asyncio
from dataclasses import replace

import pytest

from core.model import MainTask, Task, TaskState
from tests.support.data.tasks import make_task
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.fake_executor import FakeExecutor, Script
from worker.database import MemoryDatabase
from worker.tasks.groups import MAIN_END_WAIT
from worker.tasks.reporter import Reporter
from worker.tasks.worker import Worker

S = TaskState
MAIN = make_task("main")
LOG = replace(make_task("log"), service_name="log", main=MainTask("main", ("network", "volumes")))
DEBUG = replace(make_task("debug"), service_name="debug", main=MainTask("main", ("pid",)))


class Node:
    """`scripts` are the containers' behaviours by task id."""

    def __init__(self, **scripts: Script) -> None:
        self.executor = FakeExecutor(script=lambda task: scripts.get(task.id, Script()))
        self.worker = Worker(self.executor, MemoryDatabase(), Reporter(), ManualClock())

    async def assign(self, *tasks: Task, desired: TaskState = S.RUNNING, seconds: float = 0.1) -> None:
        self.worker.update([replace(task, desired_state=desired) for task in tasks], [])
        await asyncio.sleep(seconds)

    @property
    def states(self) -> dict[str, TaskState]:
        return {key: status.state for key, status in self.worker.statuses().items()}

    @property
    def running(self) -> set[str]:
        return {key for key, found in self.executor.containers.items() if found.started and not found.ended.done()}

    async def running_each_second(self, count: int) -> list[set[str]]:
        found = []
        for _ in range(count):
            found.append(self.running)
            await asyncio.sleep(1)
        return found


async def test_sidecar_is_prepared_after_the_main_task_and_starts_before_it_is_healthy():
    node = Node(main=Script(prepare_delay=1, start_delay=1, healthy_after=60))
    await node.assign(LOG, MAIN)
    assert (node.states["log"], list(node.executor.containers)) == (S.PREPARING, [])
    assert await node.running_each_second(3) == [set(), set(), {"main", "log"}]
    assert node.states == {"main": S.STARTING, "log": S.RUNNING}


async def test_sidecar_without_its_main_task_says_so_and_waits():
    node = Node()
    await node.assign(LOG, seconds=60)
    assert node.worker.statuses()["log"].err == "waits for its main task main, which is not on this node"
    await node.assign(MAIN, seconds=2)
    assert node.running == {"main", "log"}


async def test_running_sidecar_stops_if_a_restarted_daemon_lacks_its_main_task():
    node = Node()
    await node.executor.controller(LOG).prepare()
    await node.executor.controller(LOG).start()
    await node.assign(replace(LOG, status=replace(LOG.status, state=S.RUNNING)))
    assert (node.states, node.running) == ({"log": S.SHUTDOWN}, set())


@pytest.mark.parametrize(
    ("script", "state"),
    [
        (Script(prepare_error="no image"), S.REJECTED),
        (Script(start_error="no command"), S.FAILED),
        (Script(runs_for=1, exit_code=3), S.FAILED),
        (Script(runs_for=1), S.COMPLETE),
    ],
)
async def test_end_of_the_main_task_stops_its_sidecars_and_is_not_their_failure(script, state):
    node = Node(main=script)
    await node.assign(MAIN, LOG, DEBUG, seconds=2)
    assert (node.states, node.running) == ({"main": state, "log": S.SHUTDOWN, "debug": S.SHUTDOWN}, set())
    assert node.worker.early_ends == {"web": 1}
    await node.assign(replace(LOG, id="late"))
    assert (node.states["late"], "late" in node.executor.containers) == (S.SHUTDOWN, False)


@pytest.mark.parametrize("reason", ["shutdown", "removal", "unhealthy"])
async def test_sidecars_stop_after_the_main_task_unless_they_share_its_processes(reason):
    node = Node(**dict.fromkeys(("main", "log", "debug"), Script(stop_delay=1)))
    await node.assign(MAIN, LOG, DEBUG)
    if reason == "shutdown":
        await node.assign(LOG, MAIN, DEBUG, desired=S.SHUTDOWN)
    elif reason == "removal":
        node.worker.update([], ["log", "main", "debug"])
    else:
        node.executor.fail_health_check("main", "ill")
    await asyncio.sleep(0.1)
    assert await node.running_each_second(4) == [{"debug", "main", "log"}, {"main", "log"}, {"log"}, set()]


async def test_no_member_stops_before_the_routes_to_the_main_task_are_removed():
    node, routed = Node(), make_task("main", ingress=True)
    await node.assign(routed, LOG, DEBUG)
    await node.assign(routed, LOG, DEBUG, desired=S.SHUTDOWN, seconds=1)
    assert node.running == {"main", "log", "debug"}
    node.worker.release(["main"])
    await asyncio.sleep(0.1)
    assert node.running == set()


async def test_sidecar_stops_or_fails_alone():
    node = Node(debug=Script(runs_for=1, exit_code=137))
    await node.assign(MAIN, LOG, DEBUG)
    await node.assign(LOG, desired=S.SHUTDOWN, seconds=1 + MAIN_END_WAIT)
    assert node.states == {"main": S.RUNNING, "log": S.SHUTDOWN, "debug": S.FAILED}
    assert node.worker.early_ends == {"debug": 1}


async def test_sidecar_that_the_kernel_kills_with_the_main_process_has_not_failed():
    node = Node(debug=Script(runs_for=1, exit_code=137), main=Script(runs_for=1.5))
    await node.assign(MAIN, DEBUG, seconds=60)
    assert node.states == {"main": S.COMPLETE, "debug": S.SHUTDOWN}


async def test_main_container_and_its_files_stay_until_its_sidecars_have_stopped():
    node = Node(log=Script(stop_delay=1))
    await node.assign(MAIN, LOG)
    controller = node.worker.tasks["main"].controller
    node.worker.update([], ["main"])
    await asyncio.sleep(0.5)
    assert (node.running, "main" in node.executor.containers) == ({"log"}, True)
    assert "volumes" in controller.shared_parts
    await asyncio.sleep(1)
    assert (node.running, list(node.executor.containers), controller.shared_parts) == (set(), ["log"], set())
