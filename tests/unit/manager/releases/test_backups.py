"""A release backs up volumes before its migration, or a database's new image."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import (
    Availability,
    BackupSnapshot,
    BackupTarget,
    NodeState,
    Placement,
    TaskState,
    UnnamedVolume,
    VolumeAction,
    VolumeJobKind,
)
from core.settings.labels import STACK
from core.settings.releases import Cause, State
from core.settings.stops import StopReason
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from manager.rules.releases import newest_release, restore_commands
from tests.support.memory.releases import migration, release_of, request_for, server, submit
from tests.support.memory.site_specs import with_task
from tests.support.memory.volume_cluster import VolumeCluster, back_up, mount, using

BACKUP = VolumeJobKind.BACKUP
YEARLY = "offsite cron=0 0 1 7 *"


def data(name="data", **settings):
    return mount(name, **{"backup": YEARLY, "backup_on_migration": "true", **settings})


class Stack(VolumeCluster):
    """A stack whose first release has succeeded."""

    def __init__(self, *mounts, replicas=1):
        super().__init__()
        self.add_target()
        self.mounts = mounts or [data()]
        self._replicas = replicas
        self.send(1, server("old", "old:1"))
        self.follow()
        self.end_migration()
        assert (release_of(self, 1).state, release_of(self, 1).backups) == (State.SUCCEEDED, ())

    def send(self, version, *others, **fields):
        database = replace(using(*self.mounts, replicas=self._replicas), labels={STACK: "shop"})
        web = server("web", "web:1", replicas=0, after="migrate")
        submit(self, request_for(database, web, migration(f"m:{version}"), *others, **fields))
        self.wait(1)

    def end_migration(self):
        self.report(self.only_task(self.named("migrate")).id, TaskState.COMPLETE)
        self.wait(30)

    def end_backup(self, name="data", snapshot="abcd"):
        volume = self.volume(name)
        new = BackupSnapshot(snapshot, self.now, tag=volume.data_tag, partners=volume.backup.partners)
        self.respond(BACKUP, name, is_done=True, data_at=self.now, snapshots=(*volume.snapshots, new))
        self.wait(1)

    def set_home_state(self, state):
        home = self.node(self.volume().node_id)
        self.change_node(home.id, status=replace(home.status, state=state))
        self.wait(1)

    def version(self):
        return int(self.named("migrate").spec.task.container.image.removeprefix("m:"))

    def specs(self):
        return {service.spec.name: service.spec for service in self.store.services()}


def test_nothing_changes_until_the_backup_has_ended_also_under_a_new_leader():
    stack = Stack()
    before = stack.specs()
    stack.send(2, server("new", "new:1"), prune=True)
    jobs = stack.jobs(BACKUP)
    stack.change_leader()
    stack.wait(610)  # a running backup counts as progress
    assert (stack.specs(), stack.jobs(BACKUP)) == (before, jobs)
    assert [(job.is_manual, job.release) for _, job in jobs] == [(True, 2)]
    stack.end_backup()
    assert (stack.version(), set(stack.specs())) == (2, {"db", "web", "migrate", "new", "old"})
    stack.command(VolumeAction.BACKUP)
    assert stack.volume().backup.release == 0
    assert restore_commands(release_of(stack, 2)) == ["pyswarm volume restore data --target offsite --from abcd"]


@pytest.mark.parametrize(
    ("fail", "reason"),
    [
        (lambda stack: stack.respond(BACKUP, is_done=True, error="the target is full"), "the target is full"),
        (lambda stack: stack.set_home_state(NodeState.DOWN), "is down"),
        (lambda stack: stack.respond(BACKUP, is_done=True), "without a newer snapshot"),
    ],
)
def test_failed_backup_fails_the_release_although_an_older_one_exists(fail, reason):
    stack = Stack()
    stack.command(VolumeAction.BACKUP)
    stack.end_backup()
    before = stack.specs()
    stack.send(2, prune=True)
    fail(stack)
    stack.wait(1)
    release = release_of(stack, 2)
    assert (release.state, release.cause.code) == (State.REVERTED, Cause.BACKUP_FAILED)
    assert reason in release.cause.message
    assert (stack.specs(), restore_commands(release)) == (before, [])


def test_timeout_ends_the_wait_for_a_backup():
    stack = Stack()
    stack.send(2, timeout=70 * SECOND)
    stack.wait(71)
    stack.end_backup()
    assert (release_of(stack, 2).cause.code, stack.version()) == (Cause.DEADLINE, 1)


def test_release_without_a_migration_and_a_rollback_need_no_backup():
    stack = Stack()
    stack.send(1, server("old", "old:2"))
    submit(stack, request_for(is_rollback=True))
    assert release_of(stack, 2).backups == release_of(stack, 3).backups == ()


@pytest.mark.parametrize(("settings", "reason"), [({"backup": "off"}, "no backups"), ({}, "not exist")])
def test_impossible_backup_is_refused_until_the_label_is_false(settings, reason):
    stack = Stack(data(**settings))
    stack.write(lambda tx: tx.delete(BackupTarget, tx.named(BackupTarget, "offsite").id))
    with pytest.raises(FailedPrecondition, match=f"{reason}.*backup-on-migration false"):
        stack.send(2)
    stack.mounts = [data(backup_on_migration="false", **settings)]
    stack.send(2)
    assert stack.version() == 2


@pytest.mark.parametrize("settings", [{}, {"backup": YEARLY}, {"backup": "off"}, {"backup_on_migration": "false"}])
def test_volume_with_its_own_or_the_clusters_plan_is_backed_up_unless_a_label_forbids_it(settings):
    stack = Stack(mount(**settings))
    stack.set_cluster(spec=replace(stack.store.cluster.spec, backup=YEARLY))
    stack.send(2)
    is_off = {"off", "false"} & set(settings.values())
    assert (stack.version(), len(stack.jobs(BACKUP))) == ((2, 0) if is_off else (1, 1))


@pytest.mark.parametrize(
    ("image", "target", "volumes"),
    [("redis", "/data", ["data"]), ("own", "/var/lib/mysql", ["data"]), ("own", "/uploads", [])],
)
def test_only_the_volumes_of_a_database_are_backed_up_before_its_new_image(image, target, volumes):
    def backups(tag, **fields):
        spec = replace(using(replace(mount(backup=YEARLY), target=target)), labels={STACK: "shop"})
        container = replace(spec.task.container, image=f"{image}:{tag}", **fields)
        files = replace(using(mount("files", backup=YEARLY), name="files"), labels={STACK: "shop"})
        submit(cluster, request_for(replace(spec, task=replace(spec.task, container=container)), files))
        for _ in range(5):
            cluster.wait(10)
            cluster.follow()
        return [backup.volume for backup in newest_release(cluster.store, "shop").backups]

    cluster = VolumeCluster()
    cluster.add_target()
    assert backups(1) == backups(1, env=("A=1",)) == []
    assert backups(2) == volumes
    if volumes:
        back_up(cluster)
        cluster.wait(1)
    submit(cluster, request_for(is_rollback=True))
    assert newest_release(cluster.store, "shop").backups == ()


def test_unnamed_volume_of_a_database_is_backed_up_before_its_new_image():
    def deploy(image):
        submit(cluster, request_for(replace(server("db", image), labels={STACK: "shop"})))
        for _ in range(5):
            cluster.wait(10)
            cluster.follow()

    cluster = VolumeCluster()
    cluster.add_target()
    cluster.set_cluster(spec=replace(cluster.store.cluster.spec, backup=YEARLY))
    deploy("postgres:17")
    task = cluster.only_task(cluster.store.service_by_name("db"))
    cluster.report_volumes(task.node_id, unnamed=(UnnamedVolume(task.service_id, "db", 1, "/pg", is_written=True),))
    deploy("postgres:18")
    assert [backup.volume for backup in newest_release(cluster.store, "shop").backups] == ["db.1.pg.unnamed"]


def test_label_counts_in_the_release_that_adds_it():
    stack = Stack(mount(backup=YEARLY))
    stack.mounts = [data()]
    stack.send(2)
    assert (stack.version(), len(stack.jobs(BACKUP))) == (1, 1)


def test_backup_waits_for_a_home_that_reconnects_and_for_an_earlier_migration():
    stack = Stack()
    stack.set_home_state(NodeState.UNKNOWN)
    stack.send(2)
    stack.set_home_state(NodeState.READY)
    stack.end_backup()
    stack.follow()
    stack.send(3)
    assert stack.jobs(BACKUP) == []
    stack.end_migration()
    stack.end_backup(snapshot="ef01")
    assert (stack.version(), release_of(stack, 3).backups[0].snapshot) == (3, "ef01")


def test_migration_waits_for_a_database_that_the_backup_has_stopped():
    stack = Stack(data(backup_mode="stop"))
    stack.send(2)
    stack.respond(BACKUP, is_ready=True)
    stack.end_backup()
    assert stack.version() == 1
    stack.follow()
    stack.wait(1)
    assert stack.version() == 2


def test_correction_of_a_mistyped_constraint_can_stop_the_database_for_its_backup():
    stack = Stack(data(backup_mode="stop"))
    mistyped = replace(using(*stack.mounts), labels={STACK: "shop"})
    submit(stack, request_for(with_task(mistyped, placement=Placement(constraints=("node.labels.dsik==ssd",)))))
    stack.wait(5)
    old = stack.running(stack.named("db").id)[0]
    stack.send(3)
    stack.respond(BACKUP, is_ready=True)
    assert stack.task(old.id).stop_reason == StopReason.BACKUP
    stack.follow()
    stack.end_backup()
    assert stack.version() == 3


def test_backup_that_cannot_stop_the_database_is_no_progress():
    stack = Stack(data(backup_mode="stop"))
    stack.set_availability(stack.volume().node_id, Availability.PAUSE)
    stack.send(2)
    stack.respond(BACKUP, is_ready=True)
    stack.wait(610)
    assert release_of(stack, 2).cause.code == Cause.NO_PROGRESS


def test_volume_of_each_replica_is_backed_up():
    stack = Stack(replace(data(), source="data-{{.Task.Slot}}"), replicas=2)
    stack.send(2)
    stack.end_backup("data-1")
    assert stack.version() == 1
    stack.end_backup("data-2")
    assert (stack.version(), len(restore_commands(release_of(stack, 2)))) == (2, 2)


@pytest.mark.parametrize("is_labelled", ["true", "false"])
def test_volumes_of_one_task_share_the_backup_and_the_restore(is_labelled):
    stack = Stack(data(), data("log", backup_on_migration=is_labelled))
    stack.send(2)
    stack.end_backup("data")
    assert stack.version() == 1
    stack.end_backup("log")
    assert (stack.version(), len(restore_commands(release_of(stack, 2)))) == (2, 1)


def test_plan_counts_in_the_release_that_adds_it_also_under_a_new_leader():
    stack = Stack(mount(), mount("log"))
    stack.mounts = [data(), mount("log", backup=YEARLY)]
    stack.send(2)
    stack.change_leader()
    stack.wait(1)
    assert (stack.version(), stack.volume().backup.partners, stack.volume().backup.is_manual) == (1, ("log",), True)
    stack.end_backup("data")
    stack.end_backup("log")
    assert (stack.version(), stack.volume().spec.labels) == (2, {})
    assert stack.volume().labels == data().volume.labels


def test_plan_of_a_failed_release_does_not_stay():
    stack = Stack(mount())
    stack.mounts = [data()]
    stack.send(2)
    stack.respond(BACKUP, is_done=True, error="the target is full")
    stack.wait(1)
    assert (stack.version(), stack.volume().labels) == (1, {})


def test_restored_volume_without_a_service_is_backed_up_with_the_new_plan():
    stack = Stack(mount())
    stack.command(VolumeAction.RESTORE, "lost", target="offsite")
    stack.respond(VolumeJobKind.RESTORE)
    stack.follow()
    stack.mounts = [data("lost", backup_before="dump")]
    stack.send(2)
    ((_, job),) = stack.jobs(BACKUP)
    assert list(job.labels.values()) == [YEARLY]
    stack.end_backup("lost")
    assert stack.version() == 2


def test_cancellation_names_the_migration_and_the_command_that_restores():
    def warnings():
        return [hazard.message for hazard in hazards_of(stack.store, Proposal(cancelled_stack="shop"))]

    stack = Stack()
    stack.send(2, server("api", "api:1", after="migrate"))
    assert warnings() == [], "the migration of the release before is not meant"
    stack.end_backup()
    stack.follow()
    (running,) = warnings()
    assert running.startswith("this stops migrate while it runs")
    assert running.endswith("run `pyswarm volume restore data --target offsite --from abcd`")
    stack.report(stack.only_task(stack.named("migrate")).id, TaskState.COMPLETE)
    (completed,) = warnings()
    assert "the earlier version will run on the migrated data" in completed


def test_restored_volumes_without_a_service_are_partners_by_the_new_specs():
    stack = Stack(mount())
    stack.command(VolumeAction.RESTORE, "lost", target="offsite")
    stack.respond(VolumeJobKind.RESTORE, is_done=True, partner_snapshots={"log": "ffff"})
    stack.respond(VolumeJobKind.RESTORE, "log")
    stack.follow()
    stack.mounts = [data("lost"), mount("log", backup=YEARLY)]
    stack.send(2)
    assert {job.name: job.partners for _, job in stack.jobs(BACKUP)} == {"lost": ("log",), "log": ("lost",)}
    stack.end_backup("lost")
    stack.end_backup("log")
    assert (stack.version(), len(restore_commands(release_of(stack, 2)))) == (2, 1)


def test_release_waits_for_a_long_move_of_the_volume_that_it_backs_up():
    stack = Stack()
    stack.command(VolumeAction.MOVE)
    stack.send(2)
    stack.wait(900)
    stack.finish_move()
    stack.wait(1)
    stack.end_backup()
    assert stack.version() == 2


def test_release_repeats_a_backup_that_a_move_has_interrupted():
    stack = Stack()
    stack.send(2)
    stack.wait(1)
    stack.command(VolumeAction.MOVE)
    stack.wait(5)
    stack.finish_move()
    stack.wait(1)
    assert stack.version() == 1
    stack.end_backup()
    assert stack.version() == 2


def test_release_waits_for_a_long_restore_that_its_task_needs():
    stack = Stack(mount())
    stack.command(VolumeAction.RESTORE, "lost", target="offsite")
    submit(stack, request_for(replace(using(mount("lost")), labels={STACK: "shop"})))
    stack.wait(1)
    stack.follow()
    stack.wait(900)
    assert release_of(stack, 2).state == State.RUNNING
    stack.respond(VolumeJobKind.RESTORE)
    stack.follow()
    stack.wait(30)
    assert release_of(stack, 2).state == State.SUCCEEDED
