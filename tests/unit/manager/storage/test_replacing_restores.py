"""A restore into another volume that exists never harms the source or its snapshots."""

import pytest

from core.errors import AlreadyExists, InvalidArgument
from core.model import BackupSnapshot, VolumeAction
from core.model import VolumeJobKind as Job
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using


@pytest.fixture
def cluster() -> VolumeCluster:
    cluster = VolumeCluster()
    cluster.add_target()
    cluster.deploy(using(mount(backup="offsite every=1h keep=24h")))
    back_up(cluster)
    cluster.deploy(using(mount("copy", backup="offsite every=1h keep=1"), name="staging"))
    cluster.respond(Job.BACKUP, "copy", is_done=True, data_at=cluster.now)
    return cluster


def test_copy_is_backed_up_into_its_own_repository_and_owns_no_snapshot_of_the_source(cluster: VolumeCluster):
    source = cluster.volume()
    cluster.command(VolumeAction.RESTORE, new_name="copy", replaces=True)
    ((node_id, restore),) = cluster.jobs(Job.RESTORE)
    assert (node_id, restore.name, restore.repository) == (cluster.volume("copy").node_id, "copy", "/backups/data")
    cluster.respond(Job.RESTORE, is_done=True, snapshots=(BackupSnapshot("aaaa", 1, tag=source.data_tag),))
    cluster.follow()

    ((_, backup),) = cluster.jobs(Job.BACKUP)
    assert (backup.name, backup.repository, backup.tag == source.data_tag) == ("copy", "/backups/copy", False)
    assert (cluster.volume("copy").generation, cluster.volume("copy").snapshots) == (2, ())
    assert cluster.volume() == source


@pytest.mark.parametrize("replaces", [False, True])
def test_id_of_the_source_is_refused(cluster: VolumeCluster, replaces: bool):
    with pytest.raises(InvalidArgument, match="is volume data itself"):
        cluster.command(VolumeAction.RESTORE, new_name=cluster.volume().id, replaces=replaces)


def test_id_of_an_existing_volume_is_no_new_name(cluster: VolumeCluster):
    with pytest.raises(AlreadyExists):
        cluster.command(VolumeAction.RESTORE, new_name=cluster.volume("copy").id)
