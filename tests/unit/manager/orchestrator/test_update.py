"""Rolling updates.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

from collections.abc import Callable
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    EndpointSpec,
    FailureAction,
    NodeSpec,
    NodeState,
    Placement,
    PortConfig,
    RestartPolicy,
    Service,
    ServiceMode,
    ServiceSpec,
    TaskState,
    UpdateConfig,
    UpdateOrder,
    UpdateState,
    UpdateStatus,
)
from manager.orchestrator.rollout import Rollout
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node


@pytest.fixture
def cluster() -> SmallCluster:
    return SmallCluster(nodes=3)


def deploy(cluster: SmallCluster, wanted: ServiceSpec) -> Service:
    service = cluster.create(wanted)
    cluster.run_agents()
    return service


def rolling(config: UpdateConfig, replicas: int = 4, image: str = "other", **rest: object) -> ServiceSpec:
    return replace(spec(replicas, image=image, **rest), update=config)  # type: ignore[arg-type]


def images(cluster: SmallCluster, service_id: str) -> list[str]:
    tasks = sorted(cluster.live(service_id), key=lambda task: (task.slot, task.id))
    return [task.spec.container.image for task in tasks]


def state(cluster: SmallCluster, service_id: str) -> UpdateState:
    status = cluster.service(service_id).update_status
    return UpdateState.UNKNOWN if status is None else status.state


def outcome(cluster: SmallCluster, service_id: str) -> UpdateState:
    """Return the update's state after 5 s, the time for which new tasks are monitored."""
    cluster.wait(5)
    return state(cluster, service_id)


def test_UPD_01_every_task_is_replaced_in_its_slot(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(4))
    before = {task.slot for task in cluster.live(service.id)}
    cluster.update(service.id, rolling(UpdateConfig()))
    assert state(cluster, service.id) is UpdateState.UPDATING
    cluster.run_agents()
    assert images(cluster, service.id) == ["other"] * 4
    assert {task.slot for task in cluster.live(service.id)} == before
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


@pytest.mark.parametrize(("parallelism", "started"), [(1, 1), (2, 2), (0, 4)])
def test_UPD_01_parallelism_limits_the_slots_in_progress(cluster: SmallCluster, parallelism: int, started: int) -> None:
    service = deploy(cluster, spec(4))
    cluster.update(service.id, rolling(UpdateConfig(parallelism)))
    assert images(cluster, service.id).count("other") == started
    seen = started
    while state(cluster, service.id) is UpdateState.UPDATING:
        cluster.run_agents_once()
        moving = [task for task in cluster.live(service.id) if task.status.state is not TaskState.RUNNING]
        assert len(moving) <= started
        seen = max(seen, images(cluster, service.id).count("other"))
    assert seen == 4


def test_UPD_01_update_waits_for_the_delay_between_batches(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(3))
    cluster.update(service.id, rolling(UpdateConfig(delay=10 * SECOND), replicas=3))
    cluster.run_agents()
    for updated in (1, 2):
        assert images(cluster, service.id).count("other") == updated
        cluster.wait(9.9)
        cluster.run_agents()
        assert images(cluster, service.id).count("other") == updated
        cluster.wait(0.1)
        cluster.run_agents()
    assert images(cluster, service.id).count("other") == 3
    cluster.wait(9.9)
    assert state(cluster, service.id) is UpdateState.UPDATING
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


@pytest.mark.parametrize("limit", [0, 1])
def test_UPD_01_new_leader_keeps_the_delay(limit: int) -> None:
    cluster = SmallCluster(nodes=3, history=limit)
    service = deploy(cluster, spec(3))
    cluster.update(service.id, rolling(UpdateConfig(delay=10 * SECOND), replicas=3))
    cluster.run_agents()
    cluster.change_leader()
    cluster.settle()
    cluster.run_agents()
    assert sorted(images(cluster, service.id)) == ["busybox", "busybox", "other"]
    for _ in range(3):
        cluster.wait(10)
        cluster.run_agents()
    assert state(cluster, service.id) is UpdateState.COMPLETED
    assert len(cluster.tasks(service.id)) == 3, "no old task is left after the update"


@pytest.mark.parametrize("led_by", ["the same leader", "a new leader"])
def test_repeated_reports_do_not_delay_an_update(cluster: SmallCluster, led_by: str) -> None:
    service = deploy(cluster, spec(2))
    cluster.update(service.id, rolling(UpdateConfig(delay=5 * SECOND, monitor=5 * SECOND), replicas=2))
    for second in range(15):
        cluster.run_agents()
        for task in cluster.running(service.id):
            cluster.report_status(task.node_id, task.id, replace(task.status, message=f"still here at {second}"))
        if second == 3 and led_by == "a new leader":
            cluster.change_leader()
        cluster.wait(1)
    assert images(cluster, service.id) == ["other"] * 2
    assert state(cluster, service.id) is UpdateState.COMPLETED


def test_UPD_02_change_outside_the_task_spec_restarts_no_task(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(3))
    before = [task.id for task in cluster.tasks(service.id)]
    cluster.update(service.id, replace(spec(3), labels={"a": "b"}, update=UpdateConfig(parallelism=2)))
    cluster.run_agents()
    assert [task.id for task in cluster.tasks(service.id)] == before
    assert state(cluster, service.id) is UpdateState.UNKNOWN


def test_UPD_03_new_constraints_restart_only_tasks_on_unsuitable_nodes() -> None:
    cluster = SmallCluster()
    for number in range(4):
        cluster.put_node(make_node(f"node-{number}", spec=NodeSpec(labels={"zone": str(number % 2)})))
    service = deploy(cluster, spec(4))
    stay = {task.id for task in cluster.live(service.id) if task.node_id in ("node-0", "node-2")}
    cluster.update(service.id, spec(4, placement=Placement(("node.labels.zone==0",))))
    cluster.run_agents()
    assert stay < {task.id for task in cluster.live(service.id)}
    assert {task.node_id for task in cluster.live(service.id)} == {"node-0", "node-2"}
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


def test_tasks_with_automatic_ports_are_replaced_only_if_the_ports_change(cluster: SmallCluster) -> None:
    automatic = EndpointSpec(ports=(PortConfig(target_port=80),))
    service = deploy(cluster, replace(spec(2), endpoint=automatic))
    before = [task.id for task in cluster.tasks(service.id)]
    assert cluster.live(service.id)[0].ports[0].published_port >= 30_000
    cluster.update(service.id, replace(spec(2), endpoint=automatic, labels={"a": "b"}))
    cluster.run_agents()
    assert [task.id for task in cluster.tasks(service.id)] == before
    cluster.update(service.id, replace(spec(2), endpoint=EndpointSpec(ports=(PortConfig(target_port=81),))))
    cluster.run_agents()
    assert {port.target_port for task in cluster.live(service.id) for port in task.ports} == {81}
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


def test_reordered_ports_do_not_replace_the_task(cluster: SmallCluster) -> None:
    web, tls = PortConfig(target_port=80), PortConfig(target_port=443)
    fixed = replace(web, published_port=8080)
    service = cluster.create(replace(spec(1), endpoint=EndpointSpec(ports=(web, tls))))
    for ports in ((web, web), (web, fixed), (fixed, web)):
        cluster.run_agents()
        before = [task.id for task in cluster.live(service.id)]
        service = cluster.update(service.id, replace(spec(1), endpoint=EndpointSpec(ports=ports)))
        cluster.run_agents()
        (task,) = cluster.live(service.id)
        assert set(task.ports) == set(service.endpoint.ports)
        assert ([task.id] == before) == (ports == (fixed, web)), "a new order of the ports replaces no task"


def test_UPD_04_paused_update_continues_on_request(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(3))
    cluster.update(service.id, rolling(UpdateConfig(), replicas=3))

    def set_status(status: UpdateStatus | None) -> None:
        now = cluster.service(service.id)
        cluster.write(lambda tx: tx.update(replace(now, update_status=status)))
        cluster.settle()

    set_status(UpdateStatus(UpdateState.PAUSED))
    cluster.run_agents()
    cluster.change_leader()
    cluster.run_agents()
    assert images(cluster, service.id).count("other") == 1
    set_status(None)
    cluster.run_agents()
    assert images(cluster, service.id) == ["other"] * 3


def test_UPD_08_update_with_stop_first_never_runs_two_tasks_in_a_slot(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(2))
    cluster.update(service.id, rolling(UpdateConfig(), replicas=2))
    while state(cluster, service.id) is UpdateState.UPDATING:
        assert len(cluster.running(service.id)) <= 2
        cluster.run_agents_once()
    assert images(cluster, service.id) == ["other"] * 2


def test_UPD_08_update_with_start_first_stops_the_old_task_when_the_new_one_runs(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(1))
    (old,) = cluster.live(service.id)
    cluster.update(service.id, rolling(UpdateConfig(order=UpdateOrder.START_FIRST), replicas=1))
    assert images(cluster, service.id) == ["busybox", "other"]
    new = cluster.live(service.id)[1]
    cluster.report(new.id, TaskState.STARTING)
    assert cluster.task(old.id).desired_state is TaskState.RUNNING
    cluster.report(new.id, TaskState.RUNNING)
    assert cluster.task(old.id).desired_state is TaskState.SHUTDOWN
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


def test_update_with_start_first_keeps_the_old_task_if_the_new_one_fails(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(1))
    config = UpdateConfig(order=UpdateOrder.START_FIRST, failure_action=FailureAction.CONTINUE)
    cluster.update(service.id, rolling(config, replicas=1))
    tries = set()
    for _ in range(12):
        old, *new = cluster.live(service.id)
        assert old.spec.container.image == "busybox"
        tries |= {task.id for task in new}
        for task in new:
            cluster.report(task.id, TaskState.REJECTED)
        cluster.wait(1)
    assert 2 <= len(tries) <= 3


def test_update_with_start_first_replaces_unstarted_tasks_of_an_earlier_update(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(1))
    for image in ("second", "third"):
        cluster.update(service.id, rolling(UpdateConfig(order=UpdateOrder.START_FIRST), replicas=1, image=image))
    assert images(cluster, service.id) == ["busybox", "third"]
    cluster.run_agents()
    assert images(cluster, service.id) == ["third"]


def test_update_with_start_first_can_be_rolled_back_during_a_restart_delay(cluster: SmallCluster) -> None:
    config = UpdateConfig(order=UpdateOrder.START_FIRST)
    service = deploy(cluster, rolling(config, replicas=1, image="busybox", restart=RestartPolicy(delay=30 * SECOND)))
    cluster.report(cluster.running(service.id)[0].id, TaskState.FAILED)
    cluster.update(service.id, rolling(config, replicas=1, restart=RestartPolicy(delay=30 * SECOND)))
    assert images(cluster, service.id) == ["other"]
    cluster.roll_back(service.id)
    for _ in range(60):
        cluster.run_agents()
        cluster.wait(1)
    assert images(cluster, service.id) == ["busybox"]
    assert state(cluster, service.id) is UpdateState.ROLLBACK_COMPLETED


@pytest.mark.parametrize("led_by", ["the same leader", "a new leader"])
def test_service_can_be_scaled_during_a_start_first_update(cluster: SmallCluster, led_by: str) -> None:
    service = deploy(cluster, spec(3))
    config = UpdateConfig(parallelism=0, order=UpdateOrder.START_FIRST)
    cluster.update(service.id, rolling(config, replicas=3))
    if led_by == "a new leader":
        cluster.change_leader()
    cluster.update(service.id, rolling(config, replicas=2))
    cluster.run_agents()
    assert images(cluster, service.id) == ["other"] * 2
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


def test_UPD_09_new_update_replaces_the_running_one(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(4))
    cluster.update(service.id, rolling(UpdateConfig(), image="second"))
    cluster.run_agents_once()
    cluster.update(service.id, rolling(UpdateConfig(), image="third"))
    cluster.run_agents()
    assert images(cluster, service.id) == ["third"] * 4


def test_change_during_an_update_does_not_exceed_the_parallelism(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(4))
    cluster.update(service.id, rolling(UpdateConfig()))
    cluster.update(service.id, replace(rolling(UpdateConfig()), labels={"a": "b"}))
    assert images(cluster, service.id).count("other") == 1
    cluster.run_agents()
    assert images(cluster, service.id) == ["other"] * 4


@pytest.mark.parametrize("led_by", ["the same leader", "a new leader"])
def test_new_update_begins_with_slots_without_a_running_task(cluster: SmallCluster, led_by: str) -> None:
    service = deploy(cluster, spec(3))
    cluster.update(service.id, rolling(UpdateConfig(), replicas=3))
    while sum(task.status.state is TaskState.RUNNING for task in cluster.live(service.id) if task.slot == 1) == 0:
        cluster.run_agents_once()
    assert images(cluster, service.id) == ["other", "other", "busybox"]
    if led_by == "a new leader":
        cluster.change_leader()
    cluster.update(service.id, rolling(UpdateConfig(), replicas=3, image="third"))
    assert images(cluster, service.id) == ["other", "third", "busybox"]


def test_new_leader_continues_an_update(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(4))
    cluster.update(service.id, rolling(UpdateConfig()))
    while state(cluster, service.id) is UpdateState.UPDATING:
        cluster.run_agents_once()
        cluster.change_leader()
        cluster.settle()
        moving = [task for task in cluster.live(service.id) if task.status.state is not TaskState.RUNNING]
        assert len(moving) <= 1
    assert images(cluster, service.id) == ["other"] * 4


def test_UPD_10_slot_with_two_live_tasks_is_reduced_to_one(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(2))
    (task,) = cluster.store.tasks_of_slot(service.id, 1)
    cluster.write(lambda tx: tx.create(replace(task, id="twin")))
    cluster.change_leader()
    cluster.settle()
    cluster.run_agents()
    assert sorted(task.slot for task in cluster.live(service.id)) == [1, 2]


def test_UPD_12_global_service_is_updated_despite_a_down_node(cluster: SmallCluster) -> None:
    service = deploy(cluster, spec(mode=ServiceMode.GLOBAL))
    node = cluster.node("node-1")
    cluster.put_node(replace(node, status=replace(node.status, state=NodeState.DOWN)))
    cluster.update(service.id, spec(mode=ServiceMode.GLOBAL, image="other"))
    assert images(cluster, service.id).count("other") == 1
    cluster.run_agents(without=["node-1"])
    assert images(cluster, service.id) == ["other"] * 2
    assert outcome(cluster, service.id) is UpdateState.COMPLETED


def test_rollback_uses_its_own_configuration(cluster: SmallCluster) -> None:
    first = replace(spec(4), rollback=UpdateConfig(parallelism=2))
    service = deploy(cluster, first)
    cluster.update(service.id, rolling(UpdateConfig(), image="second"))
    cluster.run_agents()
    started = UpdateStatus(UpdateState.ROLLBACK_STARTED, started_at=cluster.now)
    back = cluster.service(service.id)
    back = replace(back, spec=first, spec_version=back.spec_version + 1, update_status=started)
    cluster.write(lambda tx: tx.update(back))
    cluster.settle()
    assert images(cluster, service.id).count("busybox") == 2
    cluster.run_agents()
    assert images(cluster, service.id) == ["busybox"] * 4
    assert outcome(cluster, service.id) is UpdateState.ROLLBACK_COMPLETED


def test_event_of_one_task_causes_checks_of_only_a_few_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[object] = []
    cluster = SmallCluster(nodes=10)
    service = cluster.create(spec(500))
    cluster.report_all_running(service.id)
    cluster.update(service.id, rolling(UpdateConfig(), replicas=500))
    update: Callable[..., None] = Rollout.update

    def counted(rollout: Rollout, *arguments: object) -> None:
        calls.append(arguments)
        update(rollout, *arguments)

    monkeypatch.setattr(Rollout, "update", counted)
    (old,) = [task for task in cluster.tasks(service.id) if task.desired_state is TaskState.SHUTDOWN]
    cluster.report(old.id, TaskState.SHUTDOWN)
    assert 0 < len(calls) < 10
