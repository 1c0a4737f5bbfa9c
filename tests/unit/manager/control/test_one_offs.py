"""The jobs of `stack run`: their specs, nodes and leases."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Hook, NodeState, Placement, RunOptions, Service, ServiceMode, ServiceSpec, TaskState, Volume
from manager.hazards.writers import without_second_writer
from manager.workloads.one_offs import one_off_spec
from tests.support.memory.small_cluster import spec
from tests.support.memory.volume_cluster import VolumeCluster, mount, using


@pytest.fixture
def cluster() -> VolumeCluster:
    return VolumeCluster(placement="prefer")


def run(cluster: VolumeCluster, service: ServiceSpec) -> Service:
    return cluster.create(one_off_spec(cluster.store, service, "abc123", ()))


def test_job_is_removed_a_minute_after_its_last_renewal(cluster: VolumeCluster):
    job = run(cluster, spec())
    (task,) = cluster.tasks(job.id)
    for _ in range(3):
        cluster.wait(59)
        cluster.update(job.id, job.spec)
    assert [(each.id, each.desired_state) for each in cluster.tasks(job.id)] == [(task.id, TaskState.COMPLETE)]
    cluster.wait(60)
    assert cluster.store.service(job.id) is None
    assert cluster.task(task.id).desired_state is TaskState.REMOVE


def test_new_leader_begins_a_new_lease(cluster: VolumeCluster):
    job = run(cluster, spec())
    cluster.wait(50)
    cluster.change_leader()
    cluster.wait(59)
    assert cluster.store.service(job.id) is not None
    cluster.wait(1)
    assert cluster.store.service(job.id) is None


def test_failed_command_is_not_repeated_even_by_an_update(cluster: VolumeCluster):
    job = run(cluster, spec())
    cluster.report(cluster.tasks(job.id)[0].id, TaskState.FAILED, exit_code=7)
    cluster.wait(30)
    with pytest.raises(InvalidArgument, match="can only be removed"):
        cluster.update(job.id, replace(job.spec, task=replace(job.spec.task, force_update=1)))
    assert len(cluster.tasks(job.id)) == 1


@pytest.mark.parametrize("name", ["data", "{{.Service.Name}}-{{.Task.Slot}}"])
def test_job_runs_beside_the_service_on_its_volume(cluster: VolumeCluster, name: str):
    service = cluster.deploy(using(replace(mount(name), target="/data")))
    own = cluster.only_task(service)
    (task,) = cluster.tasks(run(cluster, service.spec).id)
    assert task.node_id == own.node_id
    assert task.volumes == (replace(own.volumes[0], is_shared=True),)
    assert cluster.only_task(service) == own


def test_job_never_gives_a_volume_a_new_home(cluster: VolumeCluster):
    service = cluster.deploy(using())
    home = cluster.volume().node_id
    cluster.remove_service(service.id)
    cluster.follow()
    cluster.set_state(home, NodeState.DOWN)
    (task,) = cluster.tasks(run(cluster, service.spec).id)
    assert (task.status.state, cluster.volume().node_id) == (TaskState.PENDING, home)


def test_job_does_not_bind_the_local_volumes_of_several_replicas(cluster: VolumeCluster):
    service = cluster.deploy(using(replicas=2, placement=Placement(max_replicas=1)))
    (task,) = cluster.tasks(run(cluster, service.spec).id)
    assert task.node_id == cluster.live(service.id)[0].node_id
    assert cluster.store.named(Volume, "data") is None


def test_own_command_is_refused_only_beside_the_one_writer_of_a_volume(cluster: VolumeCluster):
    without_second_writer(cluster.store, using(), has_command=False)
    without_second_writer(
        cluster.store, cluster.deploy(using(mount("media", sharing="all"), name="web")).spec, has_command=False
    )
    with pytest.raises(FailedPrecondition, match="db is writing to volume data"):
        without_second_writer(cluster.store, cluster.deploy(using()).spec, has_command=False)


def changed(service: ServiceSpec, **container) -> ServiceSpec:
    return replace(service, task=replace(service.task, container=replace(service.task.container, **container)))


def test_migration_runs_beside_the_writer_of_its_volume(cluster: VolumeCluster):
    cluster.deploy(using())
    without_second_writer(cluster.store, changed(using(name="migrate"), args=("migrate",)), has_command=False)
    with pytest.raises(FailedPrecondition, match="db is writing to volume data"):
        without_second_writer(cluster.store, using(name="renamed"), has_command=False)


def test_job_is_never_refused(cluster: VolumeCluster):
    cluster.deploy(using())
    without_second_writer(
        cluster.store, replace(using(name="import"), mode=ServiceMode.REPLICATED_JOB), has_command=False
    )


def test_job_has_the_post_start_hooks_of_its_service(cluster: VolumeCluster):
    hooks = (Hook(("prepare",)),)
    job = run(cluster, changed(spec(), run_options=RunOptions(post_start=hooks, pre_stop=hooks)))
    assert job.spec.task.container.run_options == RunOptions(post_start=hooks)
