"""What a check of a backup target downloads after a failure."""

from dataclasses import replace

import pytest

from core.model import BackupSnapshot, BackupTarget, BackupTargetSpec, Volume, VolumeRuns, VolumeSpec
from manager.state.store import Store
from manager.storage.targets import REQUESTED, CheckFailure, checked, parts_to_check

TARGET = BackupTarget("t", spec=BackupTargetSpec("nas"))
TIMEOUT = CheckFailure("a", "no response")
DAMAGE = CheckFailure("a", "it has errors", is_damage=True)


@pytest.fixture
def view():
    tx = Store().transaction()
    for name in "ab":
        tx.create(Volume(name, spec=VolumeSpec(name), backup=VolumeRuns(place="nas"), snapshots=(BackupSnapshot(),)))
    return tx


@pytest.mark.parametrize(
    ("results", "parts"),
    [
        pytest.param([[TIMEOUT]], {"a": "1/8"}, id="timeout"),
        pytest.param([[DAMAGE]], {"a": "1/1"}, id="damage"),
        pytest.param([[DAMAGE], [TIMEOUT]], {"a": "1/1"}, id="a timeout does not hide damage"),
        pytest.param([[DAMAGE], []], {"a": "2/8", "b": "2/8"}, id="repaired"),
        pytest.param([[DAMAGE]] * 10, {"a": "1/1", "b": "2/8"}, id="lasting damage does not end the other checks"),
    ],
)
def test_next_check_reads_only_what_it_must(view, results, parts):
    target = TARGET
    for failures in results:
        target = checked(view, target, failures, now=1)
    assert parts_to_check(view, target) == parts


def test_all_is_read_on_request(view):
    assert parts_to_check(view, replace(TARGET, check=VolumeRuns(run_id=REQUESTED))) == {"a": "1/1", "b": "1/1"}
