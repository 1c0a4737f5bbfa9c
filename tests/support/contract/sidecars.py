"""The contract's cases about sidecars."""

import asyncio
import dataclasses
import os
import signal
import tempfile
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from core.clock import MILLISECOND, SECOND
from core.model import (
    BindOptions,
    FileTarget,
    HealthCheck,
    LogOptions,
    MainTask,
    Mount,
    MountType,
    SecretReference,
    Task,
    TaskState,
)
from tests.support.contract.cases import case, container_of, output_of, pid_of, remove
from tests.support.servers.engine_node import SLEEP, Node, make_task
from tests.support.waiting import eventually

IMAGE_WITH_VOLUME = "example.test/with-volume:1"
"""The node has this image, with `VOLUME /declared`."""
_EVERYTHING = "network pid ipc volumes"
_LONG = 120 * SECOND


def sidecar_of(main: Task, shares: str, *args: str, **spec) -> Task:
    return dataclasses.replace(make_task(*args, **spec), main=MainTask(main.id, tuple(shares.split())))


def on_stop(commands: str) -> tuple[str, ...]:
    """Return a command that prints a line once it is ready to run `commands` at its stop signal."""
    return ("sh", "-c", f"trap '{commands}; exit 0' TERM; echo up; while :; do sleep 0.1; done")


async def run_group(node: Node, *tasks: Task) -> None:
    """Assign the tasks together, and wait until each has printed a line."""
    node.worker.update(tasks, [])
    for task in tasks:
        status = await node.until(task, TaskState.RUNNING)
        assert status.state == TaskState.RUNNING, status.err
        await anext(node.worker.tasks[task.id].controller.logs(LogOptions(follow=True)))


async def shell(node: Node, task: Task, script: str) -> str:
    container = await container_of(node, task)
    code, output = await node.backend.pauses.execute(container, ("sh", "-ec", f"({script}) >&2"))
    assert code == 0, output
    return output


@case
async def sidecar_shares_exactly_the_namespaces_that_it_names(node: Node) -> None:
    main = make_task(*on_stop(":"), hosts=("10.9.8.7 extra",), sysctls={"net.ipv4.ip_unprivileged_port_start": "7"})
    probes = {
        "network": "readlink /proc/self/ns/net; hostname; cat /etc/hosts /etc/resolv.conf /etc/hostname | md5sum",
        "pid": "readlink /proc/self/ns/pid",
        "ipc": "readlink /proc/self/ns/ipc; ls /dev/shm",
    }
    sidecars = {shares: sidecar_of(main, shares, *on_stop(":"), init=shares == "pid") for shares in ("", *probes)}
    await run_group(node, *sidecars.values(), main)
    await shell(node, main, "touch /dev/shm/segment")
    for part, probe in probes.items():
        expected = await shell(node, main, f"echo $({probe})")
        same = [shares for shares, task in sidecars.items() if await shell(node, task, f"echo $({probe})") == expected]
        assert same == [part]
    assert await shell(node, main, "cat /proc/sys/net/ipv4/ip_unprivileged_port_start") == "7"


@case
async def sidecar_starts_before_its_main_task_is_healthy(node: Node) -> None:
    check = HealthCheck(("CMD", "test", "-e", "/scratch/well"), 500 * MILLISECOND, start_period=_LONG)
    main = make_task(*SLEEP, health_check=check, mounts=(Mount(MountType.VOLUME, target="/scratch"),))
    node.worker.update([main, sidecar_of(main, "network volumes", "touch", "/scratch/well")], [])
    assert (await node.until(main, TaskState.RUNNING)).state == TaskState.RUNNING


@case
async def sidecar_gets_volumes_and_binds_but_no_secrets(node: Node) -> None:
    with tempfile.TemporaryDirectory() as folder:
        mounts = (
            Mount(MountType.VOLUME, "of-a-group", "/named"),
            Mount(MountType.VOLUME, "of-a-group", "/named-ro", read_only=True),
            Mount(MountType.VOLUME, target="/unnamed/"),
            Mount(MountType.BIND, folder, "/bind-ro", read_only=True),
            Mount(MountType.BIND, f"{folder}/new", "/bind", bind=BindOptions(create_mountpoint=True)),
            Mount(MountType.VOLUME, target="/replaced"),
            Mount(MountType.TMPFS, target="/memory"),
        )
        secrets = (SecretReference("s1", "word", FileTarget("word", "0", "0", 0o444)),)
        main = make_task(*on_stop(":"), image=IMAGE_WITH_VOLUME, mounts=mounts, secrets=secrets)
        own = (Mount(MountType.TMPFS, target="/replaced"),)
        sidecar = sidecar_of(main, "volumes", *on_stop(":"), image=IMAGE_WITH_VOLUME, mounts=own)
        await run_group(node, main, sidecar)
        await shell(node, main, "for d in named unnamed bind replaced memory declared; do touch /$d/file; done")
        seen = "/bind/file /declared/file /named-ro/file /named/file /unnamed/file /bind-ro/new/file"
        assert sorted((await shell(node, sidecar, "echo /*/file /bind-ro/*/file")).split()) == sorted(seen.split())
        writable = "for d in /named* /unnamed /bind*; do if touch $d/more 2>/dev/null; then echo -n $d; fi; done"
        assert await shell(node, sidecar, writable) == "/named/unnamed/bind"
        assert await shell(node, main, "cat /run/secrets/word") == "hidden"
        await shell(node, sidecar, "test ! -e /run/secrets/word")
        assert {user.task_id for user in await node.backend.volumes.containers("of-a-group")} == {main.id, sidecar.id}
        assert await output_of(node, sidecar_of(main, "network", "sh", "-c", "echo /*/file")) == [b"/*/file\n"]
        reader = sidecar_of(main, "volumes:ro", "sh", "-c", f"cat /unnamed/file /bind/file && {writable}; echo")
        assert await output_of(node, reader) == [b"\n"]
        await asyncio.gather(remove(node, main), remove(node, sidecar))


@case
async def unnamed_volume_is_removed_with_the_last_container_of_its_group(node: Node) -> None:
    data = (await node.backend.volumes.folder()).path.parent
    for order in (1, -1):
        main = make_task(*on_stop(":"), mounts=(Mount(MountType.VOLUME, target="/scratch"),))
        sidecar = sidecar_of(main, "volumes", *on_stop(":"))
        await run_group(node, main, sidecar)
        await shell(node, sidecar, f"touch /scratch/mark-{main.id}")
        places = ("volumes/*/_data", f"containers/{main.id}/volumes/*")
        (mark,) = (path for place in places for path in data.glob(f"{place}/mark-{main.id}"))
        for task in (main, sidecar)[::order]:
            assert mark.exists() or task is sidecar
            await remove(node, task)
        await eventually("the volume is removed", lambda mark=mark: not mark.parent.exists())


@case
async def sidecar_stops_after_its_main_task_unless_it_shares_its_processes(node: Node) -> None:
    with tempfile.TemporaryDirectory() as folder:
        options = {"stop_grace_period": _LONG}
        mounts, order = (Mount(MountType.BIND, folder, "/out"),), Path(folder) / "order"
        main = make_task(*on_stop("sleep 0.5; echo main >>/out/order"), mounts=mounts, **options)
        first = sidecar_of(main, _EVERYTHING, *on_stop("sleep 1; echo pid >>/out/order"), **options)
        last = sidecar_of(main, "network volumes", *on_stop("echo log >>/out/order"), **options)
        await run_group(node, main, first, last)
        node.worker.update([dataclasses.replace(t, desired_state=TaskState.SHUTDOWN) for t in (last, main, first)], [])
        await node.until(last, TaskState.SHUTDOWN)
        assert order.read_text().split() == ["pid", "main", "log"]


@case
async def end_of_a_main_task_stops_its_sidecars_but_not_the_reverse(node: Node) -> None:
    main = make_task(*on_stop(":"))
    killed, *others = (sidecar_of(main, shares, *on_stop(":")) for shares in (_EVERYTHING, _EVERYTHING, "network", ""))
    await run_group(node, main, killed, *others)
    os.kill(pid_of(await container_of(node, killed)), signal.SIGKILL)
    assert (await node.until(killed, TaskState.FAILED)).container.exit_code == 137
    others.append(sidecar_of(main, _EVERYTHING, *on_stop(":")))
    await run_group(node, others[-1])
    os.kill(pid_of(await container_of(node, main)), signal.SIGTERM)
    assert (await node.until(main, TaskState.COMPLETE)).state == TaskState.COMPLETE
    for sidecar in others:
        status = await node.until(sidecar, TaskState.SHUTDOWN)
        assert status.state == TaskState.SHUTDOWN, status.err
        assert not pid_of(status.container.container_id)


async def restarted_daemon_keeps_a_group_and_stops_sidecars_of_an_ended_task(
    start: Callable[[], AbstractAsyncContextManager[Node]],
) -> None:
    """`start` runs a node, always with the same database."""
    stays, ends = make_task(*on_stop(":")), make_task(*on_stop(":"))
    kept, left = sidecar_of(stays, _EVERYTHING, *on_stop(":")), sidecar_of(ends, "network", *on_stop(":"))
    async with start() as first:
        await run_group(first, stays, ends, kept, left)
        before, container = first.worker.statuses(), await container_of(first, ends)
    os.kill(pid_of(container), signal.SIGKILL)
    await eventually("the container has ended", lambda: not pid_of(container))
    async with start() as second:
        assert (await second.until(left, TaskState.SHUTDOWN)).state == TaskState.SHUTDOWN
        assert [second.worker.tasks[task.id].status for task in (stays, kept)] == [before[stays.id], before[kept.id]]
        later = sidecar_of(stays, _EVERYTHING, "hostname")
        assert await output_of(second, later) == [before[stays.id].container.container_id[:12].encode() + b"\n"]
        await second.worker.remove_everything()
        assert not await second.executor.adopted()
