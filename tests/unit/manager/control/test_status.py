"""The status of a service, and its cache."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import RestartCondition, RestartPolicy, ServiceMode, TaskState, TaskStatus
from manager.diagnosis import Code, Phase, status_of
from manager.diagnosis.known import KnownFindings
from pyswarm.client.progress.report import Rejections
from pyswarm.daemon.wire.explanation import show_status
from tests.support.memory.small_cluster import SmallCluster, spec

NEVER = RestartPolicy(RestartCondition.NONE)


def status(cluster: SmallCluster, service):
    return status_of(cluster.store, cluster.service(service.id), cluster.now)


def test_phase_follows_a_rolling_update():
    cluster = SmallCluster(nodes=2)
    web = cluster.create(spec(2))
    assert status(cluster, web).phase is Phase.STARTING
    cluster.run_agents()
    assert status(cluster, web).phase is Phase.RUNNING
    cluster.update(web.id, spec(2, image="new"))
    found = status(cluster, web)
    assert (found.phase, found.done, found.total, found.counts.running, found.cause) == (Phase.UPDATING, 0, 2, 1, None)
    for _ in range(40):
        cluster.run_agents_once()
    assert (status(cluster, web).phase, status(cluster, web).done) == (Phase.RUNNING, 2)


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED, ServiceMode.REPLICATED_JOB])
@pytest.mark.parametrize(("end", "phase"), [(TaskState.COMPLETE, Phase.COMPLETE), (TaskState.FAILED, Phase.FAILED)])
def test_work_that_ends_is_complete_or_has_failed(mode: ServiceMode, end: TaskState, phase: Phase):
    cluster = SmallCluster(nodes=1)
    once = cluster.create(spec(None if mode.is_job else 1, mode=mode, restart=NEVER))
    cluster.report(cluster.tasks(once.id)[0].id, end)
    found = status(cluster, once)
    assert (found.phase, found.counts.desired) == (phase, int(end is TaskState.FAILED))
    assert (found.cause is None) == (end is TaskState.COMPLETE)


@pytest.mark.parametrize("end", [TaskState.COMPLETE, TaskState.FAILED])
def test_old_result_does_not_count_after_a_return_to_its_spec(end: TaskState):
    cluster = SmallCluster(nodes=1)
    once = cluster.create(spec(restart=NEVER))
    cluster.report(cluster.tasks(once.id)[0].id, end)
    cluster.wait(1)
    cluster.update(once.id, spec(image="new", restart=NEVER))
    returned = replace(cluster.service(once.id), spec=once.spec, spec_version=9, update_status=None)
    assert status_of(cluster.store, returned, cluster.now).phase is Phase.STARTING


def test_failed_slot_that_is_about_to_be_scaled_away_is_no_failure():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(2, restart=NEVER))
    cluster.run_agents()
    cluster.report(cluster.tasks(web.id)[1].id, TaskState.FAILED)
    assert status(cluster, web).phase is Phase.FAILED
    scaled = replace(web, spec=replace(web.spec, replicas=1))
    assert status_of(cluster.store, scaled, cluster.now).phase is Phase.RUNNING


def reject(cluster: SmallCluster, service, times: int, pause: int = 6) -> None:
    for _ in range(times):
        while not cluster.live(service.id):  # the backoff
            cluster.wait(1)
        (task,) = cluster.live(service.id)
        cluster.report_status(task.node_id, task.id, TaskStatus(cluster.now, TaskState.REJECTED, err="no such image"))
        cluster.wait(pause)


def test_wait_ends_when_every_node_has_rejected_tasks_since_its_start():
    cluster = SmallCluster(nodes=8)
    web, early, late = cluster.create(spec()), Rejections(), Rejections()

    def error(wait: Rejections) -> str:
        return wait.error(show_status(web, status(cluster, web), with_slots=True))

    reject(cluster, web, 8)
    assert status(cluster, web).rejections == 0
    assert error(early) == ""
    reject(cluster, web, 1)
    assert (error(early), error(late)) == ("no node can run its tasks: no such image", "")


def test_rejections_within_30_seconds_do_not_count():
    cluster = SmallCluster(nodes=1)
    web = cluster.create(spec(restart=RestartPolicy(delay=SECOND)))
    reject(cluster, web, 4, pause=2)
    assert status(cluster, web).rejections == 0
    assert status(cluster, web).slots[0].failures == 4


def test_cached_status_is_kept_until_its_tasks_or_other_objects_change():
    cluster = SmallCluster(nodes=1)
    known, web, db = KnownFindings(cluster.store), cluster.create(spec()), cluster.create(spec(name="db"))
    cluster.run_agents()

    def cached(service):
        found = known.status(cluster.service(service.id), cluster.now)
        assert found == status(cluster, service)
        return found

    first = cached(web)
    cached(db)
    cluster.report(cluster.live(db.id)[0].id, TaskState.FAILED)
    assert cached(web) is first
    assert cached(db).cause.code is Code.FAILURES
    node = cluster.node("node-0")
    cluster.put_node(replace(node, description=replace(node.description, daemon_errors=("KeyError",))))
    assert cached(web).cause.code is Code.DAEMON


def test_cached_wait_becomes_a_problem_without_a_change_of_the_store():
    cluster = SmallCluster(nodes=1)
    known, web = KnownFindings(cluster.store), cluster.create(spec())
    assert known.status(web, cluster.now + 9 * SECOND).cause is None
    assert known.status(web, cluster.now + 11 * SECOND).cause.code is Code.STARTING
