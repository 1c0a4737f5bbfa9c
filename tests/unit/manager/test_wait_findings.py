"""A stop that waits says for what, and causes no false alarm."""

from dataclasses import replace

import pytest

from core.model import Role, ServiceMode, ServiceSpec, TaskState, VolumeAction, VolumeJobKind
from manager.diagnosis import Phase, Severity, of_service, status_of
from pyswarm.cli.volume.inspect import pretty_volume
from pyswarm.cli.volume.progress import backup_report, transfer_report
from pyswarm.daemon.wire.service import show_service_spec
from pyswarm.daemon.wire.task import show_short_task
from pyswarm.daemon.wire.volumes import show_volume
from pyswarm.dashboard.views.tasks import slots, why_stopped
from tests.support.memory.site_specs import on_workers, published_web, worker
from tests.support.memory.stalling import PROMOTED, deployed
from tests.support.memory.volume_cluster import VolumeCluster, mount, using


@pytest.mark.parametrize("service", [published_web(), worker()], ids=["start-first", "stop-first"])
def test_task_without_a_suitable_node_runs_with_one_lasting_warning(service: ServiceSpec):
    site = deployed(on_workers(service))
    for node in list(site.store.nodes()):
        site.change_node(node.id, spec=PROMOTED, role=Role.MANAGER)
    site.run(200)
    status = status_of(site.store, site.named("web"), site.now)
    assert (status.phase, status.done, status.counts.running) == (Phase.RUNNING, 1, 1)
    (problem,) = (item for item in status.findings if item.is_problem)
    assert problem.severity is Severity.WARNING
    assert "although the node no longer meets its constraints: no node can take its successor" in problem.message
    assert "change the constraints" in problem.remedy


@pytest.mark.parametrize(("mode", "replicas"), [(ServiceMode.REPLICATED, 2), (ServiceMode.GLOBAL, None)])
def test_successor_that_pulls_its_image_is_no_problem_and_does_not_count(mode: ServiceMode, replicas: int | None):
    site = deployed(replace(worker(), mode=mode, replicas=replicas))
    old = site.serving("web")
    site.send(replace(worker(image="large:150"), mode=mode, replicas=replicas))
    site.run(140)
    service = site.named("web")
    status = status_of(site.store, service, site.now)
    assert (status.cause, status.counts.running, status.counts.desired) == (None, 2, 2)
    assert "is not replaced yet: its successor is being prepared" in site.findings("web")
    rows = slots({"Spec": show_service_spec(service.spec)}, map(show_short_task, site.tasks(service.id)))
    assert {row.task["ID"] for row in rows} == set(old)
    site.finish(2)
    assert why_stopped(show_short_task(site.task(old[0]))) == "replaced in an update or restart"


@pytest.mark.parametrize("action", [VolumeAction.MOVE, VolumeAction.BACKUP], ids=["move", "backup"])
def test_move_and_backup_name_the_job_that_they_wait_for(action: VolumeAction):
    cluster = VolumeCluster()
    cluster.add_target()
    data = mount(backup="offsite cron=@yearly", backup_mode="stop")
    db = cluster.deploy(using(data))
    job = cluster.create(using(data, name="import", replicas=None, mode=ServiceMode.REPLICATED_JOB))
    (task,) = cluster.tasks(job.id)
    cluster.report(task.id, TaskState.RUNNING)
    cluster.command(action)
    if action is VolumeAction.MOVE:
        cluster.respond(VolumeJobKind.RECEIVE, is_ready=True)
        cluster.respond(VolumeJobKind.PRECOPY)
    else:
        cluster.respond(VolumeJobKind.BACKUP, is_ready=True)
    reason = f"task import on {cluster.volume().hostname} has to finish first"
    shown = show_volume(cluster.store, cluster.volume(), cluster.now)
    report = transfer_report if action is VolumeAction.MOVE else backup_report
    assert [line.text for line in report(shown, shown).lines] == [f"waiting: {reason}"]
    assert f" Waiting:\t{reason}" in pretty_volume(shown, 0)
    assert any(item.message.endswith(f"waits: {reason}") for item in of_service(cluster.store, db, cluster.now))
