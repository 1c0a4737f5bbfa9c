"""A node checks and creates paths."""

import asyncio
import threading
from pathlib import Path

import pytest

from core.model import NodeVolumes, PathKind, PathOrder, PathState
from worker import paths
from worker.paths import PathWatch, check_path, filesystem_type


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
