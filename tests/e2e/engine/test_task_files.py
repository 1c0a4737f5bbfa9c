"""Tests the files with a task's secrets and configs. Each task has its own tmpfs for these files."""

import asyncio
import os
import stat
import subprocess
from collections.abc import Awaitable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from core.ids import new_id
from core.model import (
    Config,
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    FileTarget,
    Hook,
    MountType,
    NodeDescription,
    RunOptions,
    Secret,
    SecretReference,
    SecretSpec,
    Task,
    TaskSpec,
    TaskState,
)
from tests.support.data.tasks import make_task
from tests.support.servers.engine import PrivateEngine
from tests.support.servers.engine_node import node_on
from worker.executor import tmpfs
from worker.executor.files import TaskFiles, clear
from worker.executor.payload import expand_payload
from worker.executor.secrets_and_configs import SecretsAndConfigs
from worker.task_errors import TaskError, TemporaryError

pytestmark = pytest.mark.lab

SECRET = Secret(id="s1", spec=SecretSpec(name="one", data=b"hidden words" * 1000))
CONFIG = Config(id="c1", spec=ConfigSpec(name="two", data=b"on {{.Node.Hostname}}"))
TEMPLATE = Config(id="t1", spec=replace(CONFIG.spec, name="three", templating="golang"))
CONTAINER = ContainerSpec(
    secrets=(SecretReference("s1", "one", FileTarget("/a/../b", "1000", "50", 0o440)),),
    configs=(ConfigReference("c1", "two", FileTarget("two")),),
)


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path / "mounts"
    clear(tmp_path / "mounts")


@pytest.fixture
def secrets_and_configs() -> SecretsAndConfigs:
    available = SecretsAndConfigs()
    available.replace([SECRET, CONFIG, TEMPLATE])
    return available


@pytest.fixture
def files(folder: Path, secrets_and_configs: SecretsAndConfigs) -> TaskFiles:
    return TaskFiles(folder, secrets_and_configs)


def task_with(container: ContainerSpec = CONTAINER) -> Task:
    return replace(make_task(new_id()), spec=TaskSpec(container=container))


async def host_root() -> tuple[int, int]:
    """Return the user id and group id that the container's root user has on the host.

    Both are 0, as with an engine without `--userns-remap`.
    """
    return 0, 0


def provide(files: TaskFiles, task: Task) -> Awaitable[None]:
    async def expand(item, available) -> bytes:
        return expand_payload(item, task, NodeDescription(hostname="host-1"), available)

    return files.provide(task, expand, host_root)


async def never(item, available) -> bytes:
    raise AssertionError("there is no template")


def findmnt(place: Path, column: str) -> str:
    """Return a column of findmnt for the mount at `place`."""
    return subprocess.run(["findmnt", "-no", column, place], capture_output=True, text=True).stdout.strip()


def names_in(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir()) if folder.exists() else []


def file_details(path: Path) -> tuple[bytes, int, int, int]:
    """Return the file's data, mode, user id and group id."""
    found = path.stat()
    return path.read_bytes(), stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid


async def test_tmpfs_is_read_only_and_private_to_root(files: TaskFiles, folder: Path) -> None:
    task = task_with()
    await provide(files, task)
    place = folder / task.id
    assert findmnt(place, "FSTYPE") == "tmpfs"
    assert file_details(place / "0") == (SECRET.spec.data, 0o440, 1000, 50)
    assert file_details(place / "1") == (CONFIG.spec.data, 0o444, 0, 0)
    for path in (place, folder):
        assert (stat.S_IMODE(path.stat().st_mode), path.stat().st_uid) == (0o700, 0)
    with pytest.raises(OSError, match="Read-only"):
        (place / "2").write_bytes(b"x")
    assert os.statvfs(place).f_blocks * os.statvfs(place).f_bsize < 20_000, (
        "the tmpfs must not be much larger than its files"
    )
    assert {"nosuid", "nodev", "noexec", "ro"} <= set(findmnt(place, "OPTIONS").split(","))


async def test_files_have_numbers_as_names_and_are_mounted_at_their_targets(files: TaskFiles, folder: Path) -> None:
    task = task_with()
    await provide(files, task)
    assert [(mount.source, mount.target) for mount in files.binds(task)] == [
        (f"{folder}/{task.id}/0", "/b"),
        (f"{folder}/{task.id}/1", "/two"),
    ]
    assert all((mount.type, mount.read_only) == (MountType.BIND, True) for mount in files.binds(task))
    assert names_in(folder / task.id) == ["0", "1"]


async def test_task_without_secrets_and_configs_has_no_mount(files: TaskFiles, folder: Path) -> None:
    task = task_with(ContainerSpec())
    await provide(files, task)
    assert files.binds(task) == []
    assert names_in(folder) == []


async def test_complete_mount_is_kept_and_an_incomplete_one_is_replaced(files: TaskFiles, folder: Path) -> None:
    task = task_with()
    await provide(files, task)
    device = (folder / task.id).stat().st_dev
    await provide(files, task)
    assert (folder / task.id).stat().st_dev == device
    half = task_with()
    (folder / half.id).mkdir()
    tmpfs.mount(folder / half.id, 4096, 1)
    (folder / half.id / "0").write_bytes(b"half")
    await provide(files, half)
    assert (folder / half.id / "0").read_bytes() == SECRET.spec.data


async def test_removed_files_leave_no_mount(files: TaskFiles, folder: Path) -> None:
    task = task_with()
    await provide(files, task)
    await files.remove(task.id)
    assert names_in(folder) == []
    await files.remove(task.id)
    await files.remove("../..")


async def test_only_a_permanent_error_removes_the_files(files: TaskFiles, folder: Path) -> None:
    for error, left in ((TemporaryError("busy"), 1), (TaskError("no image"), 0)):
        task = task_with(ContainerSpec(configs=(ConfigReference("c1", "two"),)))
        with suppress(type(error)):
            async with files.provided(task, never, host_root):
                assert task.id in names_in(folder)
                raise error
        assert len(names_in(folder)) == left
        clear(folder)


async def test_sweep_removes_the_files_of_unknown_tasks(files: TaskFiles, folder: Path, secrets_and_configs) -> None:
    kept, left = task_with(), task_with()
    await provide(files, kept)
    await provide(files, left)
    (folder / "not mounted").mkdir()
    again = TaskFiles(folder, secrets_and_configs)
    again.sweep([kept.id])
    await provide(again, kept)
    assert names_in(folder) == [kept.id]


async def test_error_mentions_the_removed_secret(folder: Path) -> None:
    available = SecretsAndConfigs()
    available.replace([CONFIG])
    with pytest.raises(TaskError, match=r"^secret one was removed"):
        await provide(TaskFiles(folder, available), task_with())
    assert names_in(folder) == []


async def test_task_waits_until_the_leader_has_sent_the_secrets(folder: Path) -> None:
    available = SecretsAndConfigs()
    task = task_with()
    providing = asyncio.ensure_future(provide(TaskFiles(folder, available), task))
    await asyncio.sleep(0.1)
    assert not providing.done()
    available.replace([SECRET, CONFIG])
    await providing
    assert (folder / task.id / "0").exists()


async def test_template_is_expanded(files: TaskFiles, folder: Path) -> None:
    container = ContainerSpec(configs=(ConfigReference("t1", "three"), ConfigReference("c1", "two")))
    task = task_with(container)
    await provide(files, task)
    assert (folder / task.id / "0").read_bytes() == b"on host-1"
    assert (folder / task.id / "1").read_bytes() == CONFIG.spec.data


async def test_task_fails_if_its_files_cannot_be_mounted(tmp_path: Path, secrets_and_configs) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(TaskError, match=r"cannot be mounted: .*; the daemon must run as root"):
        await provide(TaskFiles(tmp_path / "file", secrets_and_configs), task_with())


async def test_task_id_with_a_path_is_refused(files: TaskFiles, folder: Path) -> None:
    task = replace(task_with(), id="../x")
    with pytest.raises(TaskError, match="invalid task id"):
        await provide(files, task)
    assert names_in(folder) == []


@pytest.fixture
def shared_folder(tmp_path: Path) -> Iterator[Path]:
    """Return a folder. Engines that are started later also see new mounts in this folder."""
    subprocess.run(["mount", "--bind", tmp_path, tmp_path], check=True)
    subprocess.run(["mount", "--make-shared", tmp_path], check=True)
    yield tmp_path
    subprocess.run(["umount", "--recursive", tmp_path], check=True)


async def test_files_have_the_requested_owners_in_the_container_with_userns_remap(
    shared_folder: Path, secrets_and_configs: SecretsAndConfigs
) -> None:
    container = ContainerSpec(
        image="busybox",
        args=("sh", "-c", "stat -c %u:%g /run/secrets/mine /hers; cat /run/secrets/mine"),
        configs=(ConfigReference("c1", "two", FileTarget("/hers", "1000", "50", 0o440)),),
        secrets=(SecretReference("s2", "mine", FileTarget("mine", "0", "0", 0o400)),),
    )
    secrets_and_configs.replace([CONFIG, Secret(id="s2", spec=SecretSpec(name="mine", data=b"hidden\n"))])
    engine = PrivateEngine("--userns-remap nobody:nogroup")
    try:
        async with node_on(engine, files=TaskFiles(shared_folder / "mounts", secrets_and_configs)) as node:
            task = replace(task_with(container), desired_state=TaskState.RUNNING)
            await node.run(task)
            assert (await node.until(task, TaskState.COMPLETE)).err == ""
            assert await node.log(task) == [b"0:0\n", b"1000:50\n", b"hidden\n"]
            await node.worker.remove_everything()
    finally:
        engine.close()


async def test_error_of_a_hook_has_its_output_without_secrets(
    shared_folder: Path, secrets_and_configs: SecretsAndConfigs
) -> None:
    hook = Hook(("sh", "-c", "echo cannot log in with $(cat /run/secrets/mine); exit 1"))
    container = ContainerSpec(
        image="busybox",
        args=("sleep", "1000"),
        stop_grace_period=0,
        secrets=(SecretReference("s2", "mine", FileTarget("mine")),),
        run_options=RunOptions(post_start=(hook,)),
    )
    secrets_and_configs.replace([Secret(id="s2", spec=SecretSpec(name="mine", data=b"hidden\n"))])
    engine = PrivateEngine()
    try:
        async with node_on(engine, files=TaskFiles(shared_folder / "mounts", secrets_and_configs)) as node:
            status = await node.run(replace(task_with(container), desired_state=TaskState.RUNNING))
            assert status.err.endswith("ended with exit code 1: cannot log in with ***")
            await node.worker.remove_everything()
    finally:
        engine.close()
