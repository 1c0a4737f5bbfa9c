"""What the leader sends to routers, and when tasks may start and stop."""

from dataclasses import replace
from ipaddress import ip_network
from random import Random

import pytest

from core.codec import decode
from core.model import (
    Certificate,
    Config,
    ConfigSpec,
    ContainerStatus,
    Node,
    NodeDescription,
    NodeState,
    PortConfig,
    Router,
    RouterSpec,
    Secret,
    SecretSpec,
    Service,
    StoreObject,
    Task,
    TaskState,
)
from core.model.router_messages import RouterAck, RouterChange, RouterState, RouteServer
from core.model.routes import Route
from core.model.status import Trial
from core.settings.updates import END_STREAMS
from manager.networks import change_log
from manager.routing import router_state
from manager.routing.maintenance import end_maintenance, start_maintenance
from manager.routing.settings import ROUTER_ID
from tests.support.data.passwords import BCRYPT, TWO
from tests.support.memory.router_world import (
    SHOP,
    routed_service,
    router_task,
    routing_node,
    server_task,
    stored_certificate,
    updated,
)
from tests.unit.manager.routing.router_feeds import WEB, Session, World, new_feed


def stopping(task: Task) -> Task:
    return replace(task, desired_state=TaskState.SHUTDOWN)


def test_only_running_healthy_and_reachable_tasks_are_servers() -> None:
    unhealthy = server_task(WEB, 4)
    world = World(
        WEB,
        routing_node("n3", NodeState.DOWN),
        replace(routing_node("n4"), description=NodeDescription("n4")),
        routing_node("n5", NodeState.UNKNOWN),
        server_task(WEB, 1),
        server_task(WEB, 2, state=TaskState.STARTING),
        stopping(server_task(WEB, 3)),
        replace(unhealthy, status=replace(unhealthy.status, container=ContainerStatus("c"))),
        server_task(WEB, 5, "n3"),
        server_task(WEB, 6, "n4"),
        replace(server_task(WEB, 7), addresses=()),
        server_task(WEB, 8, "n5"),
    )
    assert world.servers() == (RouteServer("t1", "10.255.0.1"), RouteServer("t8", "10.255.0.8"))
    world.put(routing_node("n2", NodeState.DOWN), routing_node("n4"))
    assert [server.task_id for server in world.servers()] == ["t6", "t8"]


def test_canaries_and_their_share_are_sent() -> None:
    world = World(WEB, server_task(WEB, 1), replace(server_task(WEB, 2), is_on_trial=True))
    world.put(replace(WEB, trial=Trial(share=10)))
    assert world.state().services[0].canary_share == 10
    assert [server.is_canary for server in world.servers()] == [False, True]


API = Route("shop.test", "/api", 80)


@pytest.mark.parametrize(
    ("route", "image", "port"),
    [
        (replace(SHOP, port=8000), "one", 8000),
        (replace(SHOP, port=8000), "two", 80),
        (replace(SHOP, protocol="h2c"), "two", 0),
        (API, "two", 80),
        (replace(API, port=9000), "two", 0),
    ],
)
def test_task_that_an_update_replaces_serves_only_its_own_ports(route: Route, image: str, port: int) -> None:
    new = updated(WEB, routed_service(route, image=image))
    world = World(WEB, server_task(WEB, 1))
    world.put(new, server_task(new, 2))
    assert [server.port_for(route) for server in world.servers()] == [port, route.port]


def test_task_keeps_a_corrected_port_during_the_next_update() -> None:
    route = replace(SHOP, port=8000)
    corrected = updated(WEB, routed_service(route))
    world = World(updated(corrected, routed_service(route, image="two")), server_task(WEB, 1))
    assert [server.port_for(route) for server in world.servers()] == [8000]


def test_task_from_before_the_first_route_serves_its_published_port() -> None:
    plain = routed_service()
    other = replace(API, port=9000)
    task = replace(server_task(plain, 1), ports=(PortConfig(target_port=80),))
    (server,) = World(updated(plain, routed_service(SHOP, other, image="two")), task).servers()
    assert (server.port_for(SHOP), server.port_for(other)) == (80, 0)


def test_keys_reach_only_nodes_with_a_router_and_are_withdrawn() -> None:
    world = World(WEB, stored_certificate("shop.test"), stored_certificate("unused.test"))
    assert [(item.hosts, item.pem) for item in world.state().certificates] == [(("shop.test",), b"keychain")]
    assert world.changes("n2") == []
    world.put(router_task("n2", TaskState.PENDING))
    assert world.changes("n2") == []
    world.put(router_task("n2", TaskState.ASSIGNED), router_task("n1", TaskState.SHUTDOWN))
    assert world.state("n2").certificates
    assert world.state("n1") == RouterState()
    world.put(stored_certificate("shop.test", key=b"renewed"))
    assert world.changes("n1") == []
    assert "renewed" not in repr(world.state("n2"))


def test_own_certificate_is_served_only_for_the_hosts_that_name_it() -> None:
    own = [Route(host, port=80, tls="secret:own") for host in ("a.example.com", "b.example.com", "c.example.org")]
    other = routed_service(Route("d.example.com", port=80), name="other")
    world = World(routed_service(*own), other, stored_certificate("secret:own", "*.example.com"))
    assert [item.hosts for item in world.state().certificates] == [("a.example.com", "b.example.com")]


def test_oldest_service_keeps_a_contested_route_and_host() -> None:
    world = World(routed_service(SHOP, name="web", stack="shop"))
    own = Route("own.test", port=80)
    world.put(routed_service(SHOP, API, name="api", stack="shop"))
    world.put(routed_service(replace(SHOP, path="/x"), own, name="foreign"))
    assert {item.id: item.routes for item in world.state().services} == {
        "web": (SHOP,),
        "api": (API,),
        "foreign": (own,),
    }
    world.delete(Service, "web")
    assert world.state().services[0].routes == (SHOP, API)
    world.delete(Service, "api")
    assert len(world.state().services[0].routes) == 2


def test_malformed_labels_break_no_other_route() -> None:
    labels = {"pyswarm.route.1.host": "bad host", "pyswarm.route.1.port": "80"}
    world = World(WEB, Service("old", spec=replace(WEB.spec, name="old", labels=labels)))
    assert [service.id for service in world.state().services] == ["web"]


def test_change_among_many_routes_sends_only_that_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router_state, "PART", 100_000)
    hosts = [f"h{number}.test" for number in range(300)]
    services = [routed_service(Route(host, port=80), name=host) for host in hosts]
    world = World(*services, *(stored_certificate(host, key=bytes(2400)) for host in hosts))
    parts = world.changes()
    assert [part.more for part in parts] == [True] * 7 + [False]
    assert (len(world.state().services), len(world.state().certificates)) == (300, 300)
    world.put(server_task(services[7], 1))
    (change,) = world.changes()
    assert ([service.id for service in change.services], change.certificates, change.settings) == (
        ["h7.test"],
        (),
        None,
    )
    world.put(replace(stored_certificate("h7.test", key=bytes(2400)), error="renewal failed"), routing_node("n4"))
    assert world.changes() == []


@pytest.mark.parametrize("seed", range(10))
def test_changes_add_up_to_the_state_of_a_new_leader(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(change_log, "MIN_REMOVALS", 1)
    rng, world = Random(seed), World()
    hosts = ("a.test", "b.test", "c.test")

    def change_service(name: str) -> None:
        routes = [
            Route(rng.choice(hosts), rng.choice(("/", "/x")), rng.choice((80, 81)), rng.choice(("auto", "secret:s")))
            for _ in range(rng.randrange(3))
        ]
        new = routed_service(*routes, name=name, stack=rng.choice(("", "one")), image=rng.choice("12"))
        old = world.store.service(name)
        world.put(updated(old, new) if old else new)

    def change_task(name: str) -> None:
        number = "pqr".index(name) * 10 + rng.randrange(3)
        if service := world.store.service(name):
            task = world.store.task(f"t{number}")
            world.put(stopping(task) if task else server_task(service, number, rng.choice(("n2", "n3"))))

    def remove(name: str) -> None:
        for task in list(world.store.tasks_of_service(name))[rng.randrange(2) :]:
            world.delete(Task, task.id)
        if world.store.service(name) and not any(world.store.tasks_of_service(name)):
            world.delete(Service, name)

    def change_certificate(_: str) -> None:
        name = rng.choice((*hosts, "secret:s"))
        if old := world.store.named(Certificate, name):
            world.delete(Certificate, old.id)
        else:
            world.put(replace(stored_certificate(name, *rng.sample(hosts, 2)), id=f"c{world.store.index}"))

    def change_node(_: str) -> None:
        world.put(routing_node("n3", rng.choice((NodeState.READY, NodeState.DOWN))))

    for _ in range(150):
        rng.choice((change_service, change_task, change_task, remove, change_certificate, change_node))(
            rng.choice("pqr")
        )
        if rng.random() < 0.3:
            fresh = Session("n1", feed := new_feed(world.store, {}, print))
            for message in feed.next(fresh):
                fresh.copy.apply(decode(RouterChange, message.router_change))
            assert replace(world.state(), version=0) == replace(fresh.copy.state(), version=0)


def test_task_is_released_after_all_routers_have_drained_it() -> None:
    task = server_task(WEB, 1)
    world = World(WEB, task, router_task("n3"))
    before = world.state().version
    world.put(stopping(task))
    world.feed.acked("n1", RouterAck(before))
    world.ack("n3")
    world.ack("n1", task.id)
    assert world.feed.awaits_responses(task)
    assert task.id not in world.released
    world.ack("n1")
    assert not world.feed.awaits_responses(task)
    assert world.released[-1] == task.id


@pytest.mark.parametrize("loss", [routing_node("n1", NodeState.DOWN), router_task("n1", TaskState.FAILED)])
def test_lost_router_delays_no_task(loss: StoreObject) -> None:
    task = server_task(WEB, 1)
    world = World(WEB, task)
    world.put(stopping(task))
    world.put(loss)
    assert world.released == [task.id]


def test_task_of_a_removed_service_is_drained() -> None:
    task = server_task(WEB, 1)
    world = World(WEB, task)
    world.delete(Service, WEB.id)
    world.ack("n1", task.id)
    assert world.feed.awaits_responses(task)


def test_new_leader_keeps_the_servers_and_continues_the_drain() -> None:
    old, new = server_task(WEB, 1), server_task(WEB, 2)
    world = World(WEB, old, new)
    world.put(stopping(old))
    before = world.state()
    world.lead()
    world.put(routing_node("n1", NodeState.UNKNOWN), routing_node("n2", NodeState.UNKNOWN))
    assert [change.services for change in world.changes()] == [before.services]
    world.feed.acked("n1", RouterAck(10**9))  # from the cluster before a restored backup
    assert world.feed.awaits_responses(old)
    world.ack()
    assert not world.feed.awaits_responses(old)


def test_router_starts_after_its_node_has_the_current_state() -> None:
    world, router = World(WEB), router_task("n2", TaskState.ASSIGNED)
    outdated = world.state().version
    world.put(router)
    world.feed.acked("n2", RouterAck(outdated))
    assert not world.feed.may_start(router)
    world.ack("n2")
    assert world.feed.may_start(router)
    assert world.released == [router.id]


def test_service_is_pending_until_all_running_routers_serve_it() -> None:
    other = routed_service(Route("other.test", port=80, redirects=("www.other.test",)), name="other")
    world = World(WEB, other, router_task("n2"), router_task("n3", TaskState.PREPARING))
    changes: list[tuple[StoreObject, set[str]]] = [
        (routing_node("n4"), {"web", "other"}),
        (server_task(WEB, 1), {"web"}),
        (stored_certificate("www.other.test"), {"other"}),
        (Router(ROUTER_ID, spec=RouterSpec(https_port=8443)), {"web", "other"}),
    ]
    for item, pending in changes:
        world.put(item)
        world.ack("n1")
        assert world.feed.pending() == pending
        world.ack("n2")
        assert not world.feed.pending()
    world.put(router_task("n1", TaskState.FAILED), router_task("n2", TaskState.FAILED))
    assert world.feed.pending() == {"web", "other"}


def test_routers_get_the_newest_valid_users_and_the_route_stays_closed_without_them():
    first = Secret("s1", spec=SecretSpec("users", data=f"# staff\r\nana:{BCRYPT}\r\n\n".encode()))
    world = World(first, routed_service(replace(SHOP, password="users")))
    assert world.state().services[0].passwords == {"users": f"ana:{BCRYPT}"}
    world.put(replace(first, superseded_by="s2"), Secret("s2", spec=SecretSpec("users", data=f"bob:{TWO}".encode())))
    assert world.state().services[0].passwords == {"users": f"bob:{TWO}"}
    world.delete(Secret, "s2")
    (web,) = world.state().services
    assert (web.passwords, web.routes) == ({}, (replace(SHOP, password="users"),))


def test_routers_get_the_maintenance_of_a_stack_also_from_a_new_leader() -> None:
    blog = routed_service(replace(SHOP, host="blog.test"), name="blog", stack="blog")
    world = World(routed_service(SHOP, stack="shop"), blog)

    def allowed() -> dict[str, tuple[str, ...]]:
        return {item.name: item.maintenance.allow for item in world.state().services if item.maintenance}

    assert allowed() == {}
    world.write(lambda tx: start_maintenance(tx, "shop", ["10.0.0.1"], "ann", 1))
    assert allowed() == {"web": ("10.0.0.1/32",)}
    world.lead()
    assert allowed() == {"web": ("10.0.0.1/32",)}
    world.write(lambda tx: end_maintenance(tx, "shop"))
    assert allowed() == {}


def test_routers_learn_from_the_label_that_streams_end() -> None:
    world = World(WEB, server_task(WEB, 1))
    assert not world.state().services[0].ends_streams
    spec = replace(WEB.spec, labels={**WEB.spec.labels, END_STREAMS: "true"})
    world.put(updated(WEB, replace(WEB, spec=spec)))
    assert world.state().services[0].ends_streams


@pytest.mark.parametrize(("image", "at_once"), [("two", False), (WEB.spec.task.container.image, True)])
def test_strip_that_changes_with_the_tasks_waits_for_the_first_new_one(image: str, at_once: bool) -> None:
    old = routed_service(API)
    new = updated(old, routed_service(replace(API, strip=True), image=image))
    world = World(old, server_task(old, 1))
    world.put(new)
    assert world.state().services[0].routes[0].strip == at_once
    world.put(server_task(new, 2))
    assert world.state().services[0].routes[0].strip


def test_routers_get_the_page_of_a_route_when_its_config_changes() -> None:
    world = World(routed_service(replace(SHOP, page="Sorry")))
    assert world.state().services[0].pages == {}
    world.put(Config("c1", spec=ConfigSpec(name="sorry", data="Später\r\n".encode("utf-16"))))
    assert world.state().services[0].pages == {"Sorry": "Später\n"}


def at_address(node_id: str, address: str, data_path: str = "") -> Node:
    node = routing_node(node_id)
    description = replace(node.description, data_path_addr=data_path)
    return replace(node, description=description, status=replace(node.status, addr=address))


def not_balancers(world: World) -> set[str]:
    """Return the addresses of 192.0.2.0/24 from which the routers expect no PROXY header."""
    named = {address for text in world.state().settings.proxy_protocol_from for address in ip_network(text)}
    return {str(address) for address in ip_network("192.0.2.0/24") if address not in named}


def test_network_of_balancers_leaves_out_the_present_nodes_unless_one_is_named() -> None:
    spec = RouterSpec(proxy_protocol_from=("192.0.2.0/24", "192.0.2.9/32", "2001:db8::/126"), skips_nodes=True)
    world = World(WEB, Router(ROUTER_ID, spec=spec), at_address("new", ""))
    assert not_balancers(world) == {"192.0.2.1"}
    world.put(at_address("n4", "192.0.2.4"), at_address("n5", "198.51.100.5", "192.0.2.5"))
    world.put(at_address("balancer", "192.0.2.9"))
    assert not_balancers(world) == {"192.0.2.1", "192.0.2.4", "192.0.2.5"}
    world.put(at_address("n4", "192.0.2.255"))
    assert not_balancers(world) == {"192.0.2.1", "192.0.2.255", "192.0.2.5"}
    world.delete(Node, "n5")
    assert not_balancers(world) == {"192.0.2.1", "192.0.2.255"}
    world.put(at_address("n6", "198.51.100.6"))
    assert world.changes() == []  # a change would reload the routers


def test_network_of_balancers_from_version_0_6_still_includes_the_nodes() -> None:
    world = World(WEB, Router(ROUTER_ID, spec=RouterSpec(proxy_protocol_from=("192.0.2.0/24",))))
    assert not_balancers(world) == set()
