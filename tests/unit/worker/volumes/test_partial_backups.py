"""A recovery takes the last backup that has stored all volumes of a task."""

import pytest

from core.model import BackupSnapshot
from worker.volumes.snapshot_choice import without_partial_backups


def snapshots(name: str, times: list[int], *partners: str) -> list[BackupSnapshot]:
    return [BackupSnapshot(f"{name}{at}", at, tag=f"{name}-1", partners=partners) for at in times]


CASES = {
    "complete": (snapshots("wal", [1, 2, 3], "data"), 3),
    "partial twice": (snapshots("wal", [1], "data"), 1),
    "later backup of another cluster": (snapshots("wal", [1, 2], "data") + snapshots("staging", [9], "data"), 2),
    "partner has continued alone": (snapshots("wal", [1], "data") + snapshots("wal", [9]), 3),
    "partner has no backups": ([], 3),
}


@pytest.mark.parametrize("case", CASES)
def test_newest_snapshot_is_dropped_only_if_its_partner_was_never_stored(case):
    wal, newest = CASES[case]
    found = without_partial_backups({"data": snapshots("data", [1, 2, 3], "wal"), "wal": wal})
    assert (found["data"][-1].at, found["wal"]) == (newest, wal)
