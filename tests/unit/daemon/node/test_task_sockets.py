"""Sockets that outlive the daemon, with real holder processes, and the mounts that get them."""

import asyncio
import os
import shutil
import signal
import socket
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import psutil
import pytest

from core.model import BindOptions, ContainerSpec, Mount, MountType, Task, TaskSpec
from pyswarm.daemon.node import socket_holder
from pyswarm.daemon.node.task_sockets import SocketHolders
from tests.support.waiting import eventually
from worker.executor.sockets import Kind, SocketMounts
from worker.task_errors import TaskError


@pytest.fixture
async def sockets(tmp_path_factory) -> AsyncIterator[SocketHolders]:
    kept = SocketHolders(tmp_path_factory.mktemp("kept"))
    yield kept
    await kept.close()
    shutil.rmtree(kept.folder)


def holder(sockets: SocketHolders) -> int:
    """Return the id of the holder process, or 0."""
    found = psutil.process_iter(["cmdline"])
    return next((each.pid for each in found if str(sockets.folder) in " ".join(each.info["cmdline"] or ())), 0)


def holder_responds(folder: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(folder / "pyswarm.holder")) == 0 and bool(client.recv(32))


def task_with(*mounts: Mount) -> Task:
    return Task(id="1", spec=TaskSpec(container=ContainerSpec(mounts=mounts)))


async def test_killed_holder_is_restarted_and_the_next_daemon_adopts_the_socket(sockets):
    path = await sockets.provide(Kind.API)
    first = holder(sockets)
    os.kill(first, signal.SIGKILL)
    await eventually("a new holder", lambda: holder(sockets) not in (0, first))
    await eventually("the new holder listens", lambda: holder_responds(sockets.folder))
    await sockets.close()
    following = SocketHolders(sockets.folder)
    await following.adopt()
    await following.close()
    assert following.is_open(path)


async def test_holder_outlives_a_daemon_that_ends_during_its_start(sockets):
    read_end, write_end = os.pipe()
    os.close(read_end)
    with socket.create_server(str(sockets.folder / "a.sock"), family=socket.AF_UNIX) as listener:
        command = [sys.executable, socket_holder.__file__, sockets.folder / "pyswarm.holder", str(listener.fileno())]
        process = await asyncio.create_subprocess_exec(*command, stdout=write_end, pass_fds=[listener.fileno()])
    os.close(write_end)
    await eventually("the holder listens", lambda: holder_responds(sockets.folder))
    process.kill()
    await process.wait()


async def test_deleted_socket_is_created_again(sockets):
    first = await sockets.provide(Kind.API)
    first.unlink()
    assert (await sockets.provide(Kind.API)).is_socket()
    assert not sockets.is_open(first)


async def test_engine_is_not_asked_to_create_a_missing_socket(sockets, tmp_path):
    mount = Mount(MountType.BIND, str(tmp_path / "d.sock"), "/d", True, bind=BindOptions(create_mountpoint=True))
    task = await SocketMounts({Kind.DISCOVERY: tmp_path / "d.sock"}, sockets).replace(task_with(mount))
    assert task.spec.container.mounts == (
        Mount(MountType.BIND, str(await sockets.provide(Kind.DISCOVERY)), "/d", True),
    )


async def test_mount_that_would_cover_the_hosts_socket_is_refused(sockets, tmp_path: Path):
    folder = Mount(MountType.BIND, str(tmp_path), "/run", bind=BindOptions(propagation="rshared"))
    file = Mount(MountType.BIND, str(tmp_path / "docker.sock"), "/var/run/docker.sock")
    with pytest.raises(TaskError, match="inside the shared mount /run"):
        await SocketMounts({Kind.ENGINE: tmp_path / "docker.sock"}, sockets).replace(task_with(folder, file))
