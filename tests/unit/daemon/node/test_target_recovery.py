from pathlib import Path

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.event_loop import EventLoop
from manager.storage.targets import CLUSTER_REPOSITORY
from pyswarm.daemon.node.state import StateDir
from pyswarm.daemon.node.target_recovery import read_plan
from pyswarm.daemon.node_api import RecoveryRequest
from tests.support.servers.repositories import CREDENTIALS, damage_snapshot, new_repository
from worker.volumes.restic import Repository

LOOP = EventLoop


@pytest.mark.programs("restic")
async def test_recovery_takes_no_older_backup_for_a_damaged_one(tmp_path: Path) -> None:
    folder = tmp_path / "nas" / CLUSTER_REPOSITORY
    repository = Repository(new_repository(folder), CREDENTIALS, tmp_path / "cache")
    (tmp_path / "data").mkdir()
    old, new = [await repository.back_up(tmp_path / "data", "cluster", at * SECOND, 0) for at in (1, 2)]
    damage_snapshot(folder, new)
    with pytest.raises(
        FailedPrecondition, match=rf"cannot be read \({new}\)\. Choose another with --snapshot:\s+{old}"
    ):
        await read_plan(StateDir(tmp_path / "state"), RecoveryRequest(str(folder.parent), CREDENTIALS))
