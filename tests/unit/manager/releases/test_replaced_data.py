"""A migration is due again after its data was restored, adopted or forgotten."""

from dataclasses import replace

import pytest

from core.model import DependencyCondition, LocalVolume, ServiceDependency, TaskState, VolumeAction
from core.model import VolumeJobKind as Job
from core.settings.labels import STACK
from core.settings.releases import State
from manager.diagnosis import status_of
from manager.orchestrator.start_conditions import has_completed
from manager.rules.releases import changed_services, newest_release
from manager.rules.tasks import is_dead, is_live
from manager.server.recovery import recover, with_first_node
from manager.storage.migrations import _replacements
from tests.support.memory.releases import migration, request_for, server, submit
from tests.support.memory.stage import make_node
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

ON_DB = (ServiceDependency("db", DependencyCondition.SERVICE_STARTED, True),)
MOUNTING = replace(using(mount()).task.container, image="m:1")
MIGRATIONS = {
    "depends on the database": replace(migration("m:1"), depends_on=ON_DB),
    "mounts the volume": replace(migration("m:1"), task=replace(migration("m:1").task, container=MOUNTING)),
    "names no data": migration("m:1"),
    "is a job": replace(migration("m:1", is_job=True), depends_on=ON_DB),
}
USUAL = MIGRATIONS["depends on the database"]


class Stack(VolumeCluster):
    def __init__(self, migrate, after="migrate"):
        super().__init__()
        self.add_target()
        owners = (using(mount()), using(mount("uploads"), name="files"))
        web = server("web", "web:1", replicas=0, after=after)
        self._specs = (*(replace(spec, labels={STACK: "shop"}) for spec in owners), migrate, web)
        assert self.deploy_again() == 1

    def run_agents(self, without=()):
        """Leave ended tasks as they are, as real agents do."""
        for task in list(self.store.tasks()):
            if task.node_id and not is_dead(task):
                last_state = TaskState.RUNNING if is_live(task) else TaskState.SHUTDOWN
                self.report(task.id, min(task.desired_state, last_state))

    def deploy_again(self):
        """Return how often the migration has run."""
        submit(self, request_for(*self._specs))
        runs = 0
        for _ in range(12):
            self.wait(10)
            self.follow()
            migrate = self.store.service_by_name("migrate")
            for task in filter(is_live, list(self.store.tasks_of_service(migrate.id)) if migrate else ()):
                if task.status.state is TaskState.RUNNING:
                    self.report(task.id, TaskState.COMPLETE)
                    runs += 1
        assert newest_release(self.store, "shop").state == State.SUCCEEDED
        return runs

    def warnings(self):
        self.wait(1)
        self.follow()
        findings = status_of(self.store, self.named("migrate"), self.now).findings
        return [item.message for item in findings if "was replaced" in item.message]


def restore(stack, name="data"):
    stack.command(VolumeAction.RESTORE, name, target="offsite")
    stack.respond(Job.RESTORE)
    stack.follow()


def adopt(stack):
    other = stack.other_node()
    stack.report_volumes(other, volumes=(*stack.node(other).volumes.volumes, LocalVolume("data")))
    stack.command(VolumeAction.ADOPT, node=other)


def forget(stack):
    stack.command(VolumeAction.FORGET)


@pytest.mark.parametrize("change", [restore, adopt, forget])
@pytest.mark.parametrize("migrate", MIGRATIONS.values(), ids=MIGRATIONS)
def test_next_deployment_runs_the_migration_and_status_says_so_until_then(migrate, change):
    stack = Stack(migrate)
    assert stack.warnings() == []
    change(stack)
    assert stack.warnings() == ["migrate has not run since the data of data was replaced"]
    assert stack.deploy_again() == 1
    (member,) = changed_services(newest_release(stack.store, "shop"))
    assert (member.name, member.replaced_volumes, stack.warnings()) == ("migrate", ("data",), [])
    assert stack.deploy_again() == migrate.mode.is_job


def test_migration_that_no_service_awaits_runs_again_too():
    stack = Stack(USUAL, after="")
    restore(stack)
    assert (stack.deploy_again(), stack.warnings()) == (1, [])


def test_move_and_restore_of_other_data_repeat_nothing():
    stack = Stack(USUAL)
    restore(stack, "uploads")
    stack.command(VolumeAction.MOVE)
    stack.finish_move()
    assert (stack.warnings(), stack.deploy_again()) == ([], 0)


@pytest.mark.parametrize(("restored", "runs_again"), [("data", True), ("uploads", False)])
def test_recovery_of_the_cluster_repeats_only_a_migration_whose_volume_it_restores(restored, runs_again):
    stack = Stack(USUAL)
    stack.write(lambda tx: with_first_node(tx, make_node("first"), stack.now))
    stack.write(lambda tx: recover(tx, "/backups", b"", stack.now, {restored: []}, False, stack.now))
    stack.change_leader()
    migrate = stack.named("migrate")
    assert bool(migrate.wait_reason) == (not has_completed(stack.store, migrate)) == runs_again


def test_replicated_data_is_replaced_only_with_its_last_member():
    cluster = VolumeCluster()
    own = replace(mount("data-{{.Task.Slot}}"), target="/data")
    service = cluster.deploy(replace(using(own, replicas=2), labels={"pyswarm.quorum": "1"}))

    def replace_data(name, at):
        cluster.write(lambda tx: tx.change(cluster.volume(name), replaced_at=at))
        return dict(_replacements(cluster.store, service))

    assert replace_data("data-1", 5) == {"data-1": 0, "data-2": 0}
    assert replace_data("data-2", 9) == {"data-1": 5, "data-2": 5}
