"""How a node passes on the folders of unnamed volumes. tests/e2e/volumes/test_unnamed.py has real containers."""

import asyncio
import io
import os
import tarfile
import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND, WallClock
from core.model import ContainerSpec, Mount, MountType, Task, TaskSpec
from core.settings.ready import START_PERIOD
from core.settings.stops import StopReason
from worker.executor.containers import Container, UnnamedFolders
from worker.executor.unnamed_volumes import KEEP_TIME, UnnamedVolumes
from worker.task_errors import TemporaryError
from worker.volumes.disk import Disk
from worker.volumes.engine import VolumesFolder
from worker.volumes.rules import is_obsolete
from worker.volumes.storage import LocalStorage


class Node:
    """A backend whose containers have one unnamed volume. Images named `code:*` have a file there."""

    def __init__(self, root: Path) -> None:
        self._root = root / "volumes"
        self._root.mkdir()
        self._containers: dict[str, Container] = {}
        self._images: dict[str, str] = {}
        self.storage = LocalStorage(self, WallClock(), images=None, puller=None)
        self.unnamed = UnnamedVolumes(self, self.storage)

    async def folder(self):
        return VolumesFolder(self._root)

    async def find(self, task_id):
        return self._containers.get(task_id)

    async def unnamed_folders(self, container):
        now = time.time_ns()
        return UnnamedFolders({"/data": self.data(container)}, self._images[container.id], now - SECOND, now)

    async def pack_image_folder(self, container, path, write):
        if self._images[container.id].startswith("code:"):
            archive = io.BytesIO()
            with tarfile.open(fileobj=archive, mode="w") as tar:
                tar.add(__file__, "module")
            write(archive.getvalue())

    def data(self, item: Task | Container) -> Path:
        return self._root / item.id / "_data"

    async def start(self, image: str, service_id: str = "s", mounts: tuple[Mount, ...] = ()) -> Task:
        spec = TaskSpec(ContainerSpec(image, mounts=mounts), service_labels={START_PERIOD: "5m"})
        task = Task(f"t{len(self._images)}", service_id=service_id, service_name="web", slot=1, spec=spec)
        container = self._containers[task.id] = Container(task.id)
        self._images[task.id] = image
        self.data(task).mkdir(parents=True)
        if image.startswith("code:"):
            (self.data(task) / "module").write_text(image)
            os.utime(self.data(task) / "module", (0, 0))
        self.unnamed.register(task)
        await self.unnamed.before_start(task, container)
        container.started = True
        await asyncio.sleep(0.02)  # the times of files have the resolution of the kernel's tick
        return task

    async def start_and_write(self, image: str, name: str = "upload") -> Task:
        task = await self.start(image)
        (self.data(task) / name).parent.mkdir(exist_ok=True)
        (self.data(task) / name).write_text("data")
        return task

    async def end(self, task: Task, was_stopped: bool = True) -> None:
        self._containers[task.id].end(0)
        await self.unnamed.after_end(task, self._containers[task.id], was_stopped)

    def has_upload(self, task: Task) -> bool:
        return (self.data(task) / "upload").exists()


@pytest.fixture
async def node(tmp_path):
    yield (node := Node(tmp_path))
    await node.storage.close()


async def test_next_task_gets_the_data_even_before_the_crashed_one_is_cleaned_up(node):
    first = await node.start_and_write("db:1")
    (await node.find(first.id)).end(137)
    assert node.has_upload(await node.start("db:2"))
    assert await node.storage.on_disk(Disk.copies) == []


async def test_file_with_an_old_modification_time_is_passed_on(node):
    first = await node.start_and_write("code:1")
    os.utime(node.data(first) / "upload", (0, 0))
    await node.end(first)
    assert node.has_upload(await node.start("code:1"))


async def test_running_task_keeps_its_data(node):
    first = await node.start_and_write("db:1")
    assert not node.has_upload(await node.start("db:1"))
    assert node.has_upload(first)


async def test_new_service_of_the_same_name_starts_empty(node):
    await node.end(await node.start_and_write("db:1"))
    assert not node.has_upload(await node.start("db:1", service_id="other"))


async def test_new_image_gets_its_own_files_and_a_revert_gets_the_data(node):
    await node.end(await node.start_and_write("code:1"))
    second = await node.start("code:2")
    assert ((node.data(second) / "module").read_text(), node.has_upload(second)) == ("code:2", False)
    await node.end(second)
    assert node.has_upload(await node.start("code:1"))


async def test_cache_beside_the_files_of_the_image_is_not_kept(node):
    await node.end(await node.start_and_write("code:1", ".cache/entry"))
    assert await node.storage.on_disk(Disk.copies) == []


@pytest.mark.parametrize("was_stopped", [True, False])
async def test_data_expires_after_a_change_but_not_while_its_host_is_off(node, was_stopped):
    await node.end(await node.start_and_write("db:1"), was_stopped)
    (copy,) = await node.storage.on_disk(Disk.copies)
    assert not is_obsolete(copy, None, 0, copy.at + KEEP_TIME - 1)
    assert is_obsolete(copy, None, 0, copy.at + KEEP_TIME) == was_stopped


async def test_next_daemon_knows_the_written_volume_at_once(node):
    task = await node.start_and_write("db:1")
    reported = asyncio.Event()
    node.storage.on_change = reported.set
    with node.unnamed.watched(task, await node.find(task.id)):
        await reported.wait()
    (volume,) = Disk(await node.folder()).unnamed().values()
    assert (volume.target, volume.is_written) == ("/data", True)


@pytest.mark.parametrize(
    ("image", "names", "is_snapshot"),
    [
        ("redis:8", ["dump.rdb", "temp-17.rdb"], True),
        ("redis:8", ["dump.rdb", "appendonlydir/appendonly.aof.1.incr.aof"], False),
        ("redis:8", ["orders.rdb"], False),
        ("blog:1", ["dump.rdb"], False),
    ],
)
async def test_default_files_of_redis_are_snapshots_and_pass_on(node, image, names, is_snapshot):
    first = await node.start_and_write(image, names[-1])
    (node.data(first) / names[0]).write_text("data")
    await node.end(first)
    (copy,) = await node.storage.on_disk(Disk.copies)
    assert copy.unnamed.is_snapshot == is_snapshot
    assert (node.data(await node.start(image)) / names[0]).exists()


async def test_snapshot_is_watched_for_other_files(node, monkeypatch):
    async def next_report() -> list[bool]:
        await changes.get()
        return [volume.is_snapshot for volume in (await node.storage.on_disk(Disk.unnamed)).values()]

    changes = asyncio.Queue()
    monkeypatch.setattr("worker.executor.unnamed_volumes._LONGEST_PAUSE", 0.01)
    task = await node.start_and_write("redis:8", "dump.rdb")
    node.storage.on_change = lambda: changes.put_nowait(None)
    with node.unnamed.watched(task, await node.find(task.id)):
        assert await next_report() == [True]
        (node.data(task) / "appendonly.aof").touch()
        assert await next_report() == [False]


@pytest.mark.parametrize(("target", "is_reported"), [("/data/db/", False), ("/etc/mongod.conf", True)])
async def test_empty_volume_of_a_database_does_not_count_if_its_data_is_in_a_bind_mount(node, target, is_reported):
    task = await node.start("mongo:8", mounts=(Mount(MountType.BIND, "/srv/db", target),))
    await node.unnamed._report(task, await node.find(task.id))
    assert bool(await node.storage.on_disk(Disk.unnamed)) == is_reported


async def test_replacement_on_a_returned_node_waits_for_the_data(node):
    first = await node.start_and_write("db:1")
    node.unnamed.update(replace(first, stop_reason=StopReason.NODE_DOWN))
    with pytest.raises(TemporaryError, match="waits for the stop"):
        await node.start("db:1")
    await node.end(first)
    assert node.has_upload(await node.start("db:1"))


@pytest.mark.parametrize("reason", [StopReason.SERVICE_STOPPED, StopReason.NODE_DOWN])
async def test_data_of_a_stopped_service_or_a_lost_node_does_not_expire(node, reason):
    await node.end(replace(await node.start_and_write("db:1"), stop_reason=reason))
    (copy,) = await node.storage.on_disk(Disk.copies)
    assert not is_obsolete(copy, None, 0, copy.at + 2 * KEEP_TIME)
