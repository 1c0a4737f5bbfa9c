"""What the tasks of a release learn about the other tasks of their service, and what the plan learns from them."""

from dataclasses import replace

from core.model import EndpointSpec, PortConfig, Protocol, Task, TaskState
from core.settings import ready, updates
from core.settings.releases import ORDER_KEY, State
from manager.releases.steps import cancel_release
from tests.support.memory.site import Site, app
from tests.support.memory.site_specs import ONE_AT_A_TIME


def newest_task(site: Site) -> Task:
    return max(site.store.tasks(), key=lambda task: task.meta.created_at)


def report(site: Site, task: Task, **fields) -> None:
    """Let a running task report more about its ports."""
    status = site.task(task.id).status
    status = replace(status, readiness=replace(status.readiness, **fields))
    site.write(lambda tx: tx.change(tx.task(task.id), status=status))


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
