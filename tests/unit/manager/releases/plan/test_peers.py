"""What the tasks of a release learn about the other tasks of their service, and what the plan learns from them."""

from dataclasses import replace

import pytest

from core.model import EndpointSpec, PortConfig, Protocol, Task, TaskState
from core.settings import ready, updates
from core.settings.ready import Speaks
from core.settings.releases import ORDER_KEY, Method, State
from manager.releases.steps import cancel_release
from tests.support.memory.releases import SAFE_UPDATE
from tests.support.memory.site import PORT, Site, app
from tests.support.memory.site_specs import ONE_AT_A_TIME


def newest_task(site: Site) -> Task:
    return max(site.store.tasks(), key=lambda task: task.meta.created_at)


def report(site: Site, task: Task, **fields) -> None:
    """Let a running task report more about its ports."""
    status = site.task(task.id).status
    status = replace(status, readiness=replace(status.readiness, **fields))
    site.write(lambda tx: tx.change(tx.task(task.id), status=status))


@pytest.mark.parametrize(
    ("fields", "is_order_open", "method"),
    [
        ({}, True, Method.STOP_FIRST),
        ({}, False, Method.SWITCH),
        ({"image": "pgbouncer"}, True, Method.SWITCH),
        ({"host": "shop.test"}, True, Method.SWITCH),
        ({"replicas": 2}, True, Method.SWITCH),
    ],
    ids=["unknown", "order in the file", "proxy", "route", "replicas"],
)
def test_single_server_with_lasting_connections_of_another_protocol_stops_first(fields, is_order_open, method):
    def version(number: int, image: str = "broker", **others):
        return app("hub", f"{image}:{number}", **others)

    site, options = Site(), {"may_stop_first": ("hub",) if is_order_open else ()}
    site.deploy(version(1, **fields), **options)
    assert site.deploy(version(2, **fields), **options).services[0].plan.method == Method.SWITCH
    assert newest_task(site).peers.watches_connections == (method is Method.STOP_FIRST)
    report(site, newest_task(site), lasting_ports=(PORT,))
    assert site.send(version(3, **fields), **options).release.services[0].plan.method == method


@pytest.mark.parametrize(("protocol", "method"), [("other", Method.STOP_FIRST), ("http", Method.SWITCH)])
def test_clients_of_an_earlier_task_count_until_the_port_speaks_http(protocol, method):
    site = Site()
    site.deploy(app("hub", "broker:1"), may_stop_first=("hub",))
    report(site, newest_task(site), lasting_ports=(PORT,))
    site.deploy(app("hub", "broker:2"), may_stop_first=("hub",))
    report(site, newest_task(site), protocols={PORT: protocol})
    assert site.send(app("hub", "broker:3"), may_stop_first=("hub",)).release.services[0].plan.method == method


def test_broker_never_runs_twice_in_an_update_and_its_revert():
    site = Site()
    site.deploy(app("hub", "broker:1", rollback=SAFE_UPDATE), may_stop_first=("hub",))
    report(site, newest_task(site), lasting_ports=(PORT,))
    plan = site.send(app("hub", "broker:2", rollback=SAFE_UPDATE), may_stop_first=("hub",)).release.services[0].plan
    assert (f"its port {PORT} without HTTP" in plan.why, plan.key, plan.has_outage) == (True, ORDER_KEY, True)
    seen = set()
    for second in range(20):
        if second == 10:
            site.keeps_running = {newest_task(site).id}
            site.write(lambda tx: cancel_release(tx, "shop", "ann"))
        if second == 15:
            site.keeps_running = set()
        site.run(1)
        seen.add(
            tuple(task.spec.container.image for task in site.store.tasks() if task.status.state is TaskState.RUNNING)
        )
    assert seen - {()} == {("broker:1",), ("broker:2",)}
    assert site.running_images("hub") == ["broker:1"]


def test_one_task_of_each_version_asks_for_http_and_only_http_is_remembered_for_the_next_version():
    def starting(version: int, replicas: int) -> list[Task]:
        site.send(app("web", f"web:{version}", replicas))
        return [task for task in site.live(site.named("web").id) if task.status.state < TaskState.RUNNING]

    site = Site()
    site.deploy(app("web", "web:1", 3))
    tasks = starting(2, 3)
    (probing,) = (task for task in tasks if not task.peers.is_probed)
    site.finish(2)
    report(site, probing, protocols={PORT: Speaks.HTTP, 7000: Speaks.OTHER})
    assert [task.peers.protocols for task in starting(2, 4)] == [{PORT: Speaks.HTTP, 7000: Speaks.OTHER}]
    site.finish(3)
    assert [task.peers.protocols for task in starting(3, 4)] == [{PORT: Speaks.HTTP}] * 4


def test_new_versions_must_open_the_udp_port_also_after_one_that_has_not():
    def version(number: int):
        spec = app("dns", f"dns:{number}", update=ONE_AT_A_TIME, labels={ready.LABEL: "", updates.SWITCH: "false"})
        return replace(spec, endpoint=EndpointSpec(ports=(PortConfig("", Protocol.UDP, 53, 5353),)))

    site = Site()
    site.deploy(version(1))
    first = newest_task(site)
    for number in (2, 3):
        report(site, first, udp_ports=(53,))
        plan = site.send(version(number)).release.services[0].plan
        site.run(5)
        assert ("only UDP ports" in plan.why, plan.key, newest_task(site).peers.udp_ports) == (True, ORDER_KEY, (53,))


def test_server_error_is_usual_only_for_a_version_that_a_release_has_kept():
    def version(number: int):
        return app("db", f"db:{number}", host="shop.test", update=ONE_AT_A_TIME, labels={updates.SWITCH: "false"})

    site = Site()
    site.deploy(version(1))
    for number in (2, 3):
        site.send(version(2))
        site.run(5)
        assert (site.running_images("db"), newest_task(site).peers.has_run) == (["db:2"], False)
        site.write(lambda tx: cancel_release(tx, "shop", "ann"))
        assert site.finish(number).state == State.REVERTED
        assert newest_task(site).peers.has_run
    site.deploy(version(2))
    site.report(newest_task(site).id, TaskState.FAILED, 1)
    assert newest_task(site).peers.has_run
