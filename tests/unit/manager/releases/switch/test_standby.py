"""The tasks of the last proved version stay until a release has succeeded, also through a second deployment."""

import pytest

from core.model import Availability, NodeSpec, TaskState
from core.settings.releases import State
from manager.releases.steps import cancel_release
from tests.support.memory.releases import plans_of, release_of
from tests.support.memory.site import app
from tests.support.memory.site_specs import STOP_FIRST, published_web, reserving
from tests.support.memory.stalling import Stalling, deployed

PROVED, SECOND, THIRD = ["web:1"] * 2, ["web:2"] * 2, ["web:3"] * 2


def web(image: str, cpus: int = 0, replicas: int = 2, **fields):
    return reserving(published_web(image, replicas, **fields), cpus)


def superseded(cpus: int = 0, third=None) -> tuple[Stalling, list[str]]:
    """Return a site in which release 3 has superseded release 2 in its watch, and the tasks of release 1."""
    site = deployed(web("web:1", cpus))
    proved = site.serving("web")
    for spec in (web("web:2", cpus), third or web("web:3", cpus)):
        site.send(spec)
        site.run(5)
    return site, proved


def cancel(site: Stalling) -> None:
    site.write(lambda tx: cancel_release(tx, "shop", "ann"))
    site.wait(0.1)


def versions_seen(site: Stalling) -> list[list[str]]:
    assert all(of_route == of_port for of_route, of_port in site.seen)
    return [of_route for of_route, _ in site.seen]


def test_proved_tasks_get_no_clients_and_stop_with_the_success():
    site, _ = superseded()
    assert site.running_images("web") == PROVED + SECOND + THIRD
    assert (site.of_name("web"), site.fallback_of_route()) == (THIRD, SECOND)
    assert site.finish(3).state == State.SUCCEEDED
    assert (versions_seen(site), site.running_images("web")) == ([PROVED, SECOND, THIRD], THIRD)


@pytest.mark.parametrize("changes_leader", [False, True])
def test_revert_gives_the_clients_straight_to_the_proved_tasks(changes_leader: bool):
    site, proved = superseded()
    if changes_leader:
        site.change_leader()
    cancel(site)
    assert versions_seen(site) == [PROVED, SECOND, THIRD, PROVED]
    assert site.finish(3).state == State.REVERTED
    assert site.serving("web") == proved


def test_revert_after_a_crash_starts_no_task():
    site, proved = superseded(third=web("fails:8"))
    assert site.finish(3).state == State.REVERTED
    assert (site.serving("web"), site.of_route()) == (proved, PROVED)


def test_proved_tasks_outlast_a_third_deployment():
    site, proved = superseded()
    site.send(web("web:4"))
    site.run(5)
    assert site.running_images("web") == PROVED + THIRD + ["web:4"] * 2
    cancel(site)
    assert site.finish(4).state == State.REVERTED
    assert site.serving("web") == proved


def test_crashed_task_on_standby_is_replaced_only_by_a_revert():
    site, proved = superseded()
    site.report(proved[0], TaskState.FAILED, 1)
    site.run(7)
    assert site.running_images("web") == ["web:1", *SECOND, *THIRD]
    cancel(site)
    assert site.finish(3).state == State.REVERTED
    assert site.running_images("web") == PROVED


def test_task_on_standby_stops_on_a_drained_node():
    site, proved = superseded()
    site.change_node(site.task(proved[0]).node_id, spec=NodeSpec(availability=Availability.DRAIN))
    site.run(2)
    assert set(proved) & set(site.wanted("web")) == {proved[1]}


@pytest.mark.parametrize(("cpus", "reached"), [(0, "back:1"), (3, "back:3")], ids=["room", "no room"])
def test_old_proxy_is_not_tied_to_a_superseded_backend(cpus: int, reached: str):
    def stack(version: int, proxy: str):
        return reserving(app("back", f"back:{version}"), cpus), app("proxy", proxy, needs="back")

    site = deployed(*stack(1, "proxy:1"))
    old_proxy = site.only("proxy")
    for version in (2, 3):
        site.send(*stack(version, "slow:60"))
        site.run(5)
    assert (site.reached_by(old_proxy, "back"), site.of_name("back")) == ([reached], ["back:3"])


def test_proved_tasks_give_up_their_room_if_the_switch_needs_it():
    site, _ = superseded(cpus=2)
    plan = plans_of(release_of(site, 3))["web"]
    assert (plan.method, plan.keeps_standby, site.running_images("web")) == ("switch", False, SECOND + THIRD)


def test_proved_tasks_stop_if_the_service_may_no_longer_run_twice():
    site, proved = superseded()
    site.send(published_web("web:4", 2, update=STOP_FIRST, labels={"pyswarm.update.switch": "false"}))
    assert not set(proved) & set(site.wanted("web"))
    assert site.finish(4).state == State.SUCCEEDED
