"""The leader's table of the routers' traffic."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import Service, ServiceSpec, Task, TaskSpec, TaskState, TaskStatus
from core.model.requests import RequestOutcome, RouteSample, SampledRequest
from core.model.router_messages import RouterTraffic, RouteTraffic
from core.model.traffic import RouteCounts, RouteStatus
from core.settings.routes import ROUTER_RUNTIME
from manager.routing.traffic import ServiceTraffic, TrafficTable
from tests.support.memory.control_world import ControlWorld

SHOP = {"pyswarm.route.1.host": "shop.test", "pyswarm.route.1.port": "80"}
API = {"pyswarm.route.2.host": "shop.test", "pyswarm.route.2.path": "/api", "pyswarm.route.2.port": "80"}


class World(ControlWorld):
    """Has routers on the nodes a and b, and the service `web` with the task t1 on the node c."""

    table: TrafficTable

    def report(self, node: str, second: int = 0, route_key: str = "shop.test/", **fields: object) -> None:
        self.table.add(node, RouterTraffic((RouteTraffic("web", route_key, **fields),)), second * SECOND)

    def status(self, second: int = 0) -> RouteStatus:
        return next(iter(self.table.status(["web"], (), second * SECOND).routes), RouteStatus())

    async def label(self, labels: dict[str, str]) -> None:
        await self.change(lambda tx: tx.update(replace(tx.service("web"), spec=ServiceSpec(name="web", labels=labels))))

    async def end(self, task_id: str) -> None:
        await self.change(lambda tx: tx.update(replace(tx.task(task_id), status=TaskStatus(state=TaskState.FAILED))))


@pytest.fixture
async def world() -> World:
    world = World()
    router = Service(id="router", spec=ServiceSpec(name="router", task=TaskSpec(runtime=ROUTER_RUNTIME)))
    web = Service(id="web", spec=ServiceSpec(name="web", labels=SHOP))
    await world.change(lambda tx: [tx.create(router), tx.create(web)])
    world.table = TrafficTable(world.store)
    for task_id, service, node in (("ra", router, "a"), ("rb", router, "b"), ("t1", web, "c")):
        await world.add_task(task_id, service, node)
    return world


async def test_reports_of_all_routers_are_summed_and_latency_is_weighted(world: World) -> None:
    world.report("a", requests=9, server_errors=1, latency=10 * SECOND)
    world.report("b", requests=1, client_errors=1, latency=100 * SECOND)
    world.report("b", is_canary=True, requests=2, failed_connections=3, aborts=4)
    assert world.table.totals("web")._replace(logs={}) == ServiceTraffic(
        RouteCounts(10, 1, 1, 0, 190), RouteCounts(2, 0, 0, 3, 0, 4)
    )
    assert world.status().recent == RouteCounts(12, 1, 1, 3, 190, 4)


async def test_only_nodes_with_a_router_can_report(world: World) -> None:
    await world.end("rb")
    for node in ("b", "c", "unknown"):
        world.report(node, requests=5)
    assert world.table.totals("web")._replace(logs={}) == ServiceTraffic()


async def test_unknown_routes_and_negative_numbers_change_nothing(world: World) -> None:
    world.report("a", route_key="other.test/", requests=5)
    world.report("a", requests=-5, server_errors=-1, latency=-1)
    assert list(world.table.route_totals()) == [("web", "shop.test/", RouteCounts())]


async def test_recent_counts_cover_one_minute_and_totals_stay(world: World) -> None:
    for second in range(300):
        world.report("a", second, requests=1)
    assert world.status(300).recent.requests == 60
    assert world.status(360).recent.requests == 0
    assert world.table.totals("web").stable.requests == 300


async def test_a_removed_route_is_forgotten_but_the_totals_of_its_service_never_decrease(world: World) -> None:
    world.report("a", requests=5)
    await world.label(API)
    assert list(world.table.route_totals()) == [("web", "shop.test/api", RouteCounts())]
    assert world.table.totals("web").stable.requests == 5
    await world.change(lambda tx: [tx.delete(Task, "t1"), tx.delete(Service, "web")])
    assert (world.table.totals("web"), list(world.table.route_totals())) == (ServiceTraffic(), [])


@pytest.mark.parametrize("change", ["next report", "router ends", "task ends", "other port"])
async def test_a_refusal_lasts_until_it_is_out_of_date(world: World, change: str) -> None:
    world.report("a", refusing=("t1", "ra", "unknown"))
    world.report("b", requests=1)
    await world.label(SHOP | API)
    assert world.status(600).refusing == ("t1",)
    assert world.table.totals("web").refusing == {"t1"}
    if change == "next report":
        world.report("a", requests=1)
    elif change == "other port":
        await world.label(SHOP | {"pyswarm.route.1.port": "81"})
    else:
        await world.end("ra" if change == "router ends" else "t1")
    assert world.status(600).refusing == ()


def logged(world: World) -> list[SampledRequest]:
    return world.table.totals("web").logs["shop.test/"].since(0)


async def test_sample_gets_the_times_of_the_leader_and_later_its_responses(world: World) -> None:
    request = SampledRequest(1, 500 * SECOND, "GET /")
    answered = replace(request, outcome=RequestOutcome.SUCCESS)
    for second, item in ((2, request), (9, answered)):
        samples = (RouteSample("web", "shop.test/", (item,)),)
        world.table.add("a", RouterTraffic(samples=samples, sent_at=(500 + second) * SECOND), (10 + second) * SECOND)
    assert logged(world) == [replace(answered, started_at=10 * SECOND)]


@pytest.mark.parametrize(("sent_at", "successes", "errors"), [(0, 40, 10), (SECOND, 0, 5)])
async def test_sums_stand_in_for_what_no_sample_shows(world: World, sent_at, successes, errors) -> None:
    report = RouteTraffic("web", "shop.test/", requests=1000, server_errors=200, broken_off=100)
    world.table.add("a", RouterTraffic((report,), sent_at=sent_at), SECOND)
    outcomes = sorted(request.outcome for request in logged(world))
    assert outcomes == [RequestOutcome.SUCCESS] * successes + [RequestOutcome.SERVER_ERROR] * errors


async def test_outlier_is_named_while_a_router_repeats_it(world: World) -> None:
    world.table.add("a", RouterTraffic(outliers=("t1", "unknown")), 0)
    assert (world.status(5).outliers, world.status(15).outliers) == (("t1",), ())


async def test_held_requests_are_counted_from_a_time_on(world: World) -> None:
    world.report("a", 0, held=5)
    world.report("a", 10, held=3)
    world.report("b", 11, hold_failures=4)
    totals = world.table.totals("web")
    assert [(item.held, item.failures) for item in totals.holds_since(10 * SECOND)] == [(3, 0), (0, 4)]
