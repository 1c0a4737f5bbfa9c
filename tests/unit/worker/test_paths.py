"""A node checks and creates paths."""

import asyncio
import threading
from pathlib import Path

import pytest
import uvloop

from core.linux.filesystems import filesystem_type
from core.model import NodeVolumes, PathKind, PathOrder, PathState, Task
from tests.support.data.path_specs import mounting
from worker import paths
from worker.executor import NoVolumeGuard
from worker.paths import PathGuard, PathWatch, check_path
from worker.task_errors import TaskError, TemporaryError

LOOP = uvloop.Loop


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
    watch, reports = PathWatch(), asyncio.Queue[NodeVolumes]()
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
    folder, watch = tmp_path / "data", PathWatch()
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
    alone, connected = (PathGuard(NoVolumeGuard(), PathWatch(), lambda has=has: has) for has in (False, True))
    with pytest.raises(TemporaryError, match="waiting for a manager"):
        await alone.before_start(task)
    await connected.before_start(task)
    (tmp_path / "rows").touch()
    await alone.before_start(task)
