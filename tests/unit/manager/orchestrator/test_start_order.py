"""The start of a new service that depends on other services."""

from dataclasses import replace

import pytest

from core.model import (
    DependencyCondition,
    HealthCheck,
    NodeState,
    NodeStatus,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceDependency,
    ServiceMode,
    ServiceSpec,
    TaskState,
)
from manager.orchestrator.start_conditions import with_wait
from manager.state.store import Transaction
from tests.support.memory.small_cluster import SmallCluster, spec

STARTED = DependencyCondition.SERVICE_STARTED
HEALTHY = DependencyCondition.SERVICE_HEALTHY
COMPLETED = DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY
NEVER = RestartPolicy(RestartCondition.NONE)


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=2)


def dependent(*conditions: tuple[str, DependencyCondition], name: str = "web", required: bool = True) -> ServiceSpec:
    dependencies = tuple(ServiceDependency(other, condition, required) for other, condition in conditions)
    return replace(spec(2, name=name), depends_on=dependencies)


def checked(test: tuple[str, ...]) -> ServiceSpec:
    """Return the spec of a service `db` with a health check."""
    made = spec(name="db")
    return replace(
        made, task=replace(made.task, container=replace(made.task.container, health_check=HealthCheck(test)))
    )


def waits(cluster: SmallCluster, service: Service) -> str:
    """Return the reason why all tasks of the service wait, or an empty string if all have a node."""
    tasks = cluster.live(service.id)
    reasons = {task.status.err if task.status.state is TaskState.NEW else "" for task in tasks}
    assert len(tasks) == service.spec.replicas
    (reason,) = reasons
    assert all(bool(task.node_id) is not bool(reason) for task in tasks)
    return reason


@pytest.mark.parametrize(
    ("condition", "goal"), [(STARTED, "to start"), (HEALTHY, "to be healthy"), (COMPLETED, "to complete")]
)
def test_tasks_wait_for_the_condition(cluster: SmallCluster, condition: DependencyCondition, goal: str) -> None:
    db = cluster.create(spec(name="db", restart=NEVER))
    web = cluster.create(dependent(("db", condition)))
    assert waits(cluster, web) == f"waits for service db {goal}"
    cluster.run_agents()
    assert bool(waits(cluster, web)) is (condition is COMPLETED)
    cluster.report(cluster.tasks(db.id)[0].id, TaskState.COMPLETE)
    assert waits(cluster, web) == ""


def test_task_on_a_node_that_is_down_fulfils_no_condition(cluster: SmallCluster) -> None:
    db = cluster.create(spec(1, name="db"))
    cluster.run_agents()
    (task,) = cluster.running(db.id)

    def lose_node(tx: Transaction) -> str:
        tx.update(replace(tx.node(task.node_id), status=NodeStatus(NodeState.DOWN)))
        return with_wait(tx, Service(spec=dependent(("db", HEALTHY)))).wait_reason

    assert cluster.write(lose_node) == "waits for service db to be healthy"


def test_task_that_is_not_healthy_yet_counts_as_started(cluster: SmallCluster) -> None:
    db = cluster.create(checked(("CMD", "true")))
    one = cluster.create(dependent(("db", STARTED), name="one"))
    other = cluster.create(dependent(("db", HEALTHY), name="other"))
    cluster.report(cluster.tasks(db.id)[0].id, TaskState.STARTING)
    assert waits(cluster, one) == ""
    assert waits(cluster, other) == "waits for service db to be healthy"


def test_tasks_wait_for_all_dependencies(cluster: SmallCluster) -> None:
    for name in ("db", "cache"):
        cluster.create(spec(name=name))
    web = cluster.create(dependent(("db", STARTED), ("cache", STARTED)))
    for name in ("cache", "db"):
        assert waits(cluster, web)
        found = cluster.store.service_by_name(name)
        assert found is not None
        cluster.report(cluster.tasks(found.id)[0].id, TaskState.RUNNING)
    assert waits(cluster, web) == ""


@pytest.mark.parametrize("mode", [ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB])
def test_job_completes_when_all_its_tasks_have_completed(cluster: SmallCluster, mode: ServiceMode) -> None:
    completions = 2 if mode is ServiceMode.REPLICATED_JOB else None
    job = cluster.create(replace(spec(None, name="job", mode=mode), total_completions=completions))
    web = cluster.create(dependent(("job", COMPLETED)))
    for _ in range(2):
        assert waits(cluster, web) == "waits for service job to complete"
        unfinished = [task for task in cluster.tasks(job.id) if task.status.state < TaskState.COMPLETE]
        cluster.report(unfinished[0].id, TaskState.COMPLETE)
    assert waits(cluster, web) == ""


def test_tasks_of_an_earlier_run_of_a_job_do_not_count(cluster: SmallCluster) -> None:
    job = cluster.create(spec(None, name="job", mode=ServiceMode.REPLICATED_JOB))
    cluster.run_agents()
    cluster.update(job.id, job.spec)
    web = cluster.create(dependent(("job", COMPLETED)))
    assert waits(cluster, web) == "waits for service job to complete"
    cluster.run_agents()
    assert waits(cluster, web) == ""


def test_only_the_first_start_of_a_service_waits(cluster: SmallCluster) -> None:
    db = cluster.create(spec(name="db"))
    web = cluster.create(dependent(("db", HEALTHY)))
    cluster.run_agents()
    cluster.remove_service(db.id)
    cluster.report(cluster.tasks(web.id)[0].id, TaskState.FAILED)
    cluster.wait(60)
    cluster.run_agents()
    assert waits(cluster, web) == ""
    web = cluster.update(web.id, replace(web.spec, replicas=5))
    assert waits(cluster, web) == ""
    web = cluster.update(web.id, replace(web.spec, task=replace(web.spec.task, force_update=1)))
    cluster.change_leader()
    cluster.wait(60)
    assert waits(cluster, web) == ""


def test_service_starts_at_once_if_its_dependencies_run_already(cluster: SmallCluster) -> None:
    cluster.create(spec(name="db"))
    cluster.run_agents()
    web = cluster.create(dependent(("DB", HEALTHY)))
    assert waits(cluster, web) == ""


def test_tasks_still_wait_after_a_change_of_leader(cluster: SmallCluster) -> None:
    cluster.create(spec(name="db"))
    web = cluster.create(dependent(("db", STARTED)))
    cluster.change_leader()
    cluster.settle()
    assert waits(cluster, web) == "waits for service db to start"
    cluster.run_agents()
    assert waits(cluster, web) == ""


def test_update_can_remove_the_dependency(cluster: SmallCluster) -> None:
    web = cluster.create(dependent(("db", STARTED)))
    cluster.update(web.id, replace(web.spec, depends_on=()))
    assert waits(cluster, web) == ""


def test_reason_mentions_a_missing_service(cluster: SmallCluster) -> None:
    web = cluster.create(dependent(("db", STARTED)))
    assert waits(cluster, web) == "waits for service db to start: there is no such service"
    cluster.create(spec(name="db"))
    assert waits(cluster, web) == "waits for service db to start"
    cluster.run_agents()
    assert waits(cluster, web) == ""


def test_optional_dependency_is_ignored_if_it_cannot_be_fulfilled(cluster: SmallCluster) -> None:
    job = cluster.create(spec(None, name="job", mode=ServiceMode.REPLICATED_JOB, restart=NEVER))
    web = cluster.create(dependent(("job", COMPLETED), ("db", STARTED), required=False))
    assert waits(cluster, web) == "waits for service job to complete"
    cluster.report(cluster.tasks(job.id)[0].id, TaskState.FAILED)
    assert waits(cluster, web) == ""


@pytest.mark.parametrize("condition", [STARTED, HEALTHY, COMPLETED])
def test_reason_mentions_failed_tasks_that_are_not_restarted(
    cluster: SmallCluster, condition: DependencyCondition
) -> None:
    db = cluster.create(spec(2, name="db", restart=NEVER))
    web = cluster.create(dependent(("db", condition)))
    reason = waits(cluster, web)
    first, second = cluster.tasks(db.id)
    for task in (first, second):
        assert waits(cluster, web) == reason
        failed = replace(task.status, state=TaskState.REJECTED, err="No such image")
        cluster.report_status(task.node_id, task.id, failed)
    assert waits(cluster, web) == f"{reason}: the tasks of db have ended and are not restarted: No such image"


def test_reason_does_not_mention_a_failed_task_that_will_be_restarted(cluster: SmallCluster) -> None:
    db = cluster.create(spec(name="db"))
    web = cluster.create(dependent(("db", STARTED)))
    cluster.report(cluster.tasks(db.id)[0].id, TaskState.FAILED)
    assert waits(cluster, web) == "waits for service db to start"


def test_reason_mentions_a_service_without_replicas(cluster: SmallCluster) -> None:
    db = cluster.create(spec(0, name="db"))
    web = cluster.create(dependent(("db", STARTED)))
    assert waits(cluster, web) == "waits for service db to start: db has 0 replicas, so run pyswarm service scale db=1"
    cluster.update(db.id, replace(db.spec, replicas=1))
    assert waits(cluster, web) == "waits for service db to start"


def test_reason_mentions_a_disabled_health_check(cluster: SmallCluster) -> None:
    cluster.create(checked(("NONE",)))
    web = cluster.create(dependent(("db", HEALTHY)))
    assert (
        waits(cluster, web)
        == "waits for service db to be healthy: the health check of db is disabled, so depend on service_started"
    )


def test_reason_mentions_services_that_wait_for_each_other(cluster: SmallCluster) -> None:
    web = cluster.create(dependent(("api", STARTED), name="web"))
    api = cluster.create(dependent(("db", STARTED), name="api"))
    db = cluster.create(dependent(("web", STARTED), name="db"))
    advice = "so remove one of the dependencies between them"
    assert waits(cluster, web) == f"waits for service api to start: api itself waits for web, {advice}"
    assert waits(cluster, api) == f"waits for service db to start: db itself waits for api, {advice}"
    assert waits(cluster, db) == f"waits for service web to start: web itself waits for db, {advice}"
    cluster.update(db.id, replace(db.spec, depends_on=()))
    assert waits(cluster, web) == "waits for service api to start"
