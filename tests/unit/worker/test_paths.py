"""A node checks and creates paths."""

import asyncio
import threading
from dataclasses import replace
from pathlib import Path

import pytest
import uvloop

from core.linux.filesystems import filesystem_type, mount_point_of
from core.model import (
    ContainerSpec,
    Mount,
    MountType,
    NodeVolumes,
    PathKind,
    PathOrder,
    PathState,
    RestartPolicy,
    Task,
    TaskSpec,
    VolumeOptions,
)
from tests.support.data.path_specs import mounting
from worker import paths
from worker.executor import NoVolumeGuard
from worker.paths import MountGuard, PathGuard, PathWatch, check_path
from worker.task_errors import TaskError, TemporaryError
from worker.volumes import mount_points
from worker.volumes.engine import EngineVolume
from worker.volumes.mount_points import MountPoints

LOOP = uvloop.Loop
BIND = {"type": "none", "o": "rw,bind"}


class Disk:
    """A folder that counts as a mount point while `is_mounted`. tests/e2e/stacks/test_late_disk.py has real ones."""

    def __init__(self, folder: Path) -> None:
        self.point, self.data = folder / "disk", folder / "disk/data"
        self.data.mkdir(parents=True)
        (self.data / "stray").write_text("1")
        self.is_mounted = True
        self.records = folder / "records"

    def mount_point_of(self, path: Path) -> Path:
        return self.point if self.is_mounted and path.is_relative_to(self.point) else Path("/")

    async def volume(self, name: str) -> EngineVolume | None:
        return EngineVolume(name, bound_path=str(self.data)) if name == "external" else None

    def guard(self) -> MountGuard:
        """Return the guard of a daemon that has just started."""
        return MountGuard(NoVolumeGuard(), MountPoints(self.records), self)

    def task(self, kind: str = "bind") -> Task:
        link = self.point.with_name("link")
        if not link.is_symlink():
            link.symlink_to(self.data)
        options = VolumeOptions(driver_options=BIND | {"device": str(self.data)})
        mount = {
            "bind": Mount(MountType.BIND, str(self.data), "/in"),
            "link": Mount(MountType.BIND, str(link), "/in"),
            "volume": Mount(MountType.VOLUME, "new", "/in", volume=options),
            "external": Mount(MountType.VOLUME, "external", "/in"),
        }[kind]
        return Task(spec=TaskSpec(ContainerSpec(mounts=(mount,))))


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Disk:
    found = Disk(tmp_path)
    monkeypatch.setattr(mount_points, "mount_point_of", found.mount_point_of)
    return found


def new_watch(folder: Path) -> PathWatch:
    return PathWatch(MountPoints(folder.with_name(f"{folder.name}-records")))


def kind_of(path: Path, creates: bool = False) -> PathKind:
    return check_path(PathOrder(path=str(path), creates=creates)).kind


def test_folder_with_only_a_placeholder_is_empty(tmp_path: Path) -> None:
    assert kind_of(tmp_path / "data") is PathKind.MISSING
    (tmp_path / ".gitkeep").touch()
    assert kind_of(tmp_path) is kind_of(tmp_path / ".gitkeep") is PathKind.EMPTY
    (tmp_path / "rows").write_text("1")
    assert kind_of(tmp_path) is kind_of(tmp_path / "rows") is PathKind.CONTENT
    assert kind_of(tmp_path / "rows" / "below") is PathKind.MISSING


def test_folder_is_created_with_its_parents(tmp_path: Path) -> None:
    assert kind_of(tmp_path / "a/b", creates=True) is PathKind.EMPTY
    assert [(tmp_path / name).stat().st_mode & 0o777 for name in ("a", "a/b")] == [0o755, 0o755]


def test_failed_creation_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    state = check_path(PathOrder(path=f"{tmp_path}/file/data", creates=True))
    assert (state.kind, state.error) == (PathKind.UNKNOWN, f"cannot create {tmp_path}/file/data: Not a directory")


def test_filesystem_type_is_read_from_mountinfo() -> None:
    text = "2 1 8:1 / / rw - ext4 /dev/sda1 rw\n25 2 0:52 / /mnt/a\\040b rw shared:9 - nfs4 nas:/export rw\n"
    assert [filesystem_type(text, mount_id) for mount_id in ("2", "25", "3")] == ["ext4", "nfs4", ""]


async def test_blocked_check_does_not_delay_other_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    unblocked = threading.Event()

    def check(order: PathOrder) -> PathState:
        if order.path_id == "lost":
            unblocked.wait()
        return check_path(order)

    monkeypatch.setattr(paths, "check_path", check)
    monkeypatch.setattr(paths, "TIMEOUT", 0.05)
    monkeypatch.setattr(paths, "INTERVAL", 0.01)
    watch, reports = new_watch(tmp_path), asyncio.Queue[NodeVolumes]()
    watch.offer((PathOrder("lost", 1, str(tmp_path)), PathOrder("new", 1, f"{tmp_path}/new")), reports.put_nowait)
    watch.report_volumes(NodeVolumes())

    async def reported(*kinds: PathKind) -> None:
        while tuple(state.kind for state in (await reports.get()).paths) != kinds:
            pass

    running = asyncio.create_task(watch.run())
    async with asyncio.timeout(30):
        await reported(PathKind.UNKNOWN, PathKind.MISSING)
        (tmp_path / "new").mkdir()
        await reported(PathKind.UNKNOWN, PathKind.EMPTY)
        unblocked.set()
        await reported(PathKind.CONTENT, PathKind.EMPTY)
    running.cancel()


@pytest.mark.parametrize("is_home", [True, False])
@pytest.mark.parametrize("has_mount_point", [True, False])
async def test_task_does_not_start_on_a_folder_that_has_lost_its_data(
    tmp_path: Path, is_home: bool, has_mount_point: bool
) -> None:
    folder, watch = tmp_path / "data", new_watch(tmp_path)
    (folder / "rows").mkdir(parents=True)
    data = check_path(PathOrder(path=str(folder)))
    watch.offer((PathOrder("id", 1, str(folder), data=data, is_home=is_home),), lambda _: None)
    guard, task = PathGuard(NoVolumeGuard(), watch, lambda: True), Task(slot=1, spec=mounting(f"{folder}/").task)
    folder.rename(tmp_path / "disk")
    if has_mount_point:
        folder.mkdir()
    for check in (guard.before_create, guard.before_start):
        with pytest.raises(TaskError, match="does not have its data on this node"):
            await check(task)
    if not is_home:
        await guard.before_start(Task(spec=task.spec))  # a global service uses each node's own folder
    assert folder.exists() == has_mount_point
    (tmp_path / "disk").rename(folder)
    await guard.before_start(task)
    (folder / "rows").rmdir()  # the service itself has deleted its files
    await guard.before_start(task)


async def test_resumed_task_starts_on_an_empty_folder_only_with_a_manager(tmp_path: Path) -> None:
    task = Task(slot=1, spec=mounting(str(tmp_path), "/run/missing.sock").task)
    alone, connected = (PathGuard(NoVolumeGuard(), new_watch(tmp_path), lambda has=has: has) for has in (False, True))
    with pytest.raises(TemporaryError, match="waiting for a manager"):
        await alone.before_start(task)
    await connected.before_start(task)
    (tmp_path / "rows").touch()
    await alone.before_start(task)


@pytest.mark.parametrize("path", ["/proc", "/proc/self/fd", "/proc/uptime", "/proc/missing/below"])
def test_mount_point_is_found_for_folders_files_and_missing_paths(path: str) -> None:
    assert mount_point_of(Path(path)) == Path("/proc")


@pytest.mark.parametrize("kind", ["bind", "link", "volume", "external"])
async def test_task_waits_for_the_disk_of_its_path_despite_stray_files(disk: Disk, kind: str) -> None:
    task = disk.task(kind)
    await disk.guard().before_start(task)
    disk.is_mounted = False
    guard = disk.guard()
    for check in (guard.before_create, guard.before_start):
        with pytest.raises(TemporaryError, match=f"waits for the disk at {disk.point}:"):
            await check(task)
    disk.is_mounted = True
    await guard.before_start(task)


@pytest.mark.parametrize(
    ("is_network", "slot", "attempts", "error"),
    [
        (True, 1, 0, TaskError),
        (False, 1, 0, TemporaryError),
        (True, 0, 0, TemporaryError),
        (True, 1, 3, TemporaryError),
    ],
    ids=["replica on a share", "local disk", "global", "limited attempts"],
)
async def test_task_gives_up_its_node_only_if_another_may_have_the_share(
    disk: Disk, monkeypatch: pytest.MonkeyPatch, is_network: bool, slot: int, attempts: int, error: type[Exception]
) -> None:
    monkeypatch.setattr(mount_points, "is_on_network", lambda path: is_network)
    task = Task(slot=slot, spec=replace(disk.task().spec, restart=RestartPolicy(max_attempts=attempts)))
    await disk.guard().before_create(task)
    disk.is_mounted = False
    with pytest.raises(error, match="waits for the disk"):
        await disk.guard().before_create(task)


async def test_deleting_the_named_file_ends_the_wait_for_good(disk: Disk) -> None:
    await disk.guard().remember([disk.task()])
    disk.is_mounted = False
    guard = disk.guard()
    with pytest.raises(TemporaryError) as caught:
        await guard.before_start(disk.task())
    (record,) = disk.records.iterdir()
    assert f"delete {record} " in str(caught.value)
    record.unlink()
    await guard.before_start(disk.task())
    await disk.guard().before_start(disk.task())


async def test_path_may_move_to_another_mount_below_the_former_one(disk: Disk) -> None:
    await disk.guard().before_start(disk.task())
    disk.point = disk.data
    assert MountPoints(disk.records).check(str(disk.data)) is None


async def test_task_starts_if_the_mount_point_cannot_be_recorded(disk: Disk) -> None:
    disk.records.touch()
    await disk.guard().before_start(disk.task())


async def test_watch_reports_the_missing_disk_and_creates_no_folder_on_its_mount_point(disk: Disk) -> None:
    await disk.guard().before_start(disk.task())
    disk.is_mounted = False
    watch, reports = PathWatch(MountPoints(disk.records)), asyncio.Queue[NodeVolumes]()
    watch.offer((PathOrder("id", 1, f"{disk.point}/new", creates=True),), reports.put_nowait)
    watch.report_volumes(NodeVolumes())
    running = asyncio.create_task(watch.run())
    while not (states := (await reports.get()).paths):
        pass
    running.cancel()
    assert (states[0].kind, f"the disk at {disk.point}" in states[0].error) == (PathKind.UNKNOWN, True)
    assert not (disk.point / "new").exists()
