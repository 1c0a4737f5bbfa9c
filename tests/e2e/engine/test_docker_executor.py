"""Tasks that run as containers of a real engine. test_executor_contract.py has what holds for every executor.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

import asyncio
import dataclasses
import os
import signal
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    BindOptions,
    LogDriver,
    LogOptions,
    Mount,
    MountType,
    Resources,
    TaskState,
    TmpfsOptions,
)
from manager.diagnosis.remedies import was_stopped_by_engine
from tests.support.contract.cases import pid_of
from tests.support.servers.engine_node import SLEEP, engine, make_task, node, node_on
from tests.support.waiting import eventually
from worker.database import MemoryDatabase
from worker.executor.docker.containers import DockerContainers

__all__ = ["engine", "node"]
pytestmark = pytest.mark.lab


def is_running(engine, container):
    return engine.request("GET", f"/containers/{container}/json")["State"]["Running"]


async def test_task_runs_with_an_address_and_stops(engine, node):
    task = make_task(*SLEEP)
    status = await node.run(task)
    assert status.state == TaskState.RUNNING
    assert status.container.address.startswith("172.")
    assert status.container.pid > 0
    (container,) = engine.containers(label=[f"io.pyswarm.task={task.id}"])
    assert container["Id"] == status.container.container_id
    assert container["Names"] == [f"/web.1.{task.id}"]
    assert container["Labels"]["com.docker.swarm.service.name"] == "web"
    node.want(task, TaskState.SHUTDOWN)
    status = await node.until(task, TaskState.SHUTDOWN)
    assert (status.state, status.container.exit_code) == (TaskState.SHUTDOWN, 137)
    (container,) = engine.containers(label=[f"io.pyswarm.task={task.id}"])
    assert container["State"] == "exited"
    node.worker.update([], [task.id])
    await eventually("the container is removed", lambda: not engine.containers(label=[f"io.pyswarm.task={task.id}"]))


async def test_options_of_the_service_apply_to_the_container(engine, node, tmp_path):
    show = "echo $COLOUR $(hostname) $(pwd) $(id -u) $(cat /in/file) $(stat -c %a /scratch) $(mount | grep -c ' /vol ')"
    (tmp_path / "file").write_text("bound")
    tmp_path.chmod(0o755)
    task = make_task(
        "-c",
        show,
        command=("/bin/sh",),
        env=("COLOUR=blue",),
        hostname="box",
        dir="/tmp",
        user="12",
        labels={"mine": "yes"},
        stop_signal="SIGINT",
        stop_grace_period=3 * SECOND // 2,
        init=False,
        mounts=(
            Mount(type=MountType.BIND, source=str(tmp_path), target="/in", read_only=True, bind=BindOptions()),
            Mount(type=MountType.TMPFS, target="/scratch", tmpfs=TmpfsOptions(size_bytes=2**20, mode=0o755)),
            Mount(type=MountType.VOLUME, target="/vol"),
        ),
        resources=Resources(nano_cpus=500_000_000, memory_bytes=64 * 2**20),
    )
    await node.run(task)
    await node.until(task, TaskState.COMPLETE)
    assert await node.log(task) == [b"blue box /tmp 12 bound 755 1\n"]
    details = engine.request("GET", f"/containers/web.1.{task.id}/json")
    assert details["Config"]["Labels"]["mine"] == "yes"
    assert (details["Config"]["StopSignal"], details["Config"]["StopTimeout"]) == ("SIGINT", 2)
    assert (details["HostConfig"]["NanoCpus"], details["HostConfig"]["Memory"]) == (500_000_000, 64 * 2**20)


async def test_log_lines_include_the_details_of_the_log_driver_on_request(node):
    driver = LogDriver("json-file", {"labels": "tier", "env": "STAGE"})
    task = make_task("echo", "hello", env=("STAGE=one two",), labels={"tier": "front"})
    task = dataclasses.replace(task, spec=dataclasses.replace(task.spec, log_driver=driver))
    await node.run(task)
    await node.until(task, TaskState.COMPLETE)
    controller = node.worker.tasks[task.id].controller
    (line,) = [line async for batch in controller.logs(LogOptions(details=True)) for line in batch]
    assert (line.details, line.data) == ("STAGE=one+two,tier=front", b"hello\n")
    (plain,) = [line async for batch in controller.logs(LogOptions()) for line in batch]
    assert (plain.details, plain.data) == ("", b"hello\n")


async def test_AGT_06_restarted_daemon_continues_its_tasks(engine):
    database = MemoryDatabase()
    keeps_running, ends = make_task(*SLEEP), make_task("sleep", "0.5")
    async with node_on(engine, database) as first:
        before = await first.run(keeps_running)
        await first.run(ends)
    engine.request("POST", f"/containers/web.1.{ends.id}/wait")
    async with node_on(engine, database) as second:
        assert (await second.until(ends, TaskState.COMPLETE)).state == TaskState.COMPLETE
        assert second.worker.tasks[keeps_running.id].status == before
        engine.request("POST", f"/containers/web.1.{keeps_running.id}/kill")
        assert (await second.until(keeps_running, TaskState.COMPLETE)).container.exit_code == 137
        await second.worker.remove_everything()


async def test_AGT_06_containers_are_found_by_their_labels_without_a_database(engine):
    kept, dropped, foreign = make_task(*SLEEP), make_task(*SLEEP), make_task(*SLEEP)
    async with node_on(engine) as first:
        statuses = {task.id: await first.run(task) for task in (kept, dropped)}
    async with node_on(engine, cluster_id="cluster-2") as other:
        await other.run(foreign)
    async with node_on(engine) as second:
        second.worker.assign([dataclasses.replace(kept, status=statuses[kept.id])])
        left = ["io.pyswarm.cluster=cluster-1"]
        await eventually("the unassigned container is removed", lambda: len(engine.containers(label=left)) == 1)
        assert (await second.until(kept, TaskState.RUNNING)).state == TaskState.RUNNING
        assert len(engine.containers(label=[f"io.pyswarm.task={kept.id}"])) == 1
        assert len(engine.containers(label=["io.pyswarm.cluster=cluster-2"])) == 1
        await second.worker.remove_everything()
    async with node_on(engine, cluster_id="cluster-2") as other:
        await other.worker.remove_everything()
    assert engine.containers() == []


async def test_unmanaged_container_with_task_labels_is_kept(engine):
    task = make_task(*SLEEP)
    async with node_on(engine) as first:
        status = await first.run(task)
    engine.request("POST", f"/commit?container={status.container.container_id}&repo=copy")
    copy = engine.request("POST", "/containers/create?name=copy", b'{"Image": "copy"}')["Id"]
    engine.request("POST", f"/containers/{copy}/start")
    async with node_on(engine) as second:
        await second.worker.remove_everything()
    (left,) = engine.containers(label=[f"io.pyswarm.task={task.id}"])
    assert (left["Id"], left["State"]) == (copy, "running")
    engine.request("DELETE", f"/containers/{copy}?force=1")


async def test_AGT_03_prepare_and_start_can_be_repeated(engine, node):
    task = make_task(*SLEEP)
    controllers = [node.executor.controller(task) for _ in range(2)]
    for controller in controllers:
        await controller.prepare()
        await controller.start()
    assert len(engine.containers(label=[f"io.pyswarm.task={task.id}"])) == 1
    assert controllers[0].observed == controllers[1].observed


async def test_task_is_rejected_if_another_container_has_its_name(engine, node):
    task = make_task(*SLEEP)
    engine.request("POST", f"/containers/create?name=web.1.{task.id}", b'{"Image": "busybox", "Cmd": ["sh"]}')
    status = await node.run(task)
    assert status.state == TaskState.REJECTED
    assert "another container has the name" in status.err
    engine.request("DELETE", f"/containers/web.1.{task.id}")


@pytest.mark.parametrize(
    ("limit", "by_engine", "cause"),
    [
        (64 << 20, False, ": it was killed, probably because it used more memory than its limit (OOM)"),
        (64 << 20, True, ""),
        (0, False, ""),
    ],
)
async def test_unexplained_kill_is_attributed_to_a_memory_limit(engine, node, limit, by_engine, cause):
    task = make_task(*SLEEP, resources=Resources(memory_bytes=limit))
    container = (await node.run(task)).container.container_id
    if by_engine:
        engine.request("POST", f"/containers/{container}/kill")
    else:
        pid = pid_of(container)
        assert pid
        os.kill(pid, signal.SIGKILL)
    assert (await node.until(task, TaskState.FAILED)).err == f"task: non-zero exit (137){cause}"


@pytest.mark.nightly
async def test_oom_kill_that_the_engine_has_missed_is_found_in_the_kernels_log(node, monkeypatch):
    read_details = DockerContainers._details

    async def without_the_kill(self, container):
        details = await read_details(self, container)
        details["State"]["OOMKilled"] = False
        return details

    monkeypatch.setattr(DockerContainers, "_details", without_the_kill)
    for command, cause in (("tail /dev/zero", ": it used more memory than its limit (OOM)"), ("true", "")):
        task = make_task("sh", "-c", f"{command}; exit 1", resources=Resources(memory_bytes=32 << 20))
        await node.run(task)
        assert (await node.until(task, TaskState.FAILED)).err == f"task: non-zero exit (1){cause}"


async def test_task_fails_if_its_container_is_removed_by_hand(engine, node):
    task = make_task(*SLEEP)
    await node.run(task)
    engine.request("DELETE", f"/containers/web.1.{task.id}?force=1")
    status = await node.until(task, TaskState.FAILED)
    assert status.container.exit_code == 137 or "removed" in status.err


async def test_container_is_stopped_if_a_user_restarts_it(engine, node):
    task = make_task(*SLEEP)
    container = (await node.run(task)).container.container_id
    engine.request("POST", f"/containers/{container}/restart?t=0")
    assert (await node.until(task, TaskState.COMPLETE)).state == TaskState.FAILED
    await eventually("the container is stopped", lambda: not is_running(engine, container))
    engine.request("POST", f"/containers/{container}/start")
    await eventually("the container is stopped again", lambda: not is_running(engine, container))


async def test_container_of_a_stopped_task_is_stopped_if_a_user_starts_it(engine, node):
    task = dataclasses.replace(make_task(*SLEEP), desired_state=TaskState.READY)
    node.worker.update([task], [])
    await node.until(task, TaskState.READY)
    node.want(task, TaskState.SHUTDOWN)
    await node.until(task, TaskState.SHUTDOWN)
    container = engine.containers(label=[f"io.pyswarm.task={task.id}"])[0]["Id"]
    engine.request("POST", f"/containers/{container}/start")
    await eventually("the container is stopped", lambda: not is_running(engine, container))


async def test_shutdown_during_a_start_stops_the_container(engine, node):
    tasks = [make_task(*SLEEP) for _ in range(6)]
    node.worker.update(tasks, [])
    for number, task in enumerate(tasks):
        await asyncio.sleep(0.05 * number)
        node.want(task, TaskState.SHUTDOWN)
    for task in tasks:
        assert (await node.until(task, TaskState.SHUTDOWN)).state == TaskState.SHUTDOWN
    assert engine.containers(status=["running"]) == []


async def test_tasks_survive_a_crash_of_the_engine(engine, node):
    first, second = make_task(*SLEEP), make_task(*SLEEP)
    before = await node.run(first)
    lost = asyncio.Event()
    node.executor.on_change(lost.set)
    engine.stop(signal.SIGKILL)
    await lost.wait()
    assert "docker.sock: is it running?" in (await node.executor.describe()).engine_error
    node.worker.update([second], [])
    await node.until(second, TaskState.PREPARING)
    assert node.worker.tasks[first.id].status == before
    engine.start()
    assert (await node.until(second, TaskState.RUNNING)).state == TaskState.RUNNING
    assert (await node.executor.describe()).engine_error == ""


async def test_frozen_engine_is_reported_and_its_tasks_continue(engine, node):
    task = make_task(*SLEEP)
    before = await node.run(task)
    engine.freeze()
    assert "does not answer" in (await node.executor.describe()).engine_error
    engine.thaw()
    assert (await node.executor.describe()).engine_error == ""
    assert node.worker.tasks[task.id].status == before


async def test_task_ends_if_a_restart_of_the_engine_stops_its_container(engine, node):
    task = make_task(*SLEEP)
    await node.run(task)
    engine.stop(signal.SIGTERM)
    engine.start()
    status = await node.until(task, TaskState.COMPLETE)
    assert status.state in (TaskState.FAILED, TaskState.COMPLETE)
    assert was_stopped_by_engine(replace(task, status=status))
