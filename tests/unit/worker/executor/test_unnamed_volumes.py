"""How a node passes on the folders of unnamed volumes. tests/e2e/volumes/test_unnamed.py has real containers."""

import asyncio
import io
import os
import shutil
import tarfile
import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND, WallClock
from core.model import (
    ContainerSpec,
    LocalState,
    LocalVolume,
    Mount,
    MountType,
    NodeVolumes,
    Task,
    TaskSpec,
    VolumeHome,
    VolumeJob,
    VolumeOrders,
)
from core.settings.ready import START_PERIOD
from core.settings.stops import StopReason
from core.settings.unnamed_volumes import is_unnamed, unnamed_name
from worker.executor.containers import Container, UnnamedFolders
from worker.executor.unnamed_volumes import KEEP_TIME, UnnamedVolumes
from worker.task_errors import TemporaryError
from worker.volumes.disk import Disk
from worker.volumes.engine import EngineVolume, VolumeContainer, VolumesFolder
from worker.volumes.reconciler import VolumeReconciler
from worker.volumes.rules import is_obsolete
from worker.volumes.storage import LocalStorage

NAME = "web.1.data.unnamed"
HOME = VolumeHome("id", NAME, 1, is_home=True, has_data=True)
JOB = VolumeJob(volume_id="id", name=NAME, generation=1)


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
        return VolumesFolder(self._root, (os.getuid(), os.getgid()))

    async def volumes(self):
        return []

    async def volume(self, name):
        return EngineVolume(name) if (self._root / name).exists() else None

    async def create(self, name, labels):
        (self._root / name / "_data").mkdir(parents=True)

    async def containers(self, name):
        return []

    async def containers_of_folder(self, data):
        container = self._containers[data.parent.name]
        is_running = container.started and not container.ended.done()
        return [VolumeContainer(container.id, container.id, container.id, is_running)]

    async def order(self, home: VolumeHome) -> NodeVolumes:
        """Let a reconciler apply the order, and return its report."""
        reports = []
        reconciler = VolumeReconciler(self.storage, {}, WallClock())
        reconciler.offer(VolumeOrders(homes=(home,)), reports.append)
        await reconciler._check()
        return reports[-1]

    async def give_home(self, task: Task) -> None:
        await self.unnamed._report(task, self._containers[task.id])
        assert (await self.order(HOME)).named(NAME) == LocalVolume(NAME, "id", 1)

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


@pytest.mark.parametrize("has_ended", [False, True])
async def test_volume_gets_its_home_while_its_task_runs_or_afterwards(node, has_ended):
    first = await node.start_and_write("code:1")
    if has_ended:
        await node.end(first)
    await node.give_home(first)
    assert node.has_upload(first) != has_ended
    assert (await node.storage.folder(JOB) / "upload").exists()
    assert await node.storage.containers(NAME) == ([] if has_ended else [first.id])

    (await node.find(first.id)).end(137)
    second = await node.start("code:2", service_id="deployed again")
    assert node.has_upload(second)
    assert await node.storage.folder(JOB) == node.data(second)
    await node.end(second)
    shutil.rmtree(node.data(second).parent)
    assert (await node.storage.folder(JOB) / "upload").exists()
    assert await node.storage.on_disk(Disk.copies) == []


async def test_data_stays_in_place_while_it_is_copied(node):
    task = await node.start_and_write("db:1")
    await node.give_home(task)
    with node.storage.hold(NAME), pytest.raises(TemporaryError, match="is being copied"):
        await node.end(task)
    assert node.has_upload(task)
    await node.end(task)
    assert not node.has_upload(task)


async def test_volume_is_missing_once_its_container_was_removed_with_it(node):
    task = await node.start_and_write("db:1")
    await node.give_home(task)
    shutil.rmtree(node.data(task).parent)
    assert (await node.order(replace(HOME, is_installed=True))).named(NAME).state is LocalState.MISSING


async def test_former_home_sets_the_data_aside_after_the_end_of_its_task(node):
    task = await node.start_and_write("db:1")
    await node.give_home(task)
    moved = VolumeHome("id", NAME, 2)
    assert not (await node.order(moved)).copies
    (await node.find(task.id)).end(0)
    report = await node.order(moved)
    assert (report.volumes, report.unnamed, [copy.name for copy in report.copies]) == ((), (), [NAME])
    assert not node.has_upload(await node.start("db:1"))


async def test_forgotten_volume_gets_the_files_of_the_image(node):
    first = await node.start_and_write("code:1")
    await node.give_home(first)
    await node.end(first)
    await node.order(VolumeHome("id", NAME, 2, is_home=True))
    second = await node.start("code:2")
    assert [path.name for path in node.data(second).iterdir()] == ["module"]
    assert await node.storage.folder(replace(JOB, generation=2)) == node.data(second)


async def test_named_volume_takes_over_the_data(node):
    task = await node.start_and_write("db:1")
    await node.give_home(task)
    named = VolumeHome("other", "uploads", 2, is_home=True, has_data=True, origin=NAME)
    await node.order(named)
    assert node.has_upload(task)
    await node.end(task)
    await node.order(named)
    assert (await node.storage.data("uploads") / "upload").exists()
    assert await node.storage.on_disk(Disk.unnamed_homes) == []


async def test_data_that_an_earlier_version_has_left_no_longer_expires_and_passes_on(node):
    await node.end(await node.start_and_write("db:1"))
    copies = (await node.folder()).path.parent / "pyswarm-copies"
    (copies / NAME).rename(copies / "web.1.data")
    (copy,) = await node.storage.on_disk(Disk.copies)
    assert not is_obsolete(copy, None, 0, copy.at + 2 * KEEP_TIME)
    assert node.has_upload(await node.start("db:1"))


def test_each_path_has_its_own_name():
    names = {unnamed_name("web", 1, path) for path in ("/a/b", "/a-b", "/a.b", "/ä/b", "/x" * 80, "/x" * 90)}
    assert len(names) == 6
    assert all(map(is_unnamed, names))
