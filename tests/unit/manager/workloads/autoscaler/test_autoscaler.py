"""The autoscaler among the other controllers, in simulated time."""

from collections.abc import Callable, Collection
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    FailureAction,
    Placement,
    ResourceRequirements,
    Resources,
    Service,
    ServiceDependency,
    ServiceSpec,
    Task,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
)
from core.model.routes import Route
from core.model.traffic import RouteCounts
from core.settings import canary
from core.settings.autoscale import Hold
from core.settings.labels import STACK
from core.settings.routes import route_labels
from manager.diagnosis import Finding, Severity
from manager.releases.stopping import start_services, stop_services
from manager.routing.router_commands import update_router
from manager.routing.settings import router_of, router_service
from manager.routing.traffic import ServiceTraffic
from manager.rules.ingress_network import create_ingress_network
from manager.state.store import Commit
from manager.transactions import services
from manager.workloads.autoscaler.findings import of_autoscaler
from manager.workloads.autoscaler.readings import TaskLoad
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node
from tests.support.memory.usage_reports import report_usage

LABELS = {"pyswarm.autoscale": "2-10", "pyswarm.autoscale.cpu": "0.28", "pyswarm.autoscale.down-after": "1m"}
ROUTE = route_labels([Route("web.test", port=80)])


def web_spec(replicas: int | None = 2, image: str = "web:1", labels: dict[str, str] = LABELS, **rest) -> ServiceSpec:
    return replace(spec(replicas, image=image, **rest), labels=labels, update=UpdateConfig(parallelism=0))


class Web:
    def __init__(self, made: ServiceSpec) -> None:
        self.cluster = cluster = SmallCluster()
        cluster.write(lambda tx: create_ingress_network(tx, "ingress"))
        for number in range(3):
            node = make_node(f"node-{number}")
            cluster.put_node(replace(node, description=replace(node.description, network_features=("overlay",))))
        router = router_of(cluster.store)
        cluster.write(lambda tx: update_router(tx, router.meta.version, replace(router.spec, image="r"), False, ""))
        self.id = cluster.create(made).id
        cluster.run_agents()

    @property
    def service(self) -> Service:
        return self.cluster.service(self.id)

    @property
    def replicas(self) -> int | None:
        return self.service.spec.replicas

    @property
    def finding(self) -> Finding:
        (found,) = of_autoscaler(self.service, self.cluster.readings.status([self.id]), self.cluster.now)
        return found

    def run(
        self, seconds: int, cpus: float | Callable[[Task], float] = 0.0, silent: Collection[str] = (), requests: int = 0
    ) -> list[int | None]:
        """Spread `cpus` over the running tasks. Return the numbers of replicas, without repetitions."""
        cluster, seen = self.cluster, [self.replicas]

        def load_of(task: Task) -> TaskLoad:
            return TaskLoad(cpus(task) if callable(cpus) else cpus / len(cluster.running(self.id)), 100 << 20)

        for _ in range(seconds // 5):
            cluster.traffic[self.id] = ServiceTraffic(cluster.traffic[self.id].stable + RouteCounts(5 * requests))
            cluster.wait(5)
            cluster.run_agents()
            report_usage(cluster, (node.id for node in cluster.store.nodes() if node.id not in silent), load_of)
            seen += [self.replicas] if self.replicas != seen[-1] else []
        return seen


@pytest.fixture
def web() -> Web:
    """Return a service that has grown from 2 to 4 tasks."""
    made = Web(web_spec())
    assert made.run(150, cpus=1) == [2, 4]
    return made


def test_step_starts_tasks_and_changes_nothing_else() -> None:
    web = Web(web_spec())
    before = web.service
    web.run(150, cpus=1)
    step = web.service.autoscale
    assert (step.before, step.after, step.reason) == (2, 4, "CPU 0.5, target 0.28")
    assert len(web.cluster.running(web.id)) == 4
    assert replace(web.service, spec=before.spec, autoscale=None) == before
    assert web.finding.message == "web is autoscaled to 4 of 2-10 replicas; CPU 0.25, target 0.28"


def test_update_that_was_read_before_a_step_succeeds_and_keeps_the_count() -> None:
    web = Web(web_spec())
    read, commits = web.service, list[Commit]()
    web.cluster.follower.watch(commits.append)
    web.run(90, cpus=1)
    steps = [event for commit in commits for event in commit.events if isinstance(event.object, Service)]
    assert [(event.old.spec.replicas, event.object.spec.replicas) for event in steps] == [(2, 4)]
    wanted = web_spec(image="web:2")
    web.cluster.write(lambda tx: services.update_service(tx, web.id, read.meta.version, wanted, web.cluster.now))
    assert (web.replicas, web.service.spec.task.container.image) == (4, "web:2")


def test_service_shrinks_only_after_down_after(web: Web) -> None:
    assert web.run(60) == [4]
    assert "it shrinks in about" in web.finding.message
    assert web.run(20) == [4, 2]
    assert len(web.cluster.running(web.id)) == 2


def test_new_leader_waits_for_down_after_again(web: Web) -> None:
    web.run(50)
    web.cluster.change_leader()
    assert web.run(60) == [4]
    assert web.run(30) == [4, 2]


def test_clock_that_is_set_back_does_not_stop_the_decisions(web: Web) -> None:
    web.cluster.now -= 3600 * SECOND
    web.cluster.readings.statuses.clear()
    web.cluster.create(spec(name="other"))
    assert web.cluster.readings.status([web.id])


def test_idle_service_causes_no_log_entries() -> None:
    web = Web(web_spec())
    index = web.cluster.store.index
    web.run(300)
    assert web.cluster.store.index == index


def test_tasks_without_samples_do_not_lower_the_count(web: Web) -> None:
    assert web.run(300, cpus=lambda task: 0.24, silent=["node-0", "node-1"]) == [4]
    assert web.run(300, silent=["node-0", "node-1", "node-2"]) == [4]
    assert web.finding.message.endswith("it waits for samples of its tasks' usage")


def test_start_up_load_adds_no_task() -> None:
    web = Web(web_spec())
    web.run(60)
    web.cluster.update(web.id, web_spec(image="web:2"))

    def busy_at_first(task: Task) -> float:
        # A report is the average of 15 s.
        return float(task.spec.container.image == "web:2" and web.cluster.now - task.status.started_at < 44 * SECOND)

    assert web.run(30, busy_at_first) == [2]
    assert web.finding.message.endswith("it waits for tasks that have not been healthy for 30s yet")
    assert web.run(120, busy_at_first) == [2]


def test_full_cluster_does_not_lead_to_the_maximum() -> None:
    web = Web(web_spec(placement=Placement(max_replicas=1)))
    assert web.run(600, cpus=lambda task: 0.6) == [2, 5]
    assert web.finding.severity is Severity.WARNING
    assert web.finding.message.endswith("it does not grow while tasks wait for a node")
    assert web.run(90)[-1] == 2


def test_wait_for_a_dependency_is_not_blamed_on_the_nodes() -> None:
    web = Web(replace(web_spec(), depends_on=(ServiceDependency("db", required=True),)))
    web.run(30)
    assert (web.finding.severity, web.finding.remedy) == (Severity.NOTE, "")


def test_service_at_its_maximum_needs_attention() -> None:
    web = Web(web_spec())
    assert web.run(300, cpus=5) == [2, 6, 10]
    assert (web.finding.severity, web.finding.remedy) == (
        Severity.WARNING,
        "raise the maximum in the label pyswarm.autoscale",
    )


def test_percentages_refer_to_the_reservation() -> None:
    labels = {"pyswarm.autoscale": "2-10", "pyswarm.autoscale.cpu": "70%", "pyswarm.autoscale.memory": "80%"}
    reserved = ResourceRequirements(reservations=Resources(nano_cpus=10**8, memory_bytes=200 << 20))
    web = Web(web_spec(labels=labels, resources=reserved))
    assert web.run(120, cpus=0.224) == [2, 4]
    assert web.service.autoscale.reason == "CPU 112 %, target 70 %"
    assert web.finding.message.endswith("CPU 56 %, target 70 %; memory 50 %, target 80 %")


def test_requests_decide_while_all_routers_are_connected() -> None:
    labels = {"pyswarm.autoscale": "1-10", "pyswarm.autoscale.requests": "100", "pyswarm.autoscale.down-after": "30s"}
    web = Web(web_spec(1, labels=labels | ROUTE))
    assert web.run(60, requests=250) == [1, 3]
    assert web.service.autoscale.reason == "requests 250/s, target 100/s"
    web.cluster.suspects.add(web.cluster.running(router_service(web.cluster.store).id)[0].node_id)
    assert web.run(120) == [3]
    assert web.finding.message.endswith("it waits for the routers' counts of requests")
    web.cluster.suspects.clear()
    assert web.run(75) == [3, 1]


@pytest.mark.parametrize("order", UpdateOrder)
def test_rolling_update_neither_shrinks_nor_grows_the_service(web: Web, order: UpdateOrder) -> None:
    slow = UpdateConfig(parallelism=1, delay=100 * SECOND, order=order)
    web.cluster.update(web.id, replace(web_spec(image="web:2"), update=slow))
    assert web.run(100, cpus=lambda task: 0.28) == [4]
    assert web.run(180) == [4]
    assert web.finding.message.endswith("it does not shrink until its update has ended")
    assert web.run(150) == [4, 2]


def test_service_grows_during_a_rolling_update_which_then_completes(web: Web) -> None:
    web.cluster.update(web.id, replace(web_spec(image="web:2"), update=UpdateConfig(delay=30 * SECOND)))
    assert web.run(60, cpus=2.2)[-1] > 4
    assert web.service.update_status.state is UpdateState.UPDATING
    web.run(120, cpus=2.2)
    assert web.service.update_status.state is UpdateState.COMPLETED
    assert [task.spec.container.image for task in web.cluster.running(web.id)] == ["web:2"] * 8


def test_rollback_after_steps_restores_the_image_and_keeps_the_count(web: Web) -> None:
    web.cluster.update(web.id, web_spec(image="web:2"))
    assert web.run(300, cpus=2.7) == [4, 8, 10]
    assert web.cluster.roll_back(web.id).spec == web_spec(10)


@pytest.mark.parametrize("more", [{}, ROUTE | {canary.PREFIX + "steps": "50"}], ids=["rolling", "canary"])
def test_automatic_rollback_keeps_the_count(more: dict[str, str]) -> None:
    web = Web(web_spec(labels=LABELS | more))
    web.run(60)
    careful = UpdateConfig(monitor=600 * SECOND, failure_action=FailureAction.ROLLBACK, order=UpdateOrder.START_FIRST)
    web.cluster.update(web.id, replace(web_spec(image="web:2", labels=LABELS | more), update=careful))
    assert (web.service.trial is not None) == bool(more)
    count = web.run(120, cpus=1.5)[-1]
    assert count > 2
    new = next(task for task in web.cluster.running(web.id) if task.spec.container.image == "web:2")
    web.cluster.report(new.id, TaskState.FAILED, 1)
    assert (web.replicas, web.service.spec.task.container.image) == (count, "web:1")


@pytest.mark.parametrize(
    ("span", "requested", "kept"), [("2-10", 7, 4), ("2-10", None, 4), ("5-5", 2, 5), ("1-3", 2, 3), (None, 7, 7)]
)
def test_update_keeps_the_count_within_the_new_range(
    web: Web, span: str | None, requested: int | None, kept: int
) -> None:
    labels = LABELS | {"pyswarm.autoscale": span} if span else {}
    assert web.cluster.update(web.id, web_spec(requested, labels=labels)).spec.replicas == kept


def test_request_that_changes_only_the_number_keeps_the_spec_for_rollbacks(web: Web) -> None:
    web.cluster.update(web.id, web_spec(image="web:2"))
    assert web.cluster.update(web.id, web_spec(9, "web:2")).previous_spec.task.container.image == "web:1"


def test_zero_replicas_stop_the_autoscaler_until_another_number_is_sent(web: Web) -> None:
    web.cluster.update(web.id, web_spec(0))
    assert web.run(120) == [0]
    assert web.cluster.readings.statuses[web.id].hold == Hold.STOPPED
    assert web.finding.message == "web is not autoscaled while it has 0 replicas"
    assert web.cluster.update(web.id, web_spec(1)).spec.replicas == 2
    assert web.run(90, cpus=1) == [2, 4]


def test_autoscaler_forgets_removed_services(web: Web) -> None:
    web.cluster.remove_service(web.id)
    web.cluster.wait(20)
    assert web.cluster.readings.status([]) == []


def stored_by_an_earlier_version(labels: dict[str, str]) -> Web:
    web = Web(web_spec(1, labels={}))
    web.cluster.write(lambda tx: tx.change(web.service, spec=web_spec(1, labels=labels)))
    return web


def test_stored_labels_take_effect() -> None:
    web = stored_by_an_earlier_version(LABELS)
    assert web.run(30) == [1, 2]
    assert web.service.autoscale.reason == "the range is 2-10"


@pytest.mark.parametrize(
    ("labels", "reason"),
    [
        ({"pyswarm.autoscale": "yes"}, "invalid range 'yes'"),
        ({"pyswarm.autoscale": "1-5", "pyswarm.autoscale.cpu": "70%"}, "refers to a reservation"),
    ],
)
def test_stored_labels_that_cannot_work_change_nothing_and_are_reported(labels: dict[str, str], reason: str) -> None:
    web = stored_by_an_earlier_version(labels)
    assert web.run(90, cpus=1) == [1]
    assert web.finding.severity is Severity.WARNING
    assert reason in web.finding.message


def test_stopped_service_keeps_its_replicas_for_the_start() -> None:
    web = Web(web_spec(labels=LABELS | {STACK: "shop"}))
    cluster = web.cluster
    web.run(150, cpus=1)
    cluster.write(lambda tx: stop_services(tx, "shop", (), "ann", cluster.now))
    assert web.run(200) == [4]
    assert [status.hold for status in cluster.readings.status([web.id])] == ["stopped"]
    cluster.write(lambda tx: start_services(tx, "shop", (), "ann", cluster.new_id, cluster.now))
    web.run(10)
    assert len(cluster.running(web.id)) == 4
