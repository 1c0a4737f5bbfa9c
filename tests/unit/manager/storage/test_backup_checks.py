"""A backup counts only if it can be read without the volume's home. The volume `data` is on the node a."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Node, NodeState, Placement, Role, VolumeAction
from core.model import VolumeJobKind as Job
from core.settings.volumes import BackupState
from manager.storage.volumes.backup_checks import MOST_READERS
from manager.storage.volumes.homes import backup_state
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using
from tests.support.metrics import volume_values

MISSING = {"is_done": True, "error": "there is no repository"}
ON_A = "lies in /backups/data on a, and no other node has read it"


@pytest.fixture
def cluster():
    made = VolumeCluster()
    made.add_target()
    made.db = made.deploy(using(mount(backup="offsite every=1d"), placement=Placement(("node.id==a",))))
    constrain(made)
    return made


def constrain(cluster, *constraints):
    spec = cluster.service(cluster.db.id).spec
    cluster.update(cluster.db.id, replace(spec, task=replace(spec.task, placement=Placement(constraints))))
    cluster.follow()


def readers(cluster):
    return [node_id for node_id, _ in cluster.jobs(Job.CHECK_BACKUP)]


def state(cluster):
    return backup_state(cluster.volume())


def test_node_of_another_version_reads_no_backup(cluster):
    cluster.change_node("b", other_version_since=1)
    back_up(cluster)
    assert readers(cluster) == ["c"]


def test_home_of_another_version_makes_its_backup_after_its_upgrade(cluster):
    back_up(cluster)
    cluster.change_node("a", other_version_since=1)
    cluster.wait(2 * 24 * 3600)
    assert not cluster.volume().backup.run_id
    cluster.change_node("a", other_version_since=0)
    assert cluster.volume().backup.run_id


def test_backup_that_no_other_node_finds_does_not_count_until_one_reads_it(cluster):
    back_up(cluster)
    assert state(cluster) is BackupState.UNCHECKED
    for reader in "bc":
        assert readers(cluster) == [reader]
        cluster.respond(Job.CHECK_BACKUP, **MISSING)
    assert f"does not count: it {ON_A} (c: there is no repository)" in cluster.problems(cluster.db)
    assert (volume_values(cluster)["backup_unreadable"], volume_values(cluster)["backup_data_timestamp_seconds"]) == (
        1,
        0,
    )
    assert not readers(cluster)
    cluster.wait(31)
    cluster.respond(Job.CHECK_BACKUP)
    assert (state(cluster), cluster.problems(cluster.db), readers(cluster)) == (BackupState.READABLE, "", [])
    assert volume_values(cluster)["backup_data_timestamp_seconds"] == cluster.volume().backup.data_at / SECOND


def test_advice_on_a_lost_home_says_where_the_backup_lies_instead_of_advising_the_restore(cluster):
    back_up(cluster)
    cluster.set_state("a", NodeState.DOWN)
    assert "which no other node has read yet, with `pyswarm volume restore" in cluster.problems(cluster.db)
    for _ in "bc":
        cluster.respond(Job.CHECK_BACKUP, **MISSING)
    assert "volume restore" not in cluster.problems(cluster.db)
    assert f"UTC {ON_A}" in cluster.problems(cluster.db)
    cluster.command(VolumeAction.RESTORE, node_is_off=True)
    cluster.respond(Job.RESTORE, **MISSING)
    assert cluster.volume().transfer.error.startswith(f"there is no repository. The backup {ON_A}")


@pytest.mark.parametrize(("node", "expected"), [("b", BackupState.READABLE), ("a", BackupState.UNREADABLE)])
def test_restore_on_another_node_makes_the_backup_count(cluster, node, expected):
    back_up(cluster)
    for _ in "bc":
        cluster.respond(Job.CHECK_BACKUP, **MISSING)
    newest = cluster.volume().newest_snapshot
    cluster.command(VolumeAction.RESTORE, new_name="trial", node=node)
    cluster.respond(Job.RESTORE, is_done=True, data_at=newest.at, snapshots=(newest,))
    assert state(cluster) is expected


def test_node_that_has_read_a_backup_checks_the_next_one_and_restores_it(cluster):
    back_up(cluster)
    cluster.respond(Job.CHECK_BACKUP, **MISSING)
    cluster.respond(Job.CHECK_BACKUP)
    cluster.wait(1)
    cluster.command(VolumeAction.BACKUP)
    back_up(cluster, "bbbb")
    assert (readers(cluster), state(cluster)) == (["c"], BackupState.READABLE)
    cluster.respond(Job.CHECK_BACKUP)
    cluster.set_state("a", NodeState.DOWN)
    cluster.command(VolumeAction.RESTORE, node_is_off=True)
    ((node_id, job),) = cluster.jobs(Job.RESTORE)
    assert (node_id, job.data_at) == ("c", cluster.volume().snapshots[-1].at)


def test_backup_is_checked_again_when_the_volume_moves_to_its_reader(cluster):
    back_up(cluster)
    cluster.respond(Job.CHECK_BACKUP)
    cluster.command(VolumeAction.MOVE, node="b")
    cluster.finish_move()
    assert readers(cluster) == ["a"]


@pytest.mark.parametrize("is_remote", [False, True])
def test_backup_of_the_only_node_counts_if_it_is_on_another_machine(cluster, is_remote):
    for node_id in "bc":
        cluster.write(lambda tx, node_id=node_id: tx.delete(Node, node_id))
    back_up(cluster)
    assert readers(cluster) == ["a"]
    cluster.respond(Job.CHECK_BACKUP, is_done=True, is_remote=is_remote)
    assert state(cluster) is (BackupState.READABLE if is_remote else BackupState.UNREADABLE)
    assert (ON_A in cluster.problems(cluster.db)) != is_remote


def test_reader_that_goes_down_is_replaced_without_an_alarm(cluster):
    back_up(cluster)
    cluster.set_state("b", NodeState.DOWN)
    assert (readers(cluster), cluster.problems(cluster.db)) == (["c"], "")


def test_only_a_few_of_many_nodes_try(cluster):
    for name in "defgh":
        node = cluster.node("b")
        cluster.put_node(replace(node, id=name, description=replace(node.description, hostname=name)))
    back_up(cluster)
    for _ in range(MOST_READERS):
        cluster.respond(Job.CHECK_BACKUP, **MISSING)
    assert (readers(cluster), state(cluster)) == ([], BackupState.UNREADABLE)


def test_worker_that_cannot_run_the_service_does_not_get_the_secret(cluster):
    constrain(cluster, "node.id==a")
    cluster.change_node("c", role=Role.MANAGER)
    back_up(cluster)
    assert readers(cluster) == ["c"]
    cluster.respond(Job.CHECK_BACKUP, **MISSING)
    assert (readers(cluster), state(cluster)) == ([], BackupState.UNREADABLE)


@pytest.mark.parametrize("is_shared", [True, False])
def test_backup_on_the_only_manager_counts_if_a_worker_without_the_secret_sees_its_file(cluster, is_shared):
    constrain(cluster, "node.id==a")
    cluster.change_node("a", role=Role.MANAGER)
    back_up(cluster)
    assert readers(cluster) == ["a"]
    cluster.respond(Job.CHECK_BACKUP)
    ((node_id, job),) = cluster.jobs(Job.CHECK_BACKUP)
    assert (node_id, job.credentials, job.snapshot) == ("b", b"", "aaaa")
    cluster.respond(Job.CHECK_BACKUP, **MISSING)
    cluster.respond(Job.CHECK_BACKUP, **({} if is_shared else MISSING))
    assert (readers(cluster), state(cluster)) == ([], BackupState.READABLE if is_shared else BackupState.UNREADABLE)


def test_backup_that_its_home_cannot_read_does_not_count_by_its_file(cluster):
    constrain(cluster, "node.id==a")
    back_up(cluster)
    cluster.respond(Job.CHECK_BACKUP, is_done=True, error="the password does not fit")
    assert (readers(cluster), state(cluster)) == ([], BackupState.UNREADABLE)
