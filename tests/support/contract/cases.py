"""The cases of the contract. They use only the protocols, and all of `CASES` run at the same time on one node."""

import asyncio
import dataclasses
import io
import os
import signal
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, suppress
from pathlib import Path

import psutil
import pytest

from core.clock import MILLISECOND, SECOND
from core.docker.image_archive import read_archive
from core.model import (
    FileTarget,
    HealthCheck,
    Hook,
    LogOptions,
    Mount,
    MountType,
    NetworkSettings,
    PortConfig,
    PublishMode,
    Resources,
    RunOptions,
    Secret,
    SecretReference,
    SecretSpec,
    Subnet,
    Task,
    TaskState,
    VolumeOptions,
)
from core.settings.one_offs import ONE_OFF
from tests.support.servers.engine_node import SLEEP, Node, make_task
from tests.support.waiting import eventually
from worker.executor.containers import NewContainer, NoImage
from worker.executor.execs import UnknownExec
from worker.network import Attachment
from worker.network.engine import engine_name
from worker.network.plan import DEFAULT_LINK, bridge_name, mac_address
from worker.network.state import KnownNetwork
from worker.task_errors import TaskError
from worker.volumes.interfaces import VolumeError

Case = Callable[[Node], Awaitable[None]]
CASES: list[Case] = []
SECRET = Secret(id="s1", spec=SecretSpec(name="word", data=b"hidden\n"))
"""The node has this secret."""


def case(function: Case) -> Case:
    CASES.append(function)
    return function


async def output_of(node: Node, task: Task) -> list[bytes]:
    """Run the task to its successful end, and return its lines."""
    await node.run(task)
    status = await node.until(task, TaskState.COMPLETE)
    assert status.state == TaskState.COMPLETE, status.err
    return await node.log(task)


async def container_of(node: Node, task: Task) -> str:
    """Start the task, and return its container's id."""
    status = await node.run(task)
    assert status.state == TaskState.RUNNING, status.err
    return status.container.container_id


async def remove(node: Node, task: Task) -> None:
    node.worker.update([], [task.id])
    await eventually("the container is removed", lambda: task.id not in node.backend.containers.known())


@case
async def task_runs_until_it_is_stopped_and_removed(node: Node) -> None:
    task = make_task(*SLEEP)
    container = (await node.run(task)).container
    assert container.address
    assert pid_of(container.container_id)
    assert container.pid > 0
    repeated = node.executor.controller(task)
    await repeated.prepare()
    await repeated.start()
    assert repeated.observed.container == container
    node.want(task, TaskState.SHUTDOWN)
    status = await node.until(task, TaskState.SHUTDOWN)
    assert (status.state, status.container.exit_code) == (TaskState.SHUTDOWN, 137)
    assert task.id in await node.executor.adopted()
    await remove(node, task)


@case
async def one_off_task_shows_its_container_and_waits_for_its_client(node: Node) -> None:
    task = make_task("sh", "-c", "exit 3", open_stdin=True, template={"service_labels": {"pyswarm.one-off": "web"}})
    task = dataclasses.replace(task, job_iteration=0)
    node.worker.update([task], [])
    ready = await node.until(task, TaskState.READY)
    assert (ready.state, ready.container.pid) == (TaskState.READY, 0)
    node.worker.tasks[task.id].attached()
    ended = (await node.until(task, TaskState.COMPLETE)).container
    assert (ended.container_id, ended.exit_code) == (ready.container.container_id, 3)


@case
async def exit_code_is_reported(node: Node) -> None:
    for code, state in ((0, TaskState.COMPLETE), (3, TaskState.FAILED)):
        task = make_task("sh", "-c", f"exit {code}")
        await node.run(task)
        status = await node.until(task, TaskState.COMPLETE)
        assert (status.state, status.container.exit_code) == (state, code)
        assert status.err == ("task: non-zero exit (3)" if code else "")


@case
async def error_names_an_exceeded_memory_limit(node: Node) -> None:
    eat = "x=a; while :; do x=$x$x; done"
    task = make_task("sh", "-c", eat, resources=Resources(memory_bytes=16 * 2**20))
    await node.run(task)
    status = await node.until(task, TaskState.FAILED)
    # The engine does not always notice an OOM kill.
    certain = status.err.replace("it was killed, probably because ", "")
    assert certain == "task: non-zero exit (137): it used more memory than its limit (OOM)"


@case
async def task_with_an_unknown_image_is_rejected(node: Node) -> None:
    task = make_task(*SLEEP, image="127.0.0.1:1/nothing:1")
    status = await node.run(task)
    assert status.state == TaskState.REJECTED
    assert status.err.startswith("image 127.0.0.1:1/nothing:1 is not on this node and cannot be pulled:")


@case
async def task_with_an_unknown_command_fails(node: Node) -> None:
    status = await node.run(make_task("nonsense"))
    assert status.state == TaskState.FAILED
    assert ("(command)" in status.err, "nonsense" in status.err) == (True, False)


@case
async def task_with_a_missing_bind_source_is_rejected(node: Node) -> None:
    mount = Mount(type=MountType.BIND, source="/nowhere", target="/data")
    status = await node.run(make_task(*SLEEP, mounts=(mount,)))
    assert status.state == TaskState.REJECTED
    assert "/nowhere" in status.err


@case
async def host_ports_are_published_and_reported(node: Node) -> None:
    fixed = PortConfig(target_port=80, published_port=8080, publish_mode=PublishMode.HOST)
    chosen = PortConfig(target_port=81, publish_mode=PublishMode.HOST)
    ingress = PortConfig(target_port=82, published_port=8082, publish_mode=PublishMode.INGRESS)
    status = await node.run(make_task(*SLEEP, ports=(fixed, chosen, ingress)))
    assert status.ports[0] == fixed
    assert status.ports[1] == dataclasses.replace(chosen, published_port=status.ports[1].published_port)
    assert status.ports[1].published_port > 0
    assert len(status.ports) == 2
    taken = await node.run(make_task(*SLEEP, ports=(fixed,)))
    assert taken.state == TaskState.FAILED
    assert "8080" in taken.err


@case
async def task_is_stopped_with_its_signal_and_grace_period(node: Node) -> None:
    script = "trap 'echo bye; exit 0' USR1; echo up; while :; do sleep 0.1; done"
    task = make_task("sh", "-c", script, stop_signal="SIGUSR1", stop_grace_period=60 * SECOND)
    await node.run(task)
    lines = node.worker.tasks[task.id].controller.logs(LogOptions(follow=True))
    assert [line.data for line in await anext(lines)] == [b"up\n"]
    node.want(task, TaskState.SHUTDOWN)
    status = await node.until(task, TaskState.SHUTDOWN)
    assert (status.state, status.container.exit_code) == (TaskState.SHUTDOWN, 0)
    assert await node.log(task) == [b"up\n", b"bye\n"]


@case
async def only_a_kill_after_the_grace_period_is_recorded(node: Node) -> None:
    loop = "echo up; while :; do sleep 0.1; done"
    for script, grace, killed_after in (
        (loop, SECOND, SECOND),
        (f"trap 'exit 137' TERM; {loop}", 60 * SECOND, 0),
        (loop, 0, 0),
    ):
        task = make_task("sh", "-c", script, stop_grace_period=grace)
        await node.run(task)
        await anext(node.worker.tasks[task.id].controller.logs(LogOptions(follow=True)))
        node.want(task, TaskState.SHUTDOWN)
        status = await node.until(task, TaskState.SHUTDOWN)
        assert (status.container.exit_code, status.killed_after, status.err) == (137, killed_after, "")
    assert node.worker.kills["web"] == 1


@case
async def kill_records_whether_the_program_has_kept_a_handler(node: Node) -> None:
    for handler, is_kept in (("true", True), ("trap - TERM", False)):
        script = f"trap '{handler}' TERM; echo up; while :; do sleep 0.1; done"
        task = make_task("sh", "-c", script, stop_grace_period=3 * SECOND)
        task = dataclasses.replace(task, service_name="slow")  # another case counts the kills of web
        await node.run(task)
        await anext(node.worker.tasks[task.id].controller.logs(LogOptions(follow=True)))
        node.want(task, TaskState.SHUTDOWN)
        status = await node.until(task, TaskState.SHUTDOWN)
        assert (status.killed_after, status.container.handles_stop) == (3 * SECOND, is_kept)


@case
async def program_gets_one_stop_signal_even_if_its_handler_comes_late(node: Node) -> None:
    handler = "trap 'signals=$((signals + 1))' TERM"
    count = 'until [ "$signals" ]; do sleep 0.1; done; sleep 1; exit $signals'
    for start in (f"echo up; sleep 2; {handler}", f"{handler}; echo up"):
        task = make_task("sh", "-c", f"{start}; {count}", stop_grace_period=30 * SECOND)
        await node.run(task)
        await anext(node.worker.tasks[task.id].controller.logs(LogOptions(follow=True)))
        node.want(task, TaskState.SHUTDOWN)
        status = await node.until(task, TaskState.SHUTDOWN)
        assert status.container.exit_code == 1


@case
async def log_options_select_lines(node: Node) -> None:
    task = make_task("sh", "-c", "for i in 1 2 3; do echo out $i; done; sleep 0.2; echo err >&2")
    await node.run(task)
    await node.until(task, TaskState.COMPLETE)
    assert await node.log(task, stderr=False) == [b"out 1\n", b"out 2\n", b"out 3\n"]
    assert await node.log(task, stdout=False) == [b"err\n"]
    assert await node.log(task, tail=2) == [b"out 3\n", b"err\n"]
    controller = node.worker.tasks[task.id].controller
    lines = [line async for batch in controller.logs(LogOptions()) for line in batch]
    assert [line.stderr for line in lines] == [False, False, False, True]
    assert [line.timestamp for line in lines] == sorted(line.timestamp for line in lines)
    assert await node.log(task, since=lines[-1].timestamp) == [b"err\n"]


@case
async def long_line_is_one_line_of_the_log(node: Node) -> None:
    for tty in (False, True):
        task = make_task("sh", "-c", "head -c 40000 /dev/zero | tr '\\0' x; echo; echo next", tty=tty)
        await node.run(task)
        await node.until(task, TaskState.COMPLETE)
        end = b"\r\n" if tty else b"\n"
        assert await node.log(task) == [b"x" * 40000 + end, b"next" + end]


@case
async def log_can_be_followed_before_the_container_starts(node: Node) -> None:
    task = make_task("sh", "-c", "echo one; sleep 0.3; echo two")
    node.worker.update([dataclasses.replace(task, desired_state=TaskState.READY)], [])
    following = asyncio.create_task(node.log(task, follow=True))
    await node.until(task, TaskState.READY)
    assert await node.log(task) == []
    node.want(task, TaskState.RUNNING)
    assert await following == [b"one\n", b"two\n"]


@case
async def task_runs_once_healthy_and_fails_once_unhealthy(node: Node) -> None:
    check = HealthCheck(("CMD", "test", "-e", "/well"), 500 * MILLISECOND, start_period=600 * SECOND, retries=1)
    task = make_task(*SLEEP, health_check=check)
    node.worker.update([task], [])
    await node.until(task, TaskState.STARTING)
    container = await node.backend.containers.find(task.id)
    await eventually("the container is started", lambda: container.started)
    assert node.worker.tasks[task.id].status.state == TaskState.STARTING
    await node.backend.pauses.execute(container.id, ("touch", "/well"))
    assert (await node.until(task, TaskState.RUNNING)).state == TaskState.RUNNING
    await node.backend.pauses.execute(container.id, ("mv", "/well", "/ill"))
    status = await node.until(task, TaskState.FAILED)
    assert status.err == "unhealthy container: its health check ended with exit code 1"


@case
async def member_of_a_quorum_reports_its_health_and_is_never_stopped_for_it(node: Node) -> None:
    check = HealthCheck(("CMD", "test", "-e", "/well"), 500 * MILLISECOND, retries=1)
    task = make_task(*SLEEP, health_check=check, template={"service_labels": {"pyswarm.quorum": "2"}})
    node.worker.update([task], [])

    async def reports(state: TaskState, error: str) -> None:
        manager = node.worker.tasks[task.id]
        await eventually(f"{state.name}: {error}", lambda: (manager.status.state, manager.status.err) == (state, error))

    await node.until(task, TaskState.STARTING)
    await reports(TaskState.STARTING, "its health check fails")
    container = await node.backend.containers.find(task.id)
    for command, error in (("touch", ""), ("rm", "its health check fails"), ("touch", "")):
        await node.backend.pauses.execute(container.id, (command, "/well"))
        await reports(TaskState.RUNNING, error)


@case
async def secret_is_a_read_only_file_with_its_owner_and_mode(node: Node) -> None:
    script = "cd /run/secrets; cat word; stat -c '%u %g %a' word; chmod 777 word 2>/dev/null || echo refused"
    task = make_task("sh", "-c", script, secrets=(SecretReference("s1", "word", FileTarget("word", "7", "8", 0o440)),))
    assert await output_of(node, task) == [b"hidden\n", b"7 8 440\n", b"refused\n"]


@case
async def hook_gets_its_settings_and_its_failure_fails_the_task(node: Node) -> None:
    hook = Hook(("sh", "-c", "echo $WORD $(id -u) $PWD; exit 4"), user="12", dir="/tmp", env=("WORD=one",))
    status = await node.run(make_task(*SLEEP, run_options=RunOptions(post_start=(hook,))))
    assert status.state == TaskState.FAILED
    assert status.err.endswith("ended with exit code 4: ${WORD} 12 /tmp")
    with pytest.raises(UnknownExec):
        await node.backend.execs.state("0" * 64)


@case
async def one_off_command_may_end_before_its_hook(node: Node) -> None:
    hook = Hook(("sh", "-c", "touch /begun; sleep 99"))
    for script in ("true", "until [ -e /begun ]; do sleep 0.05; done"):
        template = {"service_labels": {ONE_OFF: "web"}}
        task = make_task("sh", "-c", script, template=template, run_options=RunOptions(post_start=(hook,)))
        task = dataclasses.replace(task, job_iteration=0)
        node.worker.update([task], [])
        await node.until(task, TaskState.READY)
        node.worker.tasks[task.id].attached()
        status = await node.until(task, TaskState.COMPLETE)
        assert (status.state, status.err) == (TaskState.COMPLETE, "")


@case
async def volume_gets_the_files_of_the_image_and_outlives_its_containers(node: Node) -> None:
    volumes = node.backend.volumes
    mount = Mount(MountType.VOLUME, "kept", "/etc", volume=VolumeOptions(labels={"mine": "yes"}))
    task = make_task(*SLEEP, mounts=(mount,))
    container = await container_of(node, task)
    data = (await volumes.folder()).path / "kept" / "_data"
    assert "kept" in [volume.name for volume in await volumes.volumes()]
    assert await volumes.containers("kept") == [(container, task.name, task.id, True)]
    (running,) = await node.backend.pauses.running([container, "0" * 64])
    assert running == (container, task.name, True, {"kept": {"mine": "yes"}})
    with pytest.raises(VolumeError):
        await volumes.remove("kept")
    await remove(node, task)
    assert (data / "passwd").read_text().startswith("root:")
    for _ in range(2):
        await volumes.remove("kept")
    assert await volumes.volume("kept") is None
    assert not data.exists()


@case
async def container_does_nothing_during_a_pause(node: Node) -> None:
    pauses = node.backend.pauses
    with tempfile.TemporaryDirectory() as folder:
        count, mount = Path(folder) / "count", Mount(MountType.BIND, folder, "/out")
        task = make_task("sh", "-c", "while :; do echo >> /out/count; sleep 0.02; done", mounts=(mount,))
        container = await container_of(node, task)
        await eventually("the task writes", count.exists)
        async with pauses.paused([container], 60):
            size = count.stat().st_size
            await asyncio.sleep(0.2)
            assert count.stat().st_size == size
        await eventually("the task writes again", lambda: count.stat().st_size > size)
        assert await pauses.execute(container, ("sh", "-c", "echo out; echo err >&2; exit 3")) == (3, "err")
        code, errors = await pauses.execute(container, ("nonsense",))
        assert code in (126, 127)
        assert "nonsense" in errors
        await remove(node, task)


@case
async def image_can_be_named_saved_and_removed(node: Node) -> None:
    images, name = node.backend.images, "example.test/copy:v1"
    with pytest.raises(NoImage):
        await node.backend.containers.create(NewContainer(make_task(*SLEEP, image=name), name))
    await images.tag("busybox", name)
    found = await images.find(name)
    assert found == await images.find("busybox")
    assert found.id in await images.ids()
    assert name in await images.names()
    async with images.save(name) as chunks:
        archive = io.BytesIO(b"".join([chunk async for chunk in chunks]))
    with tempfile.TemporaryDirectory() as folder:
        (saved,) = read_archive(archive, Path(folder))
    assert saved.manifest["platform"]["architecture"] == found.architecture
    for _ in range(2):
        await images.remove(name)
    assert await images.find(name) is None
    assert await images.find("busybox") == found
    with pytest.raises(TaskError):
        await images.check_access("127.0.0.1:1/nothing:1", "")


@case
async def bridge_connects_a_container_and_stays_while_it_is_used(node: Node) -> None:
    bridges, containers = node.backend.bridges, node.backend.containers
    network = KnownNetwork("back000000000000", NetworkSettings("back", 4096, (Subnet("10.7.0.0/24", "10.7.0.1"),)))
    for exists in (False, True):
        await bridges.create(network, DEFAULT_LINK, exists)
    task, mac = make_task(*SLEEP), mac_address(("10.7.0.5",))
    bridge, subnets = bridge_name(network.id), network.settings.subnets
    attachments = (Attachment(engine_name(network), ("10.7.0.5",), mac, "10.7.0.1", bridge=bridge, subnets=subnets),)
    await containers.create(NewContainer(task, "busybox", attachments))
    container = await containers.find(task.id)
    assert (await containers.start(container, task, attachments)).address == "10.7.0.5"
    script = "ping -c 1 10.7.0.1 && cat /sys/class/net/eth0/address >&2"
    assert await node.backend.pauses.execute(container.id, ("sh", "-c", script)) == (0, mac)
    assert [bridge_name(used) for used in await bridges.remove_others(())] == [bridge]
    await containers.remove(task.id)
    assert container.ended.done()
    assert await bridges.remove_others(()) == set()


@case
async def node_description_has_platform_resources_and_plugins(node: Node) -> None:
    description = await node.executor.describe()
    assert description.engine_error == ""
    assert description.platform.os == "linux"
    assert description.resources.nano_cpus >= 10**9
    assert description.resources.memory_bytes > 2**20
    assert description.engine_version
    assert {("Volume", "local"), ("Log", "json-file")} <= {(plugin.type, plugin.name) for plugin in description.plugins}


async def restarted_daemon_finds_containers_exit_codes_and_output(
    start: Callable[[], AbstractAsyncContextManager[Node]],
) -> None:
    """`start` runs a node, always with the same database."""
    stays = make_task(*SLEEP)
    ends = make_task("sh", "-c", "trap 'echo bye; exit 5' USR1; echo up; sleep 1000 & wait")
    async with start() as first:
        before, container = await asyncio.gather(first.run(stays), container_of(first, ends))
        await anext(first.worker.tasks[ends.id].controller.logs(LogOptions(follow=True)))
    os.kill(pid_of(container), signal.SIGUSR1)
    await eventually("the container has ended", lambda: not pid_of(container))
    async with start() as second:
        assert (await second.until(ends, TaskState.FAILED)).container.exit_code == 5
        assert await second.log(ends) == [b"up\n", b"bye\n"]
        assert second.worker.tasks[stays.id].status == before
        os.kill(pid_of(before.container.container_id), signal.SIGKILL)
        assert (await second.until(stays, TaskState.FAILED)).container.exit_code == 137
        await second.worker.remove_everything()
        assert not await second.executor.adopted()


def pid_of(container_id: str) -> int:
    """Return the first process in the container's cgroup, or 0. A private engine has other pids than this process."""
    for pid in sorted(psutil.pids()):
        with suppress(OSError):
            if container_id in Path(f"/proc/{pid}/cgroup").read_text():
                return pid
    return 0
