"""A recovered cluster restores its volumes by itself, and gives new nodes the labels of former ones."""

from dataclasses import replace

import pytest

from core.model import BackupSnapshot, NodeSpec, NodeVolumes, Placement, Role, Service, Volume, VolumeAction, VolumeJob
from core.model import VolumeJobKind as Job
from core.settings.backup_credentials import for_repository
from core.settings.retention import Retention
from manager.dispatcher.nodes import Machine, register
from manager.server.recovery import recover, with_first_node
from manager.storage.volumes import problems
from tests.support.memory.stage import make_node
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using
from worker.volumes.snapshot_choice import choose_snapshot


class Lost(VolumeCluster):
    """`db` has the volumes `data` and `log`, and needs the label of the node a."""

    def __init__(self) -> None:
        super().__init__()
        self.add_target()
        self.set_cluster(spec=replace(self.store.cluster.spec, backup="offsite"))
        self.change_node("a", spec=NodeSpec(labels={"disk": "ssd"}))
        self._description = self.node("a").description
        mounts = (mount(name, backup="offsite", placement="prefer") for name in ("data", "log"))
        self.db = self.deploy(using(*mounts, placement=Placement(("node.labels.disk==ssd",))))
        back_up(self)

    def recover(self, hostname: str, is_trial: bool = False) -> None:
        newest = BackupSnapshot("bbbb", self.now + 1, tag=self.volume().data_tag)
        listed = {"data": [*self.volume().snapshots, newest], "log": []}
        first = replace(make_node("first"), role=Role.MANAGER, description=None)
        self.write(lambda tx: with_first_node(tx, first, self.now))
        self.write(lambda tx: recover(tx, "/moved", b"RESTIC_PASSWORD=new", self.now, listed, is_trial, self.now))
        self.change_leader()
        self.connect("first", hostname)

    def connect(self, node_id: str, hostname: str) -> None:
        if self.store.node(node_id) is None:
            self.put_node(replace(make_node(node_id), description=None))
        description = replace(self._description, hostname=hostname)
        self.write(lambda tx: register(tx, node_id, description, Machine(addr="192.0.2.1"), self.now))
        self.change_node(node_id, volumes=NodeVolumes())
        self.wait(5)


@pytest.fixture
def cluster():
    return Lost()


def test_volumes_wait_for_a_suitable_node_and_are_restored_there_together(cluster):
    cluster.recover("new")
    assert (cluster.jobs(Job.RESTORE), cluster.only_task(cluster.db).node_id) == ([], "")
    assert "new: it cannot run db" in problems.of_volume(cluster.store, cluster.volume(), cluster.now)[0]
    cluster.connect("second", "a")
    assert (cluster.node("second").spec.labels, cluster.store.cluster.former_nodes) == ({"disk": "ssd"}, ())
    jobs = {(node_id, job.repository, job.credentials, job.without_lock) for node_id, job in cluster.jobs(Job.RESTORE)}
    secrets = {name: for_repository(b"RESTIC_PASSWORD=new", name) for name in ("data", "log")}
    assert jobs == {("second", f"/moved/{name}", secret, True) for name, secret in secrets.items()}
    cluster.respond(Job.RESTORE, "data")
    cluster.follow()
    assert cluster.running(cluster.db.id) == [], "even with `prefer`, no task starts without `log`"
    cluster.respond(Job.RESTORE, "log")
    cluster.follow()
    assert [task.node_id for task in cluster.running(cluster.db.id)] == ["second"]


def test_failed_restore_is_repeated_until_the_user_cancels_it(cluster):
    cluster.recover("a")
    cluster.respond(Job.RESTORE, is_done=True, error="the server is down")
    assert "is tried again: the server is down" in " ".join(
        problems.of_volume(cluster.store, cluster.volume(), cluster.now)
    )
    cluster.wait(11)
    assert len(cluster.jobs(Job.RESTORE)) == 2
    cluster.command(VolumeAction.CANCEL)
    cluster.wait(3600)
    assert [job.name for _, job in cluster.jobs(Job.RESTORE)] == ["log"]


def test_trial_has_no_service_and_makes_no_backup(cluster):
    real_id = cluster.volume().id
    cluster.recover("spare", is_trial=True)
    assert cluster.volume().id != real_id
    cluster.respond(Job.RESTORE)
    cluster.follow()
    cluster.wait(30 * 24 * 3600)
    assert (list(cluster.store.all(Service)), cluster.jobs(Job.BACKUP)) == ([], [])
    assert (cluster.store.cluster.spec.backup, cluster.store.cluster.spec.backup_check) == ("", 0)
    assert cluster.volume().is_installed


def test_each_recovery_has_a_later_generation_and_knows_the_newest_backup():
    earlier, later = Lost(), Lost()
    later.wait(60)
    for cluster in (earlier, later):
        cluster.recover("a")
        cluster.respond(Job.RESTORE)
    assert later.volume().generation > earlier.volume().generation
    assert [snapshot.id for snapshot in later.volume().snapshots] == ["aaaa", "bbbb"]


def test_restored_cluster_and_its_original_neither_expire_nor_restore_each_others_backups(cluster):
    original, original_tag = cluster.volume(), cluster.store.cluster.backup_tag
    cluster.wait(60)
    cluster.recover("a")
    assert cluster.store.cluster.backup_tag != original_tag
    inherited = cluster.volume().snapshots[0]
    assert {job.tag for _, job in cluster.jobs(Job.RESTORE) if job.name == "data"} == {original.data_tag}
    cluster.respond(Job.RESTORE)
    cluster.follow()
    cluster.command(VolumeAction.BACKUP)
    (tag,) = (job.tag for _, job in cluster.jobs(Job.BACKUP) if job.name == "data")
    of_copy = BackupSnapshot("cccc", cluster.now, tag=tag)
    of_original = BackupSnapshot("dddd", cluster.now + 1, tag=original.data_tag)
    stored = (inherited, of_copy, of_original)
    assert Retention(tag, {"last": 1}).expired(stored, cluster.now) == []
    assert Retention(original.data_tag, {"last": 1}).expired(stored, cluster.now) == [inherited]
    assert choose_snapshot(stored[:2], VolumeJob(tag=original.data_tag), cluster.now) == inherited

    cluster.respond(Job.BACKUP, is_done=True, data_at=of_copy.at, snapshots=stored)
    assert cluster.volume().own_snapshots == [inherited, of_copy]
    assert cluster.volume().has_data_of(inherited)
    assert "another cluster also backs up a volume data" in cluster.problems(cluster.db)
    cluster.command(VolumeAction.RESTORE, alone=True)
    ((_, job),) = cluster.jobs(Job.RESTORE)
    assert choose_snapshot(stored, job, cluster.now) == of_copy


def test_volume_owns_the_snapshots_of_each_earlier_cluster_up_to_its_restore():
    volume = Volume("v", cluster_restores=(10, 20))
    times = {"v-1": 10, "v.10-1": 20, "v.20-1": 30, "v.15-1": 0, "w-1": 0}
    for tag, last in times.items():
        owned = [at for at in range(1, 31) if volume.owns(BackupSnapshot(at=at, tag=tag))]
        assert max(owned, default=0) == last, tag
