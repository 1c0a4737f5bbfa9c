"""The migration for backup targets whose check has failed under version 0.4.0."""

from dataclasses import replace

import pytest

from core.model import BackupSnapshot, BackupTarget, BackupTargetSpec, Volume, VolumeRuns, VolumeSpec
from manager.state_migrations.targets import add_failed_repositories
from manager.storage.targets import parts_to_check
from tests.support.memory.migrating import migrate, stored, written_by

FAILED = BackupTarget("t", spec=BackupTargetSpec("nas"), check=VolumeRuns(failures=1))
VOLUMES = [
    Volume(name, spec=VolumeSpec(name), backup=VolumeRuns(place="nas"), snapshots=(BackupSnapshot(),)) for name in "ab"
]


def test_next_check_reads_all_data() -> None:
    store = migrate(stored(FAILED, *VOLUMES))
    assert parts_to_check(store, store.get(BackupTarget, "t")) == {"a": "1/1", "b": "1/1"}


@pytest.mark.parametrize("target", [replace(FAILED, check=VolumeRuns()), replace(FAILED, failed_repositories=("a",))])
def test_other_targets_are_not_written(target: BackupTarget) -> None:
    assert written_by(add_failed_repositories, stored(target, *VOLUMES)) == []
