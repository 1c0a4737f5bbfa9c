"""When the leader lets routers hold a service's requests."""

from dataclasses import replace
from itertools import groupby

import pytest

from core.clock import SECOND
from core.model import Availability, MainTask, Service, ServiceSpec, Task, TaskState, UpdateConfig
from core.model.router_messages import HOLD_ERROR, RouteError
from core.model.routes import Route
from core.settings import updates
from core.settings.releases import State
from core.settings.routes import ROUTER_NAME
from core.settings.sidecars import NETWORK
from core.settings.stops import StopReason
from manager.routing.holds import PlannedHold, planned_hold
from tests.support.memory.router_world import SHOP, routed_service, router_task, routing_node, server_task
from tests.support.memory.site import Site, app
from tests.unit.manager.routing.router_feeds import WEB, World

SERVED, HELD, REFUSED = "served", "held", "refused"
NEXT = server_task(WEB, 2, state=TaskState.STARTING)


class Visited(Site):
    """Has one task, which stops first."""

    def __init__(self) -> None:
        self._results: list[str] = []
        super().__init__()
        self.deploy(web("web:1"))
        self._results.clear()

    def _follow(self, commit) -> None:
        super()._follow(commit)
        for message in self._routes.messages_since(-1):
            for routed in message.router_change.services:
                self._results.append(SERVED if routed.servers else HELD if routed.stopped_task_id else REFUSED)

    def results(self) -> list[str]:
        """Return what has happened to requests, by the routers' state after each log entry."""
        return [result for result, _ in groupby(self._results)]

    def drain(self, node_id: str) -> None:
        node = self.node(node_id)
        self.put_node(replace(node, spec=replace(node.spec, availability=Availability.DRAIN)))
        self.run(20)

    def only_task(self) -> Task:
        (task,) = self.live(self.named("web").id)
        return task


def web(image: str) -> ServiceSpec:
    return app("web", image, host="shop.test", update=UpdateConfig(), labels={updates.SWITCH: "false"})


def stopped(reason: str, number: int = 1) -> Task:
    return replace(server_task(WEB, number), desired_state=TaskState.SHUTDOWN, stop_reason=reason)


def awaited(world: World) -> str:
    return world.state().services[0].stopped_task_id


@pytest.mark.parametrize(("image", "state"), [("slow:5", State.SUCCEEDED), ("fails:3", State.REVERTED)])
def test_requests_wait_for_an_update_and_its_revert_but_not_after_a_later_crash(image: str, state: State) -> None:
    site = Visited()
    assert site.deploy(web(image)).state == state
    revert = [HELD, SERVED] if state == State.REVERTED else []
    assert site.results() == [SERVED, HELD, SERVED, *revert]
    site.report(site.only_task().id, TaskState.FAILED, 1)
    assert site.results()[-1] == REFUSED


def test_requests_wait_until_the_revert_of_a_version_that_never_serves() -> None:
    site = Visited()
    assert site.deploy(web("slow:9999")).state == State.REVERTED
    assert site.results() == [SERVED, HELD, SERVED]


def test_requests_wait_for_a_drain_only_if_another_node_takes_the_task() -> None:
    site = Visited()
    site.drain(site.only_task().node_id)
    assert site.results() == [SERVED, HELD, SERVED]
    site.drain(site.only_task().node_id)
    assert site.results() == [SERVED, HELD, SERVED, REFUSED]


def test_task_stops_only_after_the_routers_hold_and_a_new_leader_continues() -> None:
    world = World(WEB, server_task(WEB, 1))
    world.ack()
    world.put(stopped(StopReason.UPDATE), NEXT)
    assert not world.feed.may_stop(stopped(StopReason.UPDATE))
    (change,) = world.changes()
    assert [(item.servers, item.stopped_task_id) for item in change.services] == [((), "t1")]
    world.lead()
    assert awaited(world) == "t1"
    world.put(server_task(WEB, 2))
    assert awaited(world) == ""


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        (StopReason.VOLUME_MOVE, "t1"),
        (StopReason.BACKUP, "t1"),
        (StopReason.ENDED, ""),
        (StopReason.NODE_DOWN, ""),
        (StopReason.SERVICE_STOPPED, ""),
        ("", ""),
    ],
)
def test_only_planned_stops_hold(reason: str, expected: str) -> None:
    assert awaited(World(WEB, stopped(reason), NEXT)) == expected


def test_late_end_of_a_needless_replacement_does_not_end_the_hold() -> None:
    world = World(WEB, stopped(StopReason.UPDATE), NEXT)
    needless = stopped(StopReason.NOT_NEEDED, 3)
    world.put(replace(needless, slot=NEXT.slot, meta=replace(needless.meta, updated_at=1 << 62)))
    assert awaited(world) == "t1"


def test_late_end_of_a_lost_replacement_does_not_end_the_hold() -> None:
    world = World(WEB, stopped(StopReason.UPDATE), NEXT)
    lost = replace(stopped(StopReason.NODE_DOWN, 3), slot=NEXT.slot)
    world.put(
        replace(lost, status=replace(lost.status, started_at=1 << 61), meta=replace(lost.meta, updated_at=1 << 62))
    )
    assert awaited(world) == "t1"


def test_hold_outlasts_the_task_history_and_ends_with_the_successor_or_the_service() -> None:
    world = World(WEB, stopped(StopReason.UPDATE), NEXT)
    world.delete(Task, "t1")
    assert awaited(world) == "t1"
    world.put(replace(NEXT, desired_state=TaskState.REMOVE))
    assert awaited(world) == ""
    world = World(WEB, stopped(StopReason.UPDATE), NEXT)
    world.put(replace(WEB, is_stopped=True))
    assert awaited(world) == ""


def test_successor_that_has_become_unhealthy_holds_nothing() -> None:
    running = server_task(WEB, 2)
    unhealthy = replace(running, status=replace(running.status, err="unhealthy"))
    assert awaited(World(WEB, stopped(StopReason.UPDATE), unhealthy)) == ""


@pytest.mark.parametrize(("state", "expected"), [(TaskState.STARTING, "t1"), (TaskState.FAILED, "")])
def test_requests_wait_for_the_first_start_of_a_sidecar(state: TaskState, expected: str) -> None:
    proxy = routed_service(name="proxy")
    sidecar = replace(server_task(proxy, 3, state=state), main=MainTask("t2", shares=(NETWORK,)))
    world = World(WEB, proxy, stopped(StopReason.UPDATE), server_task(WEB, 2), sidecar)
    assert (world.servers(), awaited(world)) == ((), expected)


def test_plan_has_the_shortest_hold_or_the_reason_for_none() -> None:
    router = Service("router", spec=ServiceSpec(name=ROUTER_NAME, task=router_task("n1").spec))
    world = World(router, routing_node("n1"))

    def planned(*routes: Route) -> PlannedHold:
        return planned_hold(world.store, routed_service(*routes).spec)

    assert planned() == PlannedHold()
    assert planned(SHOP) == PlannedHold(30 * SECOND)
    assert planned(SHOP, Route("b.test", port=80, hold=5 * SECOND)) == PlannedHold(5 * SECOND)
    assert planned(SHOP, Route("b.test", port=80, hold=0)) == (0, "the route b.test/ has `hold: off`")
    world.put(replace(routing_node("n1"), route_errors=(RouteError(HOLD_ERROR, "no Lua"),)))
    assert planned(SHOP) == (0, "the router's HAProxy on n1 lacks Lua")
