"""Pauses of containers for backups, on a real engine."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from core.clock import MILLISECOND, SECOND
from core.model import HealthCheck, TaskState
from tests.support.servers.engine_node import SLEEP, docker_backend, engine, make_task, node, node_on
from tests.support.waiting import eventually
from worker.database import MemoryDatabase
from worker.executor.docker.pause_guard import find_freezer, freezer_of
from worker.executor.docker.pauses import DockerPauses
from worker.task_errors import TaskError

__all__ = ["engine", "node"]
pytestmark = pytest.mark.lab

DAEMON = """
import asyncio, pathlib, sys
from worker.engine.calls import Engine
from worker.executor.docker.pauses import DockerPauses

async def main(url, records, container):
    async with DockerPauses(Engine(url), pathlib.Path(records)).paused([container], 600):
        print(flush=True)
        await asyncio.sleep(600)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.fixture
async def pausing(engine, tmp_path) -> AsyncIterator[DockerPauses]:
    backend = docker_backend(engine.url, pause_records=tmp_path)
    yield backend.pauses
    await backend.close()


@pytest.fixture
async def container(node) -> str:
    return (await node.run(make_task(*SLEEP))).container.container_id


def state(engine, container: str):
    return engine.request("GET", f"/containers/{container}/json")["State"]


async def test_container_is_resumed_unless_a_user_has_paused_it(engine, pausing, container):
    async with pausing.paused([container, "gone"], 600):
        assert state(engine, container)["Paused"]
    assert not state(engine, container)["Paused"]
    engine.request("POST", f"/containers/{container}/pause")
    async with pausing.paused([container], 600):
        pass
    assert state(engine, container)["Paused"]


async def test_pause_ends_at_its_limit(engine, pausing, container):
    with pytest.raises(TimeoutError):
        async with pausing.paused([container], 0.5):
            await asyncio.sleep(600)
    assert not state(engine, container)["Paused"]


@pytest.mark.parametrize("kills_guard", [False, True])
async def test_container_is_resumed_if_the_daemon_is_killed(engine, pausing, container, tmp_path, kills_guard):
    arguments = ("-c", DAEMON, engine.url, tmp_path, container)
    daemon = await asyncio.create_subprocess_exec(sys.executable, *arguments, stdout=asyncio.subprocess.PIPE)
    await daemon.stdout.readline()
    assert state(engine, container)["Paused"]
    if kills_guard:
        (guard,) = psutil.Process(daemon.pid).children()
        guard.kill()
    daemon.kill()
    await daemon.wait()
    if kills_guard:
        assert state(engine, container)["Paused"]
        await pausing.recover()
    await eventually("the container runs", lambda: not state(engine, container)["Paused"])
    await eventually("the record is deleted", lambda: not list(tmp_path.iterdir()))


async def test_container_is_resumed_while_the_engine_hangs(engine, pausing, container):
    freezer = find_freezer(container)
    thawed = freezer.read_text()

    async def wait_until_thawed() -> None:
        try:
            await eventually("the container runs", lambda: freezer.read_text() == thawed)
        finally:
            engine.thaw()

    with suppress(InterruptedError):
        async with pausing.paused([container], 600):
            assert freezer.read_text() != thawed
            engine.freeze()
            waiting = asyncio.create_task(wait_until_thawed())
            raise InterruptedError
    await waiting
    assert not state(engine, container)["Paused"]
    assert await pausing.execute(container, ("true",)) == (0, "")


@pytest.mark.parametrize(
    ("cgroups", "freezer"),
    [
        ("0::/system.slice/docker-ab.scope/init.scope\n", "/sys/fs/cgroup/system.slice/docker-ab.scope/cgroup.freeze"),
        ("0::/docker/ab\n6:freezer:/docker/ab\n", "/sys/fs/cgroup/freezer/docker/ab/freezer.state"),
        ("0::/system.slice/other.service\n", None),
    ],
)
def test_freezer_is_that_of_the_whole_container(cgroups, freezer):
    assert freezer_of("ab", cgroups) == (freezer and Path(freezer))


async def test_task_can_stop_during_a_pause_which_then_fails(node, pausing):
    task = make_task("sh", "-c", "trap 'exit 0' TERM; touch /up; sleep 1000 & wait", stop_grace_period=600 * SECOND)
    container = (await node.run(task)).container.container_id
    await pausing.execute(container, ("sh", "-c", "until [ -e /up ]; do :; done"))
    with pytest.raises(TaskError, match="was stopped or resumed during the pause"):  # noqa: PT012
        async with pausing.paused([container], 600):
            node.want(task, TaskState.SHUTDOWN)
            status = await node.until(task, TaskState.SHUTDOWN)
    assert status.container.exit_code == 0


async def test_pause_is_no_failed_health_check(engine, pausing):
    database = MemoryDatabase()
    task = make_task(*SLEEP, health_check=HealthCheck(("CMD-SHELL", "[ ! -e /slow ] || sleep 600"), 100 * MILLISECOND))
    async with node_on(engine, database) as first:
        container = (await first.run(task)).container.container_id
        await pausing.execute(container, ("touch", "/slow"))
        async with pausing.paused([container], 600):
            pass
    assert state(engine, container)["Health"]["Status"] == "unhealthy"
    async with node_on(engine, database) as restarted:
        found = await restarted.backend.containers.find(task.id)
        assert not found.unhealthy.done()
        await restarted.worker.remove_everything()


@pytest.mark.nightly
async def test_frequent_pauses_do_not_hide_a_failing_health_check(engine, node, pausing):
    task = make_task(*SLEEP, health_check=HealthCheck(("CMD-SHELL", "[ ! -e /broken ]"), 5 * SECOND, retries=100))
    container = (await node.run(task)).container.container_id
    await pausing.execute(container, ("touch", "/broken"))
    async with asyncio.timeout(120):
        while state(engine, container)["Health"]["FailingStreak"] < 2:
            await pausing.wait_for_health_checks([container])
            async with pausing.paused([container], 600):
                pass


async def test_command_gives_its_exit_code_and_its_errors(pausing, container):
    assert await pausing.execute(container, ("sh", "-c", "echo rows; echo no table >&2; exit 3")) == (3, "no table")
    code, errors = await pausing.execute(container, ("nonsense",))
    assert code
    assert "not found" in errors
