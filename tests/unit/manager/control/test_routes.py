"""Which routes the leader accepts."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument, ResourceExhausted
from core.model import EndpointSpec, PortConfig, Service, ServiceMode
from core.model.routes import Route
from core.settings import routes
from core.settings.labels import STACK
from core.settings.routes import route_labels, valid_routes
from tests.support.memory.control_world import ControlWorld, make_spec

SHOP = Route("shop.test", port=80)
WILDCARD = Route("*.shop.test", port=80)
API = Route("api.shop.test", port=80)


@pytest.fixture
async def world() -> ControlWorld:
    made = ControlWorld()
    await made.create_cluster()
    return made


def labels(stack: str, *listed: Route) -> dict[str, str]:
    return route_labels(listed) | ({STACK: stack} if stack else {})


async def store_unchecked(world: ControlWorld, name: str, stored: dict[str, str]) -> Service:
    """Store a service like a version that has no routes."""
    service = Service(name, spec=make_spec(name, labels=stored))
    await world.replicator.update(lambda tx: tx.create(service))
    return service


@pytest.mark.parametrize(
    ("held", "wanted", "error"),
    [
        (SHOP, replace(SHOP, path="/api"), r"shop.test belongs to stack one \(service first\)"),
        (SHOP, Route("b.test", port=80, redirects=("shop.test",)), "shop.test belongs to stack one"),
        (Route("b.test", port=80, redirects=("shop.test",)), SHOP, "shop.test belongs to stack one"),
        (WILDCARD, API, r"api.shop.test overlaps \*.shop.test, which belongs to stack one"),
        (API, WILDCARD, r"\*.shop.test overlaps api.shop.test, which belongs to stack one"),
        (WILDCARD, WILDCARD, r"\*.shop.test belongs to stack one"),
    ],
)
@pytest.mark.parametrize("stack", ["two", ""])
async def test_host_of_another_stack_is_refused(
    world: ControlWorld, held: Route, wanted: Route, error: str, stack: str
) -> None:
    await world.create("first", labels=labels("one", held))
    with pytest.raises(InvalidArgument, match=error):
        await world.create("second", labels=labels(stack, wanted))
    assert world.store.service_by_name("second") is None
    with pytest.raises(InvalidArgument, match=error):
        await world.change_service(await world.create("second"), labels=labels(stack, wanted))


async def test_services_without_a_stack_share_no_host(world: ControlWorld) -> None:
    await world.create("first", labels=labels("", SHOP))
    with pytest.raises(InvalidArgument, match="belongs to service first"):
        await world.create("second", labels=labels("", replace(SHOP, path="/api")))


async def test_names_that_a_wildcard_does_not_match_stay_free(world: ControlWorld) -> None:
    await world.create("first", labels=labels("one", WILDCARD))
    await world.create("second", labels=labels("two", SHOP, Route("a.b.shop.test", port=80)))


async def test_services_of_one_stack_share_hosts(world: ControlWorld) -> None:
    await world.create("first", labels=labels("one", replace(SHOP, redirects=("b.test",)), WILDCARD))
    second = replace(SHOP, path="/api", tls="internal", redirects=("b.test",))
    await world.create("second", labels=labels("one", second, replace(API, tls="off")))
    await world.create("devices", labels=labels("one", replace(SHOP, path="/firmware", tls="off")))


@pytest.mark.parametrize(
    ("wanted", "error"),
    [
        (replace(SHOP, port=81), "service first already has the route shop.test/"),
        (replace(SHOP, path="/api", tls="secret:own"), "but the route shop.test/ of service first has tls auto"),
        (replace(SHOP, path="/api", tls="off", redirects=("www.shop.test",)), "www.shop.test can have only one"),
        (Route("www.shop.test", port=80), "the route shop.test/ of service first redirects it"),
        (Route("b.test", port=80, redirects=("www.shop.test",)), "of service first redirects it"),
        (Route("b.test", port=80, redirects=("shop.test",)), "of service first serves it"),
    ],
)
async def test_contradictions_are_refused(world: ControlWorld, wanted: Route, error: str) -> None:
    held = replace(SHOP, redirects=("www.shop.test",))
    first = await world.create("first", labels=labels("one", held))
    with pytest.raises(InvalidArgument, match=error):
        await world.create("second", labels=labels("one", wanted))
    with pytest.raises(InvalidArgument, match="service first"):
        await world.change_service(first, labels=labels("one", held, wanted))


async def test_second_copy_of_a_route_is_refused(world: ControlWorld) -> None:
    first = await world.create("first", labels=labels("", SHOP))
    with pytest.raises(InvalidArgument, match="already has the route"):
        await world.change_service(first, labels=labels("", SHOP, SHOP))


async def test_service_cannot_take_a_shared_host_to_another_stack(world: ControlWorld) -> None:
    await world.create("first", labels=labels("one", SHOP))
    second = await world.create("second", labels=labels("one", replace(SHOP, path="/api")))
    with pytest.raises(InvalidArgument, match="belongs to stack one"):
        await world.change_service(second, labels=labels("two", replace(SHOP, path="/api")))


async def test_rollback_takes_no_host_of_another_stack(world: ControlWorld) -> None:
    first = await world.change_service(await world.create("first", labels=labels("one", SHOP)), labels=labels("one"))
    await world.create("second", labels=labels("two", SHOP))
    with pytest.raises(InvalidArgument, match="belongs to stack two"):
        await world.control.rollback_service(first.id, first.meta.version)
    await world.control.remove_service("second")
    assert valid_routes((await world.control.rollback_service(first.id, first.meta.version)).spec.labels) == (SHOP,)


async def test_only_target_port_is_the_default(world: ControlWorld) -> None:
    given = {"pyswarm.route.web.host": "shop.test"}
    ports = [PortConfig(target_port=number) for number in (8000, 8001)]
    with pytest.raises(InvalidArgument, match=r"labels pyswarm.route.web.\*: the route for shop.test has no port"):
        await world.create(labels=given, endpoint=EndpointSpec(ports=tuple(ports)))
    service = await world.create(labels=given, endpoint=EndpointSpec(ports=(ports[0],)))
    assert valid_routes(service.spec.labels) == (replace(SHOP, port=8000),)
    assert (await world.change_service(service, labels=given)).spec_version == service.spec_version


async def test_unreachable_services_have_no_routes(world: ControlWorld) -> None:
    with pytest.raises(InvalidArgument, match="a job cannot have routes"):
        await world.create("job", labels=labels("", SHOP), mode=ServiceMode.REPLICATED_JOB)
    service = await world.create(labels=labels("", SHOP))
    with pytest.raises(InvalidArgument, match="on the network 'host'"):
        await world.change_service(service, task=replace(service.spec.task, node_networks=("host",)))


async def test_labels_of_earlier_versions_prevent_no_update(world: ControlWorld) -> None:
    odd = {"pyswarm.route.x": "1", "pyswarm.route.2.host": "no host", **labels("", SHOP)}
    await store_unchecked(world, "first", odd)
    second = await store_unchecked(world, "second", odd)
    await world.change_service(second, replicas=3)
    await world.change_service(second, labels=odd | route_labels([API], taken=("1", "2")))
    with pytest.raises(InvalidArgument, match="invalid host name 'still no host'"):
        await world.change_service(second, labels=odd | {"pyswarm.route.2.host": "still no host"})


async def test_numbers_of_routes_are_limited(world: ControlWorld) -> None:
    def many(name: str, count: int) -> dict[str, str]:
        return route_labels(Route(f"{name}{number}.test", port=80) for number in range(count))

    with pytest.raises(InvalidArgument, match="at most 1000 routes, not 1001"):
        await world.create("a", labels=many("a", routes.MAX_ROUTES + 1))
    for name in "abcde":
        await world.create(name, labels=many(name, routes.MAX_ROUTES))
    with pytest.raises(ResourceExhausted, match="at most 5000 routes and redirects, not 5001"):
        await world.create("f", labels=many("f", 1))
