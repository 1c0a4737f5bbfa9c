"""Which snapshot a restore takes from a repository that two clusters use."""

import pytest

from core.model import BackupSnapshot, VolumeJob
from core.model.volumes import LATEST
from worker.volumes.interfaces import VolumeError
from worker.volumes.snapshot_choice import are_of_one_cluster, choose_snapshot

EARLIER = BackupSnapshot("aaaa1111", 1, tag="production-1")
OWN = BackupSnapshot("aaaa2222", 2, tag="production-2")
STAGING = BackupSnapshot("bbbb3333", 3, tag="staging-1")
ALL = [EARLIER, OWN, STAGING]
NOW = 4
AHEAD = BackupSnapshot("cccc4444", 10**18, tag="production-2")


@pytest.mark.parametrize(
    ("snapshots", "job", "expected"),
    [
        pytest.param(ALL, VolumeJob(snapshot=LATEST, tag="production-1"), OWN, id="own"),
        pytest.param(ALL, VolumeJob(snapshot=LATEST, volume_id="production"), OWN, id="earlier leader"),
        pytest.param(ALL, VolumeJob(snapshot="BBBB", tag="production-1"), STAGING, id="named"),
        pytest.param([OWN, AHEAD], VolumeJob(snapshot=LATEST, tag="production-2"), OWN, id="wrong clock then"),
        pytest.param([OWN, AHEAD], VolumeJob(tag="production-2", data_at=AHEAD.at), AHEAD, id="wrong clock now"),
        pytest.param([EARLIER, OWN], VolumeJob(snapshot=LATEST, volume_id="new"), OWN, id="new cluster"),
    ],
)
def test_snapshot_is_chosen(snapshots, job, expected):
    assert choose_snapshot(snapshots, job, NOW) == expected


@pytest.mark.parametrize(
    ("snapshots", "job", "message"),
    [
        ([STAGING], VolumeJob(snapshot=LATEST, tag="production-1"), "other clusters.* add --from bbbb3333"),
        (ALL, VolumeJob(snapshot=LATEST, volume_id="new"), "--from aaaa2222 .* or --from bbbb3333"),
        ([EARLIER, STAGING], VolumeJob(tag="production-1", data_at=OWN.at), "lacks the newest backup"),
        (ALL, VolumeJob(snapshot="aaaa"), "several snapshots"),
        (ALL, VolumeJob(snapshot="--help"), "has no snapshot --help: see"),
        ([], VolumeJob(snapshot=LATEST), "has no snapshots"),
    ],
)
def test_doubtful_choice_is_refused(snapshots, job, message):
    with pytest.raises(VolumeError, match=message):
        choose_snapshot(snapshots, job, NOW)


@pytest.mark.parametrize(
    ("tags", "is_clear"),
    [
        pytest.param({}, False, id="none"),
        pytest.param({1: "a", 2: "a"}, True, id="one cluster"),
        pytest.param({1: "a", 3: "a.2", 5: "a.4"}, True, id="recovered twice"),
        pytest.param({1: "a", 3: "a", 4: "a.2"}, False, id="the original has continued"),
        pytest.param({3: "a.2", 4: "a"}, False, id="the original is newer"),
        pytest.param({1: "b", 3: "a.2"}, False, id="another cluster"),
    ],
)
def test_recovery_needs_a_choice_if_two_clusters_have_run_at_the_same_time(tags, is_clear):
    assert are_of_one_cluster([BackupSnapshot(at=at, tag=tag) for at, tag in tags.items()]) == is_clear
