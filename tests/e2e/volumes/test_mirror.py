"""The local copy for backups, on XFS and on a disk that is too small."""

import asyncio
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from core.settings.volumes import BACKUP_MODE
from tests.e2e.volumes.backup_node import backup_node_on, is_of_one_moment
from tests.support.data.file_trees import mounted
from tests.support.servers.engine import PrivateEngine
from worker.volumes import local_copy
from worker.volumes.interfaces import VolumeError
from worker.volumes.job_sets import Member
from worker.volumes.mirror import MIRROR

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

DISK_MEGABYTES = 400


@pytest.fixture
def small_engine(request, monkeypatch) -> Iterator[PrivateEngine]:
    """Return an engine on a small filesystem of the kind `request.param`."""
    with tempfile.TemporaryDirectory() as parent, mounted(Path(parent, "disk"), request.param, DISK_MEGABYTES) as disk:
        monkeypatch.setattr(tempfile, "tempdir", str(disk))
        engine = PrivateEngine()
        monkeypatch.undo()
        yield engine
        engine.close()


def fill(path: Path, share: float) -> None:
    """Create a file that takes this share of the free space."""
    path.write_bytes(os.urandom(1 << 20) * int(shutil.disk_usage(path.parent).free * share / (1 << 20)))


@pytest.mark.parametrize("small_engine", ["xfs"], indirect=True)
async def test_reflinks_need_no_space_for_a_second_copy(small_engine, tmp_path):
    async with backup_node_on(small_engine, tmp_path) as home:
        fill(home.data / "in-between", 0.6)
        async with home.mirrors.paused([Member(home.job, home.reports.append)]) as (copy,):
            assert is_of_one_moment(copy.data)
            assert (copy.data / "in-between").read_bytes() == (home.data / "in-between").read_bytes()
        assert await home.node.storage.complete_folder(home.job.name, MIRROR) is None
        assert (await home.back_up()).snapshots
        with pytest.raises(VolumeError, match="must stay free"):  # a team's volume is copied by the confined rsync
            await home.back_up({"io.pyswarm.team": "shop"})


@pytest.mark.parametrize("small_engine", ["ext4"], indirect=True)
async def test_copies_that_do_not_fit_are_refused(small_engine, tmp_path):
    async with backup_node_on(small_engine, tmp_path) as home:
        fill(home.data / "large", 0.6)
        with pytest.raises(VolumeError, match=r"must stay free for the containers.*mode `live` needs no such copy"):
            await home.back_up()
        assert (await home.back_up({BACKUP_MODE: "live"})).snapshots
        with pytest.raises(VolumeError, match="must stay free for the containers"):
            await home.restore()
        assert home.status() == "running"


async def test_copy_is_stopped_when_the_disk_fills_up(tmp_path):
    with mounted(tmp_path / "disk", "tmpfs", 100) as disk, pytest.raises(VolumeError, match="the copy was stopped"):  # noqa: PT012
        async with local_copy.leaving_space(disk, 0):
            fill(disk / "large", 0.95)
            await asyncio.sleep(600)
