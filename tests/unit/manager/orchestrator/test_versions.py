"""How long old versions of secrets and configs are kept."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition
from core.model import (
    Availability,
    Config,
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    FailureAction,
    FileTarget,
    Secret,
    SecretOrConfigKind,
    SecretReference,
    SecretSpec,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskState,
    UpdateConfig,
    UpdateState,
)
from manager.orchestrator import VersionReaper
from manager.transactions import secrets_and_configs
from tests.support.instructions import count_instructions
from tests.support.memory.small_cluster import SmallCluster, spec

KINDS: list[SecretOrConfigKind] = [Secret, Config]


class World(SmallCluster):
    """A cluster with two nodes, and a secret or config with the name `one` and the id `v1`."""

    def __init__(self, kind: SecretOrConfigKind = Secret) -> None:
        super().__init__(nodes=2)
        self.kind = kind
        made = SecretSpec("one", data=b"1") if kind is Secret else ConfigSpec("one", data=b"1")
        self.write(lambda tx: secrets_and_configs.create(tx, "v1", made))

    def using(self, replicas: int = 2, name: str = "web", mode: ServiceMode = ServiceMode.REPLICATED) -> ServiceSpec:
        file = FileTarget("one")
        container = (
            ContainerSpec(image="busybox", secrets=(SecretReference("v1", "one", file),))
            if self.kind is Secret
            else ContainerSpec(image="busybox", configs=(ConfigReference("v1", "one", file),))
        )
        return spec(replicas, name=name, mode=mode, container=container)

    def renew(self, number: int) -> None:
        data = str(number).encode()
        self.write(lambda tx: secrets_and_configs.add_version(tx, self.kind, "one", data, f"v{number}"))
        self.settle()

    def versions(self) -> list[str]:
        held = [item.id for item in (*self.store.secrets(), *self.store.configs())]
        assert held == [item.id for item in (*self.follower.secrets(), *self.follower.configs())]
        return held

    def roll_out(self) -> None:
        """Wait until every task has its service's spec and is no longer monitored."""
        for _ in range(20):
            self.run_agents()
            self.wait(5)

    def used(self, service: Service) -> set[str]:
        """Return the ids of the secrets and configs that the service's live tasks use."""
        containers = [task.spec.container for task in self.live(service.id)]
        return {item.secret_id for c in containers for item in c.secrets} | {
            item.config_id for c in containers for item in c.configs
        }


@pytest.mark.parametrize("kind", KINDS)
def test_unused_version_is_deleted_at_once(kind: SecretOrConfigKind) -> None:
    world = World(kind)
    world.renew(2)
    assert world.versions() == ["v2"]


@pytest.mark.parametrize("kind", KINDS)
def test_tasks_get_the_new_version_and_a_rollback_restores_the_old_version(kind: SecretOrConfigKind) -> None:
    world = World(kind)
    web = world.create(world.using())
    world.run_agents()
    world.renew(2)
    world.roll_out()
    assert world.used(web) == {"v2"}
    assert len(world.running(web.id)) == 2
    status = world.service(web.id).update_status
    assert status is not None
    assert status.state is UpdateState.COMPLETED
    assert world.versions() == ["v1", "v2"], "a rollback may need the first version"
    world.roll_back(web.id)
    world.roll_out()
    assert world.used(web) == {"v1"}
    assert world.versions() == ["v1", "v2"]


def test_version_is_deleted_when_no_task_and_no_rollback_needs_it() -> None:
    world = World()
    web = world.create(world.using())
    world.run_agents()
    world.renew(2)
    world.update(web.id, replace(world.service(web.id).spec, labels={"a": "b"}))
    assert world.versions() == ["v1", "v2"], "tasks with the first version still run"
    world.roll_out()
    assert world.versions() == ["v2"]
    world.renew(3)
    world.roll_out()
    assert world.used(web) == {"v3"}
    assert world.versions() == ["v2", "v3"]
    world.remove_service(web.id)
    world.roll_out()
    assert world.versions() == ["v3"], "the newest version is never deleted automatically"


def test_old_version_stays_while_another_service_uses_it() -> None:
    world = World()
    web, other = world.create(world.using()), world.create(world.using(name="other"))
    world.run_agents()
    world.renew(2)
    world.roll_back(other.id)
    world.update(web.id, replace(world.service(web.id).spec, labels={"a": "b"}))
    world.roll_out()
    assert world.versions() == ["v1", "v2"]
    world.remove_service(other.id)
    world.roll_out()
    assert world.versions() == ["v2"]


def test_version_stays_while_tasks_of_a_removed_service_run() -> None:
    world = World()
    web = world.create(world.using())
    world.run_agents()
    world.renew(2)
    world.remove_service(web.id)
    assert world.versions() == ["v1", "v2"]
    world.roll_out()
    assert world.versions() == ["v2"]


def test_new_leader_deletes_unused_versions() -> None:
    world = World()
    web = world.create(world.using())
    world.run_agents()
    world.renew(2)
    world.write(lambda tx: tx.delete(Service, web.id))
    for task in list(world.store.tasks()):
        world.write(lambda tx, task=task: tx.delete(type(task), task.id))
    world.change_leader()
    world.settle()
    assert world.versions() == ["v2"]


def test_update_rolls_back_if_tasks_fail_with_the_new_version() -> None:
    world = World()
    config = UpdateConfig(parallelism=1, failure_action=FailureAction.ROLLBACK)
    web = world.create(replace(world.using(), update=config))
    world.run_agents()
    world.renew(2)
    for _ in range(40):
        for task in list(world.store.tasks()):
            if task.status.state >= TaskState.ASSIGNED:
                fails = task.spec.container.secrets[0].secret_id == "v2"
                world.report(task.id, TaskState.REJECTED if fails else min(task.desired_state, TaskState.SHUTDOWN))
        world.wait(1)
    status = world.service(web.id).update_status
    assert status is not None
    assert status.state is UpdateState.ROLLBACK_COMPLETED
    assert world.used(web) == {"v1"}
    assert "v1" in world.versions()


def test_paused_update_prevents_new_versions() -> None:
    world = World()
    web = world.create(world.using(replicas=4))
    world.run_agents()
    good = world.service(web.id).spec
    bad = replace(good.task, container=replace(good.task.container, image="bad"))
    world.update(web.id, replace(good, task=bad))
    for _ in range(10):
        for task in list(world.store.tasks()):
            if task.status.state >= TaskState.ASSIGNED:
                fails = task.spec.container.image == "bad"
                world.report(task.id, TaskState.REJECTED if fails else min(task.desired_state, TaskState.SHUTDOWN))
        world.wait(1)
    paused = world.service(web.id)
    assert paused.update_status is not None
    assert paused.update_status.state is UpdateState.PAUSED
    assert len(world.running(web.id)) == 3
    with pytest.raises(FailedPrecondition, match=r"following service: web\."):
        world.renew(2)
    assert world.service(web.id) == paused
    assert world.versions() == ["v1"]
    world.roll_back(web.id)
    world.roll_out()
    world.renew(2)
    world.roll_out()
    assert world.service(web.id).spec.task.container.image == "busybox"
    assert world.used(web) == {"v2"}


@pytest.mark.parametrize("kind", KINDS)
def test_update_is_not_rolled_back_if_the_previous_spec_needs_a_removed_object(
    kind: SecretOrConfigKind,
) -> None:
    world = World(kind)
    config = UpdateConfig(failure_action=FailureAction.ROLLBACK)
    web = world.create(replace(world.using(mode=ServiceMode.GLOBAL), update=config))
    world.run_agents()
    node = world.node("node-1")
    world.put_node(replace(node, spec=replace(node.spec, availability=Availability.PAUSE)))
    without = spec(None, mode=ServiceMode.GLOBAL, image="other")
    wanted = world.update(web.id, replace(without, update=config)).spec
    world.roll_out()
    world.write(lambda tx: secrets_and_configs.remove(tx, kind, "one"))
    world.put_node(node)
    world.settle()
    world.run_agents(without=["node-1"])
    (new,) = [task for task in world.live(web.id) if task.node_id == "node-1"]
    world.report(new.id, TaskState.FAILED)
    found = world.service(web.id)
    assert found.spec == wanted
    assert found.update_status is not None
    assert found.update_status.state is UpdateState.PAUSED
    assert found.update_status.message == (
        f"update paused due to failure or early termination of task {new.id}; not rolled back, because "
        f"the previous spec uses objects that no longer exist: {kind.__name__.lower()} one"
    )


def test_job_does_not_run_again_for_a_new_version() -> None:
    world = World()
    job = world.create(world.using(None, mode=ServiceMode.REPLICATED_JOB))
    before = world.service(job.id).job_status
    world.renew(2)
    assert world.service(job.id).job_status == before
    assert world.service(job.id).spec.task.container.secrets[0].secret_id == "v2"


def work_of_reaper(count: int) -> int:
    """Return the instructions to check `count` old configs, each of which another service uses."""
    tx = SmallCluster(nodes=0).store.transaction()
    for name in map(str, range(count)):
        container = ContainerSpec(configs=(ConfigReference(name, name, FileTarget(name)),))
        tx.create(Config(id=name, spec=ConfigSpec(name), superseded_by="new"))
        tx.create(Service(id=name, spec=spec(1, name=name, container=container)))
    reaper = VersionReaper()
    reaper.start(tx, 0)
    return count_instructions(lambda: reaper.step(tx, (), 0)).total()


def test_work_grows_linearly_with_the_old_versions() -> None:
    assert work_of_reaper(100) < 11 * work_of_reaper(10)
