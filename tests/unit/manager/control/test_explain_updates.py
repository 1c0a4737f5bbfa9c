"""Explanations during an update."""

from dataclasses import replace

from core.model import Explanation, Placement, Service, ServiceSpec, TaskState, UpdateConfig, UpdateOrder
from manager.control.explain import Scratch, explain_service, explain_task
from tests.support.memory.small_cluster import SmallCluster, spec


def start_first(image: str, **rest: object) -> ServiceSpec:
    return replace(spec(1, image=image, **rest), update=UpdateConfig(order=UpdateOrder.START_FIRST))


def explain(cluster: SmallCluster, service: Service) -> tuple[Explanation, Explanation]:
    """Return the explanations of the service and of its newest task."""
    scratch = Scratch(cluster.store.transaction(), cluster.suspects, cluster.now)
    return (
        explain_service(scratch, cluster.service(service.id)),
        explain_task(scratch, cluster.tasks(service.id)[-1]),
    )


def test_explanation_names_the_old_task_that_blocks_the_new_one() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(start_first("first", placement=Placement(max_replicas=1)))
    cluster.run_agents()
    (old,) = cluster.running(service.id)
    cluster.update(service.id, start_first("second", placement=Placement(max_replicas=1)))
    for explanation in explain(cluster, service):
        assert explanation.message.endswith(
            f"; the old task {old.name} has to stop before the new one can start on host-node-0: "
            "to stop the old task first, run `pyswarm service update --update-order stop-first web`"
        )


def test_explanation_omits_the_old_task_if_a_constraint_blocks_the_new_one() -> None:
    cluster = SmallCluster(nodes=1)
    service = cluster.create(start_first("first"))
    cluster.run_agents()
    cluster.update(service.id, start_first("second", placement=Placement(constraints=("node.labels.a==b",))))
    assert cluster.tasks(service.id)[-1].status.state is TaskState.PENDING
    for explanation in explain(cluster, service):
        assert explanation.waiting == 1
        assert "has to stop before" not in explanation.message
