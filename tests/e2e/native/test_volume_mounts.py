"""The volumes of native tasks, with real copies and mounts. A plain folder stands for the image's root."""

import asyncio
import os
import stat
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from core.model import ContainerSpec, Mount, MountType, Task, TaskSpec, VolumeOptions
from worker.executor.native.volumes import first_copy
from worker.executor.native.volumes.tasks import TaskVolumes
from worker.task_errors import TaskError

pytestmark = pytest.mark.root

TMPFS = {"type": "tmpfs", "device": "tmpfs", "o": "size=1m,noexec"}


class Node:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.volumes = TaskVolumes(folder)
        self.rootfs = folder / "rootfs"
        self.tasks: list[Path] = []
        (self.rootfs / "data/sub").mkdir(parents=True)
        (self.rootfs / "data/sub/file").write_text("from the image")

    async def mount(self, source: str = "db", target: str = "/data", **options: object) -> Path:
        """Give a new task the volume, and return the path that its container would bind."""
        mount = Mount(MountType.VOLUME, source, target, volume=VolumeOptions(**options))
        task = Task(id=f"task{len(self.tasks)}", spec=TaskSpec(container=ContainerSpec(mounts=(mount,))))
        self.tasks.append(folder := self.folder / "containers" / task.id)
        await self.volumes.create(task)
        return (await self.volumes.mount(task, {}, folder, self.rootfs))[target]


@pytest.fixture
async def node(tmp_path) -> AsyncIterator[Node]:
    found = Node(tmp_path)
    yield found
    for folder in found.tasks:
        await TaskVolumes(tmp_path).unmount(folder)  # as a new daemon does it
    assert str(tmp_path) not in await asyncio.to_thread(Path("/proc/self/mountinfo").read_text)
    assert not list(tmp_path.glob("volume-mounts/*"))


def listing(folder: Path) -> dict[str, tuple[int, ...]]:
    found = {str(path.relative_to(folder)): path.lstat() for path in (folder, *folder.rglob("*"))}
    return {name: (each.st_uid, each.st_gid, each.st_mode, each.st_nlink) for name, each in found.items()}


@pytest.mark.parametrize(("source", "options"), [("db", {}), ("", {}), ("db", TMPFS)])
async def test_ten_tasks_each_see_a_complete_copy_with_owners_and_modes(node, source, options) -> None:
    data = node.rootfs / "data"
    os.link(data / "sub/file", data / "hard")
    (data / "link").symlink_to("/etc/shadow")
    os.mkfifo(data / "fifo")
    os.setxattr(data / "hard", "trusted.test", b"1")
    for path, mode in ((data, 0o1750), (data / "hard", 0o4711)):
        os.chown(path, 999, 998)
        path.chmod(mode)

    async def start() -> None:
        path = await node.mount(source, driver_options=options)
        assert listing(path) == listing(data)
        assert os.getxattr(path / "hard", "trusted.test") == b"1"

    await asyncio.gather(*(start() for _ in range(10)))


async def test_only_an_empty_volume_is_filled_and_it_stays_the_same_folder(node) -> None:
    path = await node.mount(no_copy=True)
    inode = path.stat().st_ino  # a running container has this folder
    assert not os.listdir(path)
    await node.mount()
    assert (path.stat().st_ino, os.listdir(path)) == (inode, ["sub"])
    (path / "sub/file").unlink()
    await node.mount()
    assert not os.listdir(path / "sub")


async def test_empty_folder_of_the_image_gives_its_owner_and_mode(node) -> None:
    (node.rootfs / "empty").mkdir(mode=0o700)
    os.chown(node.rootfs / "empty", 999, 998)
    assert listing(await node.mount(target="/empty")) == listing(node.rootfs / "empty")
    assert stat.S_IMODE((await node.mount("other", "/missing")).stat().st_mode) == 0o755


async def test_next_task_completes_an_interrupted_copy(node, monkeypatch) -> None:
    (node.rootfs / "data/second").touch()

    def move_one(complete: Path, folder: Path) -> None:
        (complete / "second").rename(folder / "second")
        raise OSError("killed")

    with monkeypatch.context() as patch:
        patch.setattr(first_copy, "_move_in", move_one)
        with pytest.raises(TaskError):
            await node.mount()
    assert listing(await node.mount()) == listing(node.rootfs / "data")


async def test_links_of_an_image_do_not_copy_files_of_the_host(node, tmp_path) -> None:
    (tmp_path / "host").mkdir()
    (tmp_path / "host/secret").touch()
    for name, target in {"absolute": tmp_path / "host", "relative": "../host", "inside": "/../data"}.items():
        (node.rootfs / name).symlink_to(target)
        assert os.listdir(await node.mount(name, f"/{name}")) == (["sub"] if name == "inside" else [])


async def test_subpath_stays_inside_the_volume_and_cannot_be_replaced_after_its_check(node, tmp_path) -> None:
    whole = await node.mount()
    (whole / "out").symlink_to(tmp_path)
    for subpath in ("missing", "out", "../../../rootfs"):
        with pytest.raises(TaskError, match=f"does not contain the subpath {subpath}"):
            await node.mount(subpath=subpath)
    part, file = await node.mount(subpath="sub"), await node.mount(subpath="sub/file")
    (whole / "sub").rename(whole / "old")
    (whole / "sub").symlink_to("/")
    assert (os.listdir(part), file.read_text()) == (["file"], "from the image")


async def test_tasks_share_a_mounted_file_system_until_the_last_one_ends(node) -> None:
    first = await node.mount(driver_options=TMPFS)
    (first / "written").touch()
    second = await node.mount()  # an existing volume keeps its options
    await node.volumes.unmount(node.tasks[0])
    assert (second / "written").exists()
    assert os.statvfs(second).f_flag & os.ST_NOEXEC
    await node.volumes.unmount(node.tasks[1])
    assert not (await node.mount() / "written").exists()


async def test_removal_keeps_the_data_of_a_bound_folder(node) -> None:
    path = await node.mount(driver_options={"type": "none", "o": "bind,ro", "device": str(node.rootfs / "data")})
    assert os.statvfs(path).f_flag & os.ST_RDONLY
    await node.volumes.named.remove("db", lambda: None)
    assert not os.listdir(node.volumes.named.path)
    assert (node.rootfs / "data/sub/file").exists()


async def test_errors_name_the_volume_and_no_password(node) -> None:
    with pytest.raises(TaskError, match=r"volume db at /data: cannot mount //a/b .* check the volume's") as caught:
        await node.mount(driver_options={"type": "unknown", "device": "//a/b", "o": "password=hunter2"})
    assert "hunter2" not in str(caught.value)
    with pytest.raises(TaskError, match="invalid name"):
        await node.mount("../escape")
