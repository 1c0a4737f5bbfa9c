"""Snapshots that a target has lost are an error, until they return or an admin accepts the loss."""

import pytest

from core.model import BackupSnapshot, VolumeAction
from core.model import VolumeJobKind as Job
from core.settings.retention import MAX_SNAPSHOTS
from manager.finding import Severity
from manager.storage import targets
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using

HOUR = 3600


def cluster_with(plan):
    cluster = VolumeCluster()
    cluster.add_target()
    cluster.deploy(using(mount(backup=f"offsite every=1h {plan}")))
    back_up(cluster, "aaaa")
    cluster.wait(HOUR)
    back_up(cluster, "bbbb")
    cluster.wait(HOUR)
    return cluster


def end_backup(cluster, *others):
    new = BackupSnapshot(str(cluster.now), cluster.now, tag=cluster.volume().data_tag)
    cluster.respond(Job.BACKUP, is_done=True, data_at=cluster.now, snapshots=(*others, new))
    cluster.wait(HOUR)


def errors(cluster):
    return [item.message for item in targets.of_targets(cluster.store, cluster.now) if item.severity is Severity.ERROR]


@pytest.mark.parametrize(("plan", "left", "count"), [("", 0, 2), ("", 1, 1), ("keep=24h", 0, 2), ("keep=2", 0, 1)])
def test_error_outlasts_further_backups_until_the_loss_is_accepted(plan, left, count):
    cluster = cluster_with(plan)
    end_backup(cluster, *cluster.volume().snapshots[2 - left :])
    end_backup(cluster, *cluster.volume().snapshots)
    (error,) = errors(cluster)
    assert error.startswith(f"backups of volume data have vanished from offsite: {count} snapshot")
    cluster.write(lambda tx: targets.accept_loss(tx, "offsite"))
    end_backup(cluster, *cluster.volume().snapshots)
    assert errors(cluster) == []


def test_expired_and_unlisted_snapshots_are_no_loss():
    cluster = cluster_with("keep=2")
    end_backup(cluster, cluster.volume().snapshots[-1])
    end_backup(cluster, *(BackupSnapshot(str(number), number, tag="other-1") for number in range(1, MAX_SNAPSHOTS)))
    assert errors(cluster) == []


def test_snapshots_of_earlier_data_may_be_deleted_by_hand():
    cluster = cluster_with("")
    cluster.command(VolumeAction.FORGET)
    cluster.follow()
    end_backup(cluster)
    assert errors(cluster) == []


def test_check_finds_the_loss_and_the_return_of_the_snapshots():
    cluster = cluster_with("")
    known = cluster.volume().snapshots
    cluster.write(lambda tx: targets.record_listing(tx, "t", "data", known[:1], (), cluster.now))
    assert errors(cluster) == [], "a backup has ended during the listing"
    cluster.write(lambda tx: targets.record_listing(tx, "t", "data", known, (), cluster.now))
    assert len(errors(cluster)) == 1
    cluster.write(lambda tx: targets.record_listing(tx, "t", "data", known, known, cluster.now))
    assert errors(cluster) == []
