"""What the managers tell a new task about its service's other tasks, and what they say about one that is not ready."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument
from core.model import (
    NetworkAddress,
    NetworkReference,
    Peers,
    Readiness,
    ReadyState,
    ServiceSpec,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
    UpdateConfig,
    UpdateOrder,
)
from core.settings import ready
from manager.diagnosis import Code, Severity, of_service, of_task
from manager.validation import validate_service_spec
from tests.support.memory.small_cluster import SmallCluster, spec


def web(ports: str, image: str = "web:1", replicas: int = 1) -> ServiceSpec:
    update = UpdateConfig(order=UpdateOrder.START_FIRST)
    return replace(spec(replicas, image=image), labels={ready.LABEL: ports}, update=update)


def report(cluster: SmallCluster, task: Task, state: TaskState, readiness: Readiness) -> None:
    started_at = cluster.now if state is TaskState.RUNNING else 0
    cluster.report_status(
        task.node_id, task.id, TaskStatus(cluster.now, state, started_at=started_at, readiness=readiness)
    )


def newest(cluster: SmallCluster, service_id: str) -> Task:
    (task,) = (task for task in cluster.live(service_id) if task.status.state < TaskState.RUNNING)
    return task


@pytest.mark.parametrize(
    ("before", "found", "waits"),
    [
        ("80", Readiness(ReadyState.READY, 80, open_ports=(80,)), True),
        ("81", Readiness(ReadyState.READY, 81, open_ports=(81,)), True),
        ("", Readiness(open_ports=(80,)), True),
        ("80", Readiness(port=80, open_ports=(9090,)), False),
        ("80", Readiness(ReadyState.WRONG_ADDRESS, 80, "127.0.0.1"), False),
    ],
)
def test_new_task_waits_only_if_a_running_task_has_opened_a_port(before: str, found: Readiness, waits: bool):
    cluster = SmallCluster(nodes=1)
    service = cluster.create(web(before))
    first = newest(cluster, service.id)
    assert first.peers == Peers()
    report(cluster, first, TaskState.RUNNING, found)
    cluster.update(service.id, web("80", "web:2"))
    assert newest(cluster, service.id).peers == Peers(listen=waits)


def test_scale_up_waits_but_a_restart_of_the_only_task_does_not():
    cluster = SmallCluster(nodes=1)
    service = cluster.create(web("80"))
    report(cluster, newest(cluster, service.id), TaskState.RUNNING, Readiness(ReadyState.READY, 80))
    cluster.report(cluster.live(service.id)[0].id, TaskState.FAILED, 1)
    assert newest(cluster, service.id).peers == Peers(has_run=True)
    cluster.wait(5)
    report(cluster, newest(cluster, service.id), TaskState.RUNNING, Readiness(ReadyState.READY, 80))
    cluster.update(service.id, web("80", replicas=2))
    assert newest(cluster, service.id).peers == Peers(listen=True, has_run=True)


@pytest.mark.parametrize(
    ("found", "reason", "severity"),
    [
        (Readiness(port=80, open_ports=(81,)), "it does not listen on port 80, only on 81", Severity.WARNING),
        (Readiness(ReadyState.WRONG_ADDRESS, 80, "127.0.0.1"), "on port 80 only at 127.0.0.1", Severity.ERROR),
        (Readiness(ReadyState.NO_RESPONSE, 80), "it listens on port 80, but does not respond", Severity.WARNING),
        (Readiness(ReadyState.SERVER_ERROR, 80, http_status=500), "with status 500 on port 80", Severity.ERROR),
        (Readiness(ReadyState.SERVER_ERROR, 80, http_status=503), "with status 503 on port 80", Severity.WARNING),
    ],
)
def test_finding_names_the_cause_also_after_the_task_was_stopped(found: Readiness, reason: str, severity: Severity):
    cluster = SmallCluster(nodes=1)
    service = cluster.create(web("80"))
    task = newest(cluster, service.id)
    report(cluster, task, TaskState.STARTING, found)
    for seconds, expected in ((1, Severity.PROGRESS), (60, severity)):
        cluster.wait(seconds)
        (finding,) = (item for item in of_service(cluster.store, service, cluster.now) if item.code is Code.NOT_READY)
        assert (finding.severity, reason in finding.message) == (expected, True)
    report(cluster, task, TaskState.SHUTDOWN, found)
    (finding,) = of_task(cluster.store, cluster.task(task.id), cluster.now)
    assert (finding.code, reason in finding.message) == (Code.NOT_READY, True)


@pytest.mark.parametrize(
    ("address", "is_published", "state"),
    [
        ("0.0.0.0", True, ReadyState.READY),
        ("::", True, ReadyState.READY),
        ("10.255.0.5", True, ReadyState.READY),
        ("10.0.1.5", True, ReadyState.WRONG_ADDRESS),
        ("10.0.1.5", False, ReadyState.READY),
        ("::ffff:127.0.0.1", False, ReadyState.WRONG_ADDRESS),
    ],
)
def test_socket_must_cover_the_address_at_which_clients_arrive(address: str, is_published: bool, state: ReadyState):
    task = Task(
        spec=TaskSpec(networks=(NetworkReference("own"),)),
        addresses=(NetworkAddress("own", "10.0.1.5/24"), NetworkAddress("ingress", "10.255.0.5/16")),
    )
    assert ready.of_sockets(task, [(address, 80)], [80, 443], [80] if is_published else []).state is state


@pytest.mark.parametrize(
    "labels",
    [{ready.LABEL: text} for text in ("http", "0", "65536", "80,", "80/udp", "٨٠")]
    + [{ready.START_PERIOD: "-1s"}, {ready.START_PERIOD: "long"}, {"pyswarm.ready.startperiod": "5m"}],
)
def test_wrong_label_is_refused(labels: dict[str, str]):
    with pytest.raises(InvalidArgument, match=r"label pyswarm\.ready"):
        validate_service_spec(replace(spec(), labels=labels))
    assert ready.valid_settings(labels) == ready.Settings()
