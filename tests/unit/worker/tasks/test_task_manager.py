"""Tests the task manager with simulated containers. Ids in test names refer to docs/internals/swarm-behaviour.md."""

import asyncio
import dataclasses
from unittest.mock import AsyncMock

import pytest

from core.clock import SECOND
from core.model import NetworkAddress, ResourceRequirements, Resources, Shortage, StatusCode, TaskState, TaskStatus
from core.timing import STOP_GRACE_PERIOD
from tests.support.data.tasks import make_task
from tests.support.fakes.clock import ManualClock
from tests.support.fakes.fake_executor import FakeExecutor, Script
from worker.executor.containers import ContainerGone, StartError
from worker.task_errors import ExitError, HostMemoryError, OutOfMemoryError, TaskError
from worker.tasks.task_manager import RELEASE_LIMIT, RETRY_DELAY, TaskManager

S = TaskState
ADDRESSES = (NetworkAddress("network-1", "10.0.1.5/24"),)


class Watched:
    """Runs a task manager and collects its statuses."""

    def __init__(self, task, executor=None, status=None):
        self.executor = executor or FakeExecutor()
        self.statuses: list[TaskStatus] = []
        self._changed = asyncio.Event()
        controller = self.executor.controller(task)
        self.manager = TaskManager(task, status or task.status, controller, ManualClock(), self._on_status)
        self.manager.start()

    def _on_status(self, task_id, status):
        self.statuses.append(status)
        self._changed.set()

    @property
    def states(self):
        return [status.state for status in self.statuses]

    async def until(self, state):
        return await self.until_status(lambda status: status.state == state)

    async def until_status(self, holds):
        while not holds(self.manager.status):
            self._changed.clear()
            await self._changed.wait()
        return self.manager.status

    def set_desired(self, desired):
        self.manager.update(dataclasses.replace(self.manager.task, desired_state=desired))


@pytest.mark.parametrize(
    ("error", "limit", "expected"),
    [
        (StartError("cannot mount", 128), 0, ("", True)),
        (ExitError(137), 0, ("", False)),
        (OutOfMemoryError(137), 1 << 20, ("", False)),
        (HostMemoryError(137), 1 << 20, (Shortage.MEMORY, False)),
        (OutOfMemoryError(137), 0, (Shortage.MEMORY, False)),
    ],
)
async def test_failure_says_whether_the_host_lacked_memory_and_whether_the_start_failed(error, limit, expected):
    task = make_task()
    resources = ResourceRequirements(limits=Resources(memory_bytes=limit))
    watched = Watched(dataclasses.replace(task, spec=dataclasses.replace(task.spec, resources=resources)))
    watched.manager.controller.start = AsyncMock(side_effect=error)
    status = await watched.until(S.FAILED)
    assert (status.shortage, status.start_failed) == expected
    assert status.is_host_oom == bool(expected[0])
    assert status.err == ("task: non-zero exit (137): its node ran out of memory (OOM)" if expected[0] else str(error))


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ExitError(127), StatusCode.EXITED),
        (ExitError(1, "it ended before it was ready"), ""),
        (OutOfMemoryError(137), StatusCode.OUT_OF_MEMORY),
        (ContainerGone(), StatusCode.REMOVED),
    ],
)
async def test_failure_has_the_code_of_its_error(error: Exception, code: str):
    watched = Watched(make_task())
    watched.manager.controller.start = AsyncMock(side_effect=error)
    assert (await watched.until(S.FAILED)).code == code


async def test_evicted_task_fails_with_its_memory_as_the_reason():
    watched = Watched(make_task())
    await watched.until(S.RUNNING)
    watched.manager.evicted_memory = 1 << 30
    watched.executor.exit("task-1", 137)
    status = await watched.until(S.FAILED)
    assert (status.shortage, status.evicted_memory) == (Shortage.MEMORY, 1 << 30)
    assert status.err == "its node ran out of memory (OOM), and ended this task, which used 1GiB"


async def test_AGT_01_every_state_is_reported():
    watched = Watched(make_task(desired=S.READY))
    await watched.until(S.READY)
    assert watched.states == [S.ACCEPTED, S.PREPARING, S.READY]
    watched.set_desired(S.RUNNING)
    await watched.until(S.RUNNING)
    watched.executor.exit("task-1", 0)
    await watched.until(S.COMPLETE)
    assert watched.states[3:] == [S.STARTING, S.RUNNING, S.COMPLETE]
    assert [status.message for status in watched.statuses[3:]] == ["starting", "started", "finished"]


@pytest.mark.parametrize(
    ("script", "state", "error"),
    [
        (Script(prepare_error="no such image"), S.REJECTED, "no such image"),
        (Script(start_error="port is taken"), S.FAILED, "port is taken"),
        (Script(runs_for=5, exit_code=3), S.FAILED, "task: non-zero exit (3)"),
    ],
)
async def test_AGT_02_failed_task_has_the_error_in_its_status(script, state, error):
    watched = Watched(make_task(), FakeExecutor(script=lambda task: script))
    status = await watched.until(state)
    assert status.err == error
    assert (status.container.exit_code if status.container else 0) == script.exit_code


async def test_AGT_02_step_with_a_temporary_error_is_retried_and_shows_the_error_once():
    executor = FakeExecutor()
    executor.set_down("the engine restarts")
    watched = Watched(make_task(), executor)
    loop = asyncio.get_running_loop()
    begin = loop.time()
    loop.call_later(1.5, executor.set_down, "")
    await watched.until(S.RUNNING)
    assert watched.states == [S.ACCEPTED, S.PREPARING, S.PREPARING, S.READY, S.STARTING, S.RUNNING]
    assert [status.err for status in watched.statuses] == ["", "", "the engine restarts", "", "", ""]
    assert loop.time() - begin == pytest.approx(2 * RETRY_DELAY, abs=0.5)


async def test_unhealthy_published_task_loses_its_address_before_it_is_stopped():
    watched = Watched(make_task(ingress=True))
    await watched.until(S.RUNNING)
    assert watched.manager.status.container.address
    watched.executor.fail_health_check("task-1", "no answer")
    await watched.until_status(lambda status: not status.container.address)
    assert not watched.executor.containers["task-1"].ended.done()
    status = await watched.until(S.FAILED)
    assert status.err == "no answer"
    assert watched.executor.containers["task-1"].ended.done()
    withdrawn = watched.statuses[-2]
    assert (withdrawn.state, withdrawn.container.address) == (S.RUNNING, "")


async def test_unhealthy_task_without_published_ports_stops_at_once():
    watched = Watched(make_task())
    await watched.until(S.RUNNING)
    watched.executor.fail_health_check("task-1", "no answer")
    await watched.until(S.FAILED)
    assert watched.states[-2:] == [S.RUNNING, S.FAILED]


async def test_restarted_daemon_still_stops_a_task_that_was_unhealthy():
    first = Watched(make_task(ingress=True))
    await first.until(S.RUNNING)
    first.executor.fail_health_check("task-1", "no answer")
    await first.until_status(lambda status: not status.container.address)
    await first.manager.close()
    container = first.executor.containers["task-1"]
    container.unhealthy = asyncio.get_running_loop().create_future()
    second = Watched(first.manager.task, first.executor, first.manager.status)
    assert (await second.until(S.FAILED)).err == "no answer"
    assert container.ended.done()


async def test_AGT_02_unexpected_exception_ends_the_task_with_an_internal_error():
    async def broken():
        raise KeyError("fault")

    watched = Watched(make_task(desired=S.READY))
    await watched.until(S.READY)
    watched.manager.controller.start = broken
    watched.set_desired(S.RUNNING)
    assert (await watched.until(S.FAILED)).err == "internal error: KeyError('fault')"


async def test_AGT_02_cancelled_step_does_not_change_the_state():
    watched = Watched(make_task(), FakeExecutor(script=lambda task: Script(prepare_delay=1000)))
    await watched.until(S.PREPARING)
    await asyncio.sleep(1)
    await watched.manager.close()
    assert watched.manager.status.state == S.PREPARING


async def test_AGT_03_resumed_task_repeats_the_step_of_its_last_state():
    executor = FakeExecutor()
    first = Watched(make_task(desired=S.READY), executor)
    await first.until(S.READY)
    for state in (S.PREPARING, S.STARTING, S.RUNNING):
        again = Watched(make_task(), executor, TaskStatus(state=state))
        await again.until(S.RUNNING)
        await again.manager.close()
    assert len(executor.containers) == 1


async def test_container_of_an_ended_task_is_stopped_when_the_daemon_starts():
    first = Watched(make_task())
    await first.until(S.RUNNING)
    await first.manager.close()
    container = first.executor.containers["task-1"]
    again = Watched(make_task(), first.executor, TaskStatus(state=S.FAILED, err="it ended"))
    await asyncio.sleep(1)
    assert container.ended.done()
    assert again.statuses == []


async def test_container_that_still_runs_is_stopped_when_its_task_fails():
    async def start():
        executor.containers["task-1"].started = True
        raise TaskError("the engine cannot inspect it")

    executor = FakeExecutor()
    watched = Watched(make_task(desired=S.READY), executor)
    await watched.until(S.READY)
    watched.manager.controller.start = start
    watched.set_desired(S.RUNNING)
    await watched.until(S.FAILED)
    await asyncio.sleep(1)
    assert executor.containers["task-1"].ended.done()


async def test_AGT_04_running_task_is_stopped():
    watched = Watched(make_task())
    await watched.until(S.RUNNING)
    watched.set_desired(S.SHUTDOWN)
    status = await watched.until(S.SHUTDOWN)
    assert status.message == "shutdown"
    assert watched.executor.containers["task-1"].ended.done()


async def test_AGT_04_shutdown_cancels_the_current_step():
    watched = Watched(make_task(), FakeExecutor(script=lambda task: Script(prepare_delay=1000)))
    await watched.until(S.PREPARING)
    await asyncio.sleep(1)
    begin = asyncio.get_running_loop().time()
    watched.set_desired(S.SHUTDOWN)
    watched.set_desired(S.REMOVE)
    await watched.until(S.SHUTDOWN)
    assert asyncio.get_running_loop().time() - begin < 1
    assert watched.states == [S.ACCEPTED, S.PREPARING, S.SHUTDOWN]


async def test_AGT_04_shutdown_does_not_change_a_final_state():
    watched = Watched(make_task())
    await watched.until(S.RUNNING)
    watched.executor.exit("task-1", 1)
    await watched.until(S.FAILED)
    watched.set_desired(S.SHUTDOWN)
    await asyncio.sleep(10)
    assert watched.states[-1] == S.FAILED


async def test_published_task_stops_when_it_is_released():
    """A task is released when no node sends new connections to it any more."""
    watched = Watched(make_task(ingress=True))
    await watched.until(S.RUNNING)
    watched.set_desired(S.SHUTDOWN)
    await asyncio.sleep(RELEASE_LIMIT / 2)
    assert watched.states[-1] == S.RUNNING
    watched.manager.release()
    await asyncio.sleep(0.01)
    assert watched.states[-1] == S.SHUTDOWN


async def test_published_task_stops_after_the_limit_if_it_is_not_released():
    watched = Watched(make_task(ingress=True))
    await watched.until(S.RUNNING)
    begin = asyncio.get_running_loop().time()
    watched.set_desired(S.SHUTDOWN)
    watched.set_desired(S.REMOVE)
    await watched.until(S.SHUTDOWN)
    assert asyncio.get_running_loop().time() - begin == pytest.approx(RELEASE_LIMIT, abs=0.1)


async def test_draining_task_waits_at_most_its_grace_period_longer():
    watched = Watched(make_task(ingress=True))
    await watched.until(S.RUNNING)
    begin = asyncio.get_running_loop().time()
    watched.set_desired(S.SHUTDOWN)
    for _ in range(2):  # a new leader says it again
        watched.manager.drain()
        await asyncio.sleep(5)
    await watched.until(S.SHUTDOWN)
    waited = asyncio.get_running_loop().time() - begin
    assert waited == pytest.approx(RELEASE_LIMIT + STOP_GRACE_PERIOD / SECOND, abs=0.1)


async def test_published_task_can_complete_before_its_release():
    watched = Watched(make_task(ingress=True))
    await watched.until(S.RUNNING)
    watched.set_desired(S.SHUTDOWN)
    watched.executor.exit("task-1", 0)
    await asyncio.sleep(10)
    assert watched.states[-1] == S.COMPLETE


async def test_AGT_09_lower_desired_state_is_refused():
    watched = Watched(make_task())
    await watched.until(S.RUNNING)
    watched.set_desired(S.SHUTDOWN)
    watched.set_desired(S.RUNNING)
    await watched.until(S.SHUTDOWN)
    assert watched.manager.task.desired_state == S.SHUTDOWN


async def test_removal_is_retried_until_it_succeeds():
    watched = Watched(make_task())
    await watched.until(S.RUNNING)
    watched.executor.set_down("the engine restarts")
    asyncio.get_running_loop().call_later(5, watched.executor.set_down, "")
    await watched.manager.remove()
    assert watched.executor.containers == {}


async def test_task_in_a_network_starts_when_all_nodes_know_its_address():
    watched = Watched(make_task(addresses=ADDRESSES))
    await watched.until(S.READY)
    await asyncio.sleep(10)
    assert watched.states[-1] == S.READY
    watched.manager.connect()
    await watched.until(S.RUNNING)


async def test_nodes_can_know_the_address_of_a_task_before_its_container_exists():
    watched = Watched(make_task(addresses=ADDRESSES), FakeExecutor(script=lambda task: Script(prepare_delay=5)))
    await watched.until(S.PREPARING)
    watched.manager.connect()
    await watched.until(S.RUNNING)


async def test_restarted_daemon_needs_no_manager_to_continue_a_task_in_a_network():
    first = Watched(make_task(addresses=ADDRESSES))
    first.manager.connect()
    await first.until(S.RUNNING)
    await first.manager.close()
    second = Watched(first.manager.task, first.executor, first.manager.status)
    second.executor.exit("task-1", 0)
    await second.until(S.COMPLETE)


async def test_task_in_a_network_stops_when_it_is_released():
    watched = Watched(make_task(addresses=ADDRESSES))
    watched.manager.connect()
    await watched.until(S.RUNNING)
    watched.set_desired(S.SHUTDOWN)
    await asyncio.sleep(RELEASE_LIMIT / 2)
    assert watched.states[-1] == S.RUNNING
    watched.manager.release()
    await watched.until(S.SHUTDOWN)


async def test_one_off_task_starts_only_after_a_client_has_attached():
    task = make_task(desired=S.COMPLETE)
    spec = dataclasses.replace(task.spec, service_labels={"pyswarm.one-off": "web"})
    watched = Watched(dataclasses.replace(task, spec=spec, job_iteration=0))
    await watched.until(S.READY)
    await asyncio.sleep(60)
    assert watched.states[-1] is S.READY
    watched.manager.attached()
    await watched.until(S.RUNNING)


@pytest.mark.parametrize(("busy_for", "waited"), [(0, 0), (12, 12), (100, 30)])
async def test_stop_signal_waits_for_open_requests_up_to_the_drain_timeout(busy_for, waited):
    watched = Watched(make_task(ingress=True), FakeExecutor(script=lambda task: Script(busy_for=busy_for)))
    await watched.until(S.RUNNING)
    begin = asyncio.get_running_loop().time()
    watched.set_desired(S.SHUTDOWN)
    watched.manager.allow_requests(30)
    watched.manager.release()
    await watched.until(S.SHUTDOWN)
    assert asyncio.get_running_loop().time() - begin == pytest.approx(waited, abs=0.1)


async def test_routers_get_the_drain_timeout_if_it_is_longer_than_the_grace_period():
    watched = Watched(make_task(ingress=True))
    await watched.until(S.RUNNING)
    begin = asyncio.get_running_loop().time()
    watched.set_desired(S.SHUTDOWN)
    watched.manager.allow_requests(30)
    watched.manager.drain()
    await watched.until(S.SHUTDOWN)
    assert asyncio.get_running_loop().time() - begin == pytest.approx(30, abs=0.1)
