"""The leader directs moves, backups, standby copies, restores and removals."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound
from core.model import (
    Availability,
    BackupTarget,
    BackupTargetSpec,
    CopyKind,
    Node,
    NodeState,
    NodeStatus,
    NodeVolumes,
    Placement,
    RestartCondition,
    RestartPolicy,
    Secret,
    ServiceMode,
    TaskState,
    TransferStep,
    Volume,
    VolumeAction,
    VolumeCopy,
    VolumeJobKind,
)
from core.model import VolumeJobKind as Job
from core.settings.backup_credentials import for_repository
from core.settings.labels import STACK
from core.settings.volumes import BACKUP, BACKUP_BEFORE, MOVE_ON_DRAIN
from manager.diagnosis.risks import risks_of
from manager.releases.stopping import stop_services
from manager.storage.volumes import commands, problems
from manager.storage.volumes.orders import orders_for
from manager.transactions import secrets_and_configs
from tests.support.memory.volume_cluster import VolumeCluster, back_up, copy_to_standby, mount, using


@pytest.fixture
def cluster():
    made = VolumeCluster()
    made.add_target()
    return made


def test_move_copies_stops_copies_and_starts(cluster):
    db = cluster.deploy(using(restart=RestartPolicy(RestartCondition.NONE)))
    old, target = cluster.only_task(db), cluster.other_node()
    cluster.command(VolumeAction.MOVE, node=target)
    assert [(node_id, job.kind) for node_id, job in cluster.jobs()] == [(target, Job.RECEIVE)]
    cluster.respond(Job.RECEIVE, is_ready=True)
    assert cluster.only_task(db) == old
    cluster.respond(Job.PRECOPY)
    cluster.change_leader()
    cluster.wait(3600)
    assert cluster.task(old.id).desired_state is TaskState.SHUTDOWN
    assert not cluster.jobs(Job.FINAL_COPY)
    cluster.report(old.id, TaskState.SHUTDOWN)
    assert (cluster.only_task(db).node_id, cluster.volume().node_id) == ("", old.node_id)
    cluster.respond(Job.FINAL_COPY)
    assert (cluster.only_task(db).node_id, cluster.volume().generation, cluster.jobs()) == (target, 2, [])
    assert orders_for(cluster.store, old.node_id).homes == ()
    cluster.report_volumes(target, volumes=(replace(cluster.node(old.node_id).volumes.volumes[0], generation=2),))
    assert orders_for(cluster.store, old.node_id).homes[0].was_moved


def test_volumes_of_one_task_move_together(cluster):
    cluster.deploy(using(mount(), mount("log")))
    cluster.deploy(using(mount("log"), mount("more"), name="other"))
    target = cluster.other_node()
    cluster.command(VolumeAction.MOVE, node=target)
    cluster.respond(Job.RECEIVE, is_ready=True)
    cluster.respond(Job.PRECOPY, "data")
    assert cluster.volume().transfer.step is TransferStep.COPYING
    cluster.finish_move()
    assert {volume.node_id for volume in cluster.store.all(Volume)} == {target}


@pytest.mark.parametrize("fault", ["error", "target", "cancel"])
def test_failed_move_starts_the_task_on_the_source_again(cluster, fault):
    db = cluster.deploy(using())
    home, target = cluster.volume().node_id, cluster.other_node()
    cluster.command(VolumeAction.MOVE, node=target)
    cluster.respond(Job.RECEIVE, is_ready=True)
    cluster.respond(Job.PRECOPY)
    cluster.follow()
    if fault == "error":
        cluster.respond(Job.FINAL_COPY, is_done=True, error="the disk is full")
    elif fault == "target":
        cluster.set_state(target, NodeState.DOWN)
    else:
        cluster.command(VolumeAction.CANCEL)
    assert (cluster.only_task(db).node_id, cluster.volume().generation, cluster.jobs()) == (home, 1, [])
    assert ("the move of volume data has failed" in cluster.problems(db)) is (fault != "cancel")
    cluster.command(VolumeAction.CANCEL)
    assert cluster.problems(db) == ""


@pytest.mark.parametrize("is_home", [False, True])
def test_move_between_versions_is_refused(cluster, is_home):
    cluster.deploy(using())
    target = cluster.other_node()
    cluster.change_node(cluster.volume().node_id if is_home else target, other_version_since=1)
    with pytest.raises(FailedPrecondition, match="runs another version"):
        cluster.command(VolumeAction.MOVE, node=target)


def test_move_to_an_unsuitable_node_is_refused(cluster):
    cluster.deploy(using(placement=Placement(constraints=("node.id!=b",))))
    target = next(node_id for node_id in "ac" if node_id != cluster.volume().node_id)
    cluster.change_node(target, description=replace(cluster.node(target).description, volume_features=()))
    with pytest.raises(FailedPrecondition, match="it cannot run db"):
        cluster.command(VolumeAction.MOVE, node="b")
    with pytest.raises(FailedPrecondition, match=r"no node can take volume data.*apt install rsync"):
        cluster.command(VolumeAction.MOVE)


@pytest.mark.parametrize(("policy", "labels"), [("move", {}), ("pin", {MOVE_ON_DRAIN: "true"})])
def test_SCH_03_REP_07_drain_moves_the_volume_and_retries_with_a_pause(cluster, policy, labels):
    db = cluster.deploy(using(mount(placement=policy)))
    task = cluster.only_task(db)
    cluster.set_availability(task.node_id, Availability.DRAIN, labels=labels)
    first = cluster.volume().transfer.to_node
    cluster.respond(Job.RECEIVE, is_done=True, error="the disk is full")
    assert "cannot leave the drained node" in cluster.problems(db)
    cluster.wait(9)
    assert (cluster.only_task(db), cluster.jobs()) == (task, [])
    cluster.wait(2)
    cluster.finish_move()
    assert cluster.only_task(db).node_id not in ("", first, task.node_id)
    assert cluster.problems(db) == ""


def test_backups_follow_their_schedule_and_failures_show(cluster):
    db = cluster.deploy(using(mount(backup="offsite every=1h")))
    ((_, job),) = cluster.jobs()
    assert (job.repository, job.credentials) == ("/backups/data", for_repository(b"RESTIC_PASSWORD=x", "data"))
    back_up(cluster)
    cluster.respond(Job.CHECK_BACKUP)
    cluster.wait(3599)
    assert (cluster.jobs(), cluster.problems(db)) == ([], "")
    cluster.wait(1900)
    assert "the backup of volume data is overdue" in cluster.problems(db)
    cluster.respond(Job.BACKUP, is_done=True, error="the server does not answer")
    assert "has failed (the last good one is of" in cluster.problems(db)
    assert len(cluster.volume().snapshots) == 1
    assert "The next attempt is running" not in cluster.problems(db)
    cluster.wait(30)
    assert "The next attempt is running" in cluster.problems(db)
    back_up(cluster, "bbbb")
    assert cluster.problems(db) == ""


@pytest.mark.parametrize(
    ("image", "kept", "given", "is_reported"),
    [
        ("rabbitmq:4", "0123456789ab", "", True),
        ("rabbitmq:4", "0123456789ab", "0123456789ab", False),
        ("rabbitmq:4", "db-1", "", False),
        ("postgres:17", "0123456789ab", "", False),
    ],
)
def test_backup_that_needs_a_container_id_as_host_name_is_a_problem(cluster, image, kept, given, is_reported):
    spec = using(mount(backup="offsite"))
    container = replace(spec.task.container, image=image, hostname=given)
    db = cluster.deploy(replace(spec, task=replace(spec.task, container=container)))
    cluster.write(lambda tx: tx.change(cluster.volume(), task_hostname=kept))
    assert (f"Give db `hostname: {kept}`" in cluster.problems(db)) is is_reported


def test_backup_to_an_unknown_target_fails(cluster):
    db = cluster.deploy(using(mount(backup="elsewhere")))
    assert "the backup target elsewhere does not exist" in cluster.problems(db)


def test_backup_in_the_mode_stop_replaces_the_task_once(cluster):
    db = cluster.deploy(using(mount(backup="offsite", backup_mode="stop")))
    cluster.respond(Job.BACKUP, is_ready=True)
    cluster.follow()
    cluster.change_leader()
    cluster.follow()
    assert [task.status.state for task in cluster.tasks(db.id)] == [TaskState.SHUTDOWN, TaskState.RUNNING]
    cluster.report_volumes(cluster.volume().node_id, jobs=())  # the node restarts, and repeats the job
    cluster.respond(Job.BACKUP, is_ready=True)
    assert len(cluster.tasks(db.id)) == 3


def test_backup_in_the_mode_stop_fails_at_once_if_it_cannot_stop_all_tasks(cluster):
    db = cluster.deploy(using(mount(backup="offsite", backup_mode="stop")))
    task = cluster.only_task(db)
    cluster.deploy(using(mount(read_only=True), name="reader", mode=ServiceMode.GLOBAL, replicas=None))
    cluster.respond(Job.BACKUP, is_ready=True)
    assert (cluster.jobs(), cluster.only_task(db)) == ([], task)
    assert "but is not bound to it: stop that task first, or set pyswarm.volume.backup-mode" in cluster.problems(db)


@pytest.mark.parametrize("policy", ["pin", "prefer"])
def test_prefer_does_not_abandon_a_volume_that_was_restored_on_another_node(cluster, policy):
    db = cluster.deploy(using(mount("log", placement=policy), mount(backup="offsite", placement="prefer")))
    back_up(cluster)
    target = cluster.other_node()
    cluster.command(VolumeAction.RESTORE, node=target)
    cluster.respond(Job.RESTORE)
    cluster.follow()
    assert (cluster.volume().node_id, cluster.volume().left, cluster.volume("log").left) == (target, None, None)
    assert "Run `pyswarm volume move " in cluster.only_task(db).status.err


def test_data_is_not_replaced_under_a_task_that_is_not_bound_to_it(cluster):
    cluster.deploy(using())
    cluster.deploy(using(mount(read_only=True), name="reader", mode=ServiceMode.GLOBAL, replicas=None))
    home = cluster.volume().node_id
    cluster.report_volumes(home, copies=(VolumeCopy("data", "old"),))
    for action, fields in ((VolumeAction.FORGET, {}), (VolumeAction.ADOPT, {"node": home, "copy_id": "old"})):
        with pytest.raises(FailedPrecondition, match="is not bound to it: stop that task first"):
            cluster.command(action, **fields)


def test_restore_replaces_a_lost_home(cluster):
    db = cluster.deploy(using(mount(backup="offsite")))
    back_up(cluster)
    home, target = cluster.volume().node_id, cluster.other_node()
    cluster.wait(600)
    cluster.change_node(home, status=NodeStatus(NodeState.DOWN, down_since=cluster.now))
    assert "(the changes of 10 minutes are lost)" in cluster.problems(db)
    with pytest.raises(FailedPrecondition, match="--node-is-off"):
        cluster.command(VolumeAction.RESTORE, node=target)
    cluster.command(VolumeAction.RESTORE, node=target, node_is_off=True)
    cluster.respond(Job.RESTORE)
    assert cluster.only_task(db).node_id == target
    (order,) = orders_for(cluster.store, home).homes
    assert (order.is_home, order.was_moved, order.generation) == (False, False, 2)


def test_trial_restore_leaves_the_volume_alone(cluster):
    db = cluster.deploy(using(mount(backup="offsite")))
    back_up(cluster)
    task = cluster.only_task(db)
    cluster.command(VolumeAction.RESTORE, new_name="trial")
    trial = cluster.create(using(mount("trial"), name="trial"))
    assert cluster.jobs(Job.RESTORE)[0][1].repository == "/backups/data"
    cluster.respond(Job.RESTORE, is_done=True, error="wrong password")
    assert "the restore of volume trial has failed" in cluster.only_task(trial).status.err
    cluster.command(VolumeAction.RESTORE, new_name="trial")
    cluster.respond(Job.RESTORE)
    assert (cluster.only_task(db), cluster.only_task(trial).node_id) == (task, cluster.volume("trial").node_id)
    with pytest.raises(AlreadyExists):
        cluster.command(VolumeAction.RESTORE, new_name="trial")


def test_standby_copy_is_promoted_by_hand(cluster):
    db = cluster.deploy(using(mount(standby="30s")))
    home, place = cluster.volume().node_id, copy_to_standby(cluster)
    cluster.wait(31)
    cluster.set_state(home, NodeState.DOWN)
    assert cluster.volume().standby.data_at == cluster.now - 31 * SECOND
    assert "--from standby --node-is-off" in cluster.problems(db)
    with pytest.raises(FailedPrecondition, match="the empty volume would replace it"):
        cluster.command(VolumeAction.FORGET, node_is_off=True)
    cluster.command(VolumeAction.RESTORE, snapshot="standby", node_is_off=True)
    cluster.respond(Job.RESTORE)
    cluster.follow()
    assert cluster.only_task(db).node_id == place
    assert cluster.volume().standby.place not in ("", home, place)
    with pytest.raises(FailedPrecondition, match="which is up"):
        cluster.command(VolumeAction.RESTORE, snapshot="standby", node_is_off=True)


@pytest.mark.parametrize(
    ("action", "fields"),
    [
        (VolumeAction.RESTORE, {}),
        (VolumeAction.RESTORE, {"snapshot": "standby"}),
        (VolumeAction.FORGET, {}),
        (VolumeAction.ADOPT, {"node": "home"}),
        (VolumeAction.ADOPT, {"node": "other"}),
    ],
)
def test_command_for_a_lost_home_is_refused_after_its_return(cluster, action, fields):
    cluster.deploy(using(mount(standby="1h")))
    home, place = cluster.volume().node_id, copy_to_standby(cluster)
    cluster.command(VolumeAction.UPDATE, labels={BACKUP: "offsite"})
    back_up(cluster)
    if action is VolumeAction.ADOPT:
        fields = {"node": home if fields["node"] == "home" else place, "copy_id": "old"}
        cluster.report_volumes(fields["node"], copies=(VolumeCopy("data", "old", at=cluster.now),))
    cluster.set_state(home, NodeState.DOWN)
    cluster.set_state(home, NodeState.READY)
    with pytest.raises(FailedPrecondition, match=r"which is up\..* leave out --node-is-off"):
        cluster.command(action, node_is_off=True, **fields)
    cluster.command(action, **fields)


def test_copy_on_a_former_standby_node_is_deleted_once_the_new_one_has_a_copy(cluster):
    cluster.deploy(using(mount(standby="30s")))
    former = copy_to_standby(cluster)
    cluster.set_availability(former, Availability.DRAIN)
    cluster.wait(31)
    assert cluster.volume().standby.place != former
    assert not cluster.jobs(Job.REMOVE)
    copy_to_standby(cluster)
    assert [(node_id, job.copy_id) for node_id, job in cluster.jobs(Job.REMOVE)] == [(former, "standby")]
    cluster.report_volumes(former, copies=())
    cluster.respond(Job.REMOVE)
    assert (cluster.jobs(), cluster.volume().removals) == ([], ())


def test_former_standby_node_that_returns_keeps_its_copy_while_the_new_one_is_down(cluster):
    cluster.deploy(using(mount(standby="1h")))
    former = copy_to_standby(cluster)
    cluster.set_state(former, NodeState.DOWN)
    cluster.wait(3601)
    present = copy_to_standby(cluster)
    cluster.set_state(present, NodeState.DOWN)
    cluster.set_state(former, NodeState.READY)
    assert not cluster.jobs(Job.REMOVE)
    cluster.set_state(present, NodeState.READY)
    assert [node_id for node_id, _ in cluster.jobs(Job.REMOVE)] == [former]


def test_advice_on_a_lost_home_names_the_copy_that_a_move_left(cluster):
    db = cluster.deploy(using(mount()))
    home = cluster.volume().node_id
    other = next(node for node in cluster.store.nodes() if node.id != home)
    cluster.report_volumes(other.id, copies=(VolumeCopy("data", "old", at=cluster.now, expires_at=cluster.now + 1),))
    cluster.set_state(home, NodeState.DOWN)
    host = other.description.hostname
    assert f"`pyswarm volume adopt data --node {host} --copy old --node-is-off`" in cluster.problems(db)
    cluster.command(VolumeAction.ADOPT, node=host, copy_id="old", node_is_off=True)
    assert (cluster.volume().node_id, cluster.volume().origin) == (other.id, "old")


def test_empty_start_displaces_neither_backups_nor_the_standby_copy(cluster):
    db = cluster.deploy(using(mount(placement="prefer", backup="offsite every=1m", standby="30s")))
    tag = cluster.volume().data_tag
    back_up(cluster)
    copy_to_standby(cluster)
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    cluster.follow()
    assert cluster.volume().backup.data_at == 0
    assert [job.kind for _, job in cluster.jobs()] == [Job.CHECK_BACKUP, Job.BACKUP]
    assert cluster.jobs(Job.BACKUP)[0][1].tag != tag
    assert "the copy of that data is not replaced" in cluster.problems(db)
    back_up(cluster, "bbbb")
    with pytest.raises(FailedPrecondition, match="add --from ID"):
        cluster.command(VolumeAction.RESTORE)


def test_volume_is_removed_only_when_unused_and_after_its_data(cluster):
    db = cluster.deploy(using())
    with pytest.raises(FailedPrecondition, match="in use by db"):
        cluster.command(VolumeAction.REMOVE)
    cluster.remove_service(db.id)
    with pytest.raises(FailedPrecondition, match="still stopping"):
        cluster.command(VolumeAction.REMOVE)
    cluster.follow()
    cluster.command(VolumeAction.REMOVE)
    cluster.respond(Job.REMOVE, is_done=True, error="a container uses it")
    assert (cluster.volume().removed, cluster.volume().removal_error) == (False, "a container uses it")
    cluster.command(VolumeAction.REMOVE)
    cluster.respond(Job.REMOVE)
    assert cluster.store.all(Volume) == []


def test_target_and_its_secret_stay_while_they_are_used(cluster):
    cluster.deploy(using(mount(backup="offsite")))
    with pytest.raises(FailedPrecondition, match="volume data uses"):
        commands.check_target_unused(cluster.store, cluster.store.named(BackupTarget, "offsite"))
    with pytest.raises(InvalidArgument, match="in use by the backup target offsite"):
        cluster.write(lambda tx: secrets_and_configs.remove(tx, Secret, "keys"))


@pytest.mark.parametrize("url", ["", "backups", "-o x", "https://host/bucket", "rest:https://user:secret@host/"])
def test_invalid_url_of_a_target_is_refused(cluster, url):
    with pytest.raises(InvalidArgument) as refusal:
        commands.check_target(cluster.store, BackupTargetSpec("other", url=url, secret="keys"))
    assert "user:secret" not in refusal.value.message


def test_earlier_data_is_adopted_only_by_name_or_after_an_empty_start(cluster):
    aside = (VolumeCopy("data", "old", CopyKind.SET_ASIDE, at=cluster.now),)
    cluster.deploy(using(mount(placement="prefer")))
    home, other = cluster.volume().node_id, cluster.other_node()
    cluster.report_volumes(other, copies=aside)
    with pytest.raises(FailedPrecondition, match="add --copy old"):
        cluster.command(VolumeAction.ADOPT, node=other)
    cluster.set_availability(home, Availability.DRAIN)
    cluster.follow()
    cluster.report_volumes(home, copies=aside)
    with pytest.raises(FailedPrecondition, match="takes no tasks"):
        cluster.command(VolumeAction.ADOPT, node=home)
    cluster.set_availability(home, Availability.ACTIVE)
    cluster.command(VolumeAction.ADOPT, node=home)
    assert (cluster.volume().node_id, cluster.volume().origin, cluster.volume().left) == (home, "old", None)


def test_only_the_newest_standby_copy_of_this_volume_is_promoted(cluster):
    def put_copy(node_id):
        cluster.wait(1)
        cluster.report_volumes(node_id, copies=(VolumeCopy("data", "standby", CopyKind.STANDBY, at=cluster.now),))

    put_copy("b")  # of a deleted volume
    cluster.deploy(using())
    with pytest.raises(NotFound, match="no standby copy"):
        cluster.command(VolumeAction.RESTORE, snapshot="standby")
    put_copy("b")
    put_copy("c")
    with pytest.raises(FailedPrecondition, match="is on c: leave out --to"):
        cluster.command(VolumeAction.RESTORE, snapshot="standby", node="b")
    cluster.command(VolumeAction.RESTORE, snapshot="standby")
    cluster.respond(Job.RESTORE, is_done=True, data_at=cluster.now)
    cluster.follow()
    assert (cluster.volume().node_id, cluster.volume().transfer.data_at) == ("c", cluster.now)


def test_writes_of_an_unbound_task_on_the_source_of_a_move_are_kept(cluster):
    cluster.deploy(using())
    source = cluster.volume().node_id
    unbound = using(name="other", replicas=None, mode=ServiceMode.GLOBAL, placement=Placement((f"node.id=={source}",)))
    cluster.command(VolumeAction.MOVE)
    other = cluster.deploy(unbound)
    assert "is not bound to the volume" in cluster.volume().transfer.error
    cluster.remove_service(other.id)
    cluster.follow()
    cluster.command(VolumeAction.MOVE)
    cluster.finish_move()
    assert cluster.volume().moved_from == source
    cluster.deploy(unbound)
    assert cluster.volume().moved_from == ""


def test_move_is_undone_if_its_target_is_lost_before_it_confirms_the_data(cluster):
    db = cluster.deploy(using())
    source, target = cluster.volume().node_id, cluster.other_node()
    cluster.command(VolumeAction.MOVE, node=target)
    cluster.respond(Job.RECEIVE, is_ready=True)
    cluster.respond(Job.PRECOPY)
    cluster.follow()
    cluster.respond(Job.FINAL_COPY)
    cluster.set_state(target, NodeState.DOWN)
    assert f"pyswarm volume adopt data --node {source} --node-is-off" in cluster.problems(db)
    cluster.command(VolumeAction.ADOPT, node=source, node_is_off=True)
    assert (cluster.only_task(db).node_id, cluster.volume().origin) == (source, "")


def test_task_that_waits_for_an_unbound_user_of_its_volume_says_so(cluster):
    db = cluster.deploy(using(placement=Placement(("node.id==a",))))
    cluster.command(VolumeAction.FORGET)
    cluster.create(using(mount(read_only=True), name="reader", replicas=None, mode=ServiceMode.GLOBAL))
    assert "db.1 waits for its data: task reader." in cluster.problems(db)


def fail_restore(cluster, name):
    cluster.command(VolumeAction.RESTORE, name, target="offsite")
    cluster.respond(Job.RESTORE, is_done=True, error="there is no repository")


def test_volume_of_a_failed_restore_is_deleted_with_the_warning(cluster):
    for name in ("cancelled", "expired"):
        fail_restore(cluster, name)
    cluster.command(VolumeAction.CANCEL, "cancelled")
    cluster.wait(3599)
    assert [volume.transfer.error for volume in cluster.store.all(Volume)] == ["there is no repository"]
    cluster.wait(2)
    cluster.command(VolumeAction.RESTORE, "running", target="offsite")
    cluster.command(VolumeAction.CANCEL, "running")
    assert cluster.store.all(Volume) == []


def test_volume_of_a_failed_restore_stays_while_a_task_waits_for_it(cluster):
    fail_restore(cluster, "data")
    db = cluster.deploy(using())
    cluster.command(VolumeAction.CANCEL)
    cluster.wait(4000)
    assert (cluster.volume().has_data, cluster.only_task(db).node_id) == (True, "")


def test_removed_home_is_told_from_a_new_node_with_its_name(cluster):
    db = cluster.deploy(using())
    home = cluster.node(cluster.volume().node_id)
    cluster.write(lambda tx: tx.delete(Node, home.id))
    cluster.put_node(replace(home, id="new", volumes=NodeVolumes()))
    cluster.settle()
    text = "\n".join(problems.of_volume(cluster.store, cluster.volume(), cluster.now))
    assert f"is on the earlier node {home.id}, which was removed from the cluster; the present node" in text
    assert cluster.only_task(db).node_id != "new"


def test_removed_standby_node_is_named_by_its_hostname(cluster):
    for node_id in "abc":
        cluster.change_node(node_id, description=replace(cluster.node(node_id).description, hostname=f"host-{node_id}"))
    db = cluster.deploy(using(mount(standby="30s")))
    place = cluster.volume().standby.place
    cluster.write(lambda tx: tx.delete(Node, place))
    cluster.settle()
    assert f"host-{place} is down, drained or removed" in cluster.problems(db)


def test_backup_of_a_stopped_service_needs_no_task_for_its_command():
    cluster = VolumeCluster()
    cluster.add_target()
    cluster.deploy(replace(using(mount(backup="offsite every=1h", backup_before="dump")), labels={STACK: "shop"}))
    cluster.command(VolumeAction.BACKUP)
    assert [BACKUP_BEFORE in job.labels for _, job in cluster.jobs(VolumeJobKind.BACKUP)] == [True]
    cluster.write(lambda tx: stop_services(tx, "shop", (), "ann", cluster.now))
    cluster.settle()
    cluster.follow()
    assert [BACKUP_BEFORE in job.labels for _, job in cluster.jobs(VolumeJobKind.BACKUP)] == [False]


def test_standby_copy_on_the_home_itself_is_no_protection(cluster):
    def messages() -> str:
        tx = cluster.store.transaction()
        try:
            return " ".join(risk.message for risk in risks_of(tx, [], cluster.new_id, cluster.now))
        finally:
            tx.rollback()

    cluster.deploy(using(mount(standby="1h")))
    place = copy_to_standby(cluster)
    assert "has a standby copy" in messages()
    cluster.report_volumes(cluster.volume().node_id, copies=cluster.node(place).volumes.copies)
    cluster.report_volumes(place, copies=())
    assert "has no copy" in messages()
