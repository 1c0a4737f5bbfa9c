"""A node that leaves its cluster names the copies of volumes that stay on its disk."""

from pathlib import Path

import pytest

from core.model import CopyKind
from pyswarm.daemon.config import DaemonConfig
from pyswarm.daemon.node.leaving import remaining_copies
from pyswarm.daemon.node.state import StateDir
from tests.support.fakes.fake_engine import FakeEngine
from worker.volumes.disk import Disk
from worker.volumes.engine import VolumesFolder
from worker.volumes.rules import Marker


@pytest.mark.programs("du", "ionice")
async def test_each_folder_of_copies_is_named_with_its_size(tmp_path: Path) -> None:
    (tmp_path / "volumes").mkdir()
    disk = Disk(VolumesFolder(tmp_path / "volumes"))
    state = StateDir(tmp_path / "state")
    async with FakeEngine(tmp_path / "engine.sock").serving() as engine:
        engine.responses["/info"] = {"DockerRootDir": str(tmp_path)}
        config = DaemonConfig(state.path, tmp_path / "socket", engine.url, "", "", "human", "info")
        assert await remaining_copies(config, state) == []
        for name, copy_id in (("db", "a"), ("db", "b"), ("discarded", "a")):
            (disk.begin(name, copy_id, CopyKind.SET_ASIDE, 0) / "data/file").write_bytes(b"x" * (1 << 20))
        disk.discard("discarded", "a")
        disk.data("shop_data").mkdir(parents=True)
        disk.mark("shop_data", Marker("id", 1))
        home, trash, db = await remaining_copies(config, state)
    state.close()
    assert "stays on this node: shop_data." in home
    assert trash.startswith("1.0")
    assert db.startswith("2.0")
    assert f"MiB of a volume's copies stay in {tmp_path}/pyswarm-copies/db: delete" in db
