"""Decisions about HAProxy's layout that its responses do not show."""

from dataclasses import replace

from core.model.router_messages import RoutedService, RouterState, RouteServer
from core.model.routes import Route
from worker.router import config, runtime_api
from worker.router.layout import Layout, Server, layout_of, task_of

ROUTE = Route("a.test", port=80)
OLD, NEW = RouteServer("old", "10.0.0.1"), RouteServer("new", "10.0.0.2", is_canary=True)


def layout(*servers: RouteServer, route: Route = ROUTE, share: int = 0) -> Layout:
    return layout_of(RouterState(services=(RoutedService("id", "web", (route,), servers, share),)), {})


def tasks(found: Layout) -> list[str]:
    return [task_of(name) for _, name in found.servers]


def test_only_side_with_servers_gets_all_requests():
    assert tasks(layout(OLD, share=100)) == ["old"]
    assert tasks(layout(NEW, share=0)) == ["new"]


def test_task_without_a_port_for_the_route_is_no_server():
    assert tasks(layout(replace(OLD, ports={ROUTE.key: 0}))) == []


def test_another_port_or_protocol_is_another_server():
    routes = (ROUTE, replace(ROUTE, port=81), replace(ROUTE, protocol="h2c"))
    assert len({key for route in routes for key in layout(OLD, route=route).servers}) == 3


def test_invalid_allow_list_keeps_the_route_closed():
    found = layout(OLD, route=replace(ROUTE, allow=("everybody",)))
    assert "invalid network" in found.errors[0].message
    assert set(found.entries) == {"a.test::", "a.test:/"}
    assert found.entries["a.test:/"].split("|")[2]


def test_removed_servers_cause_a_reload_only_when_they_are_many():
    found = layout(OLD)
    for removed, expected in ((100, False), (300, True)):
        known = {(0, f"task{number}"): Server("10.0.0.9:80", "", False, 1) for number in range(removed)}
        assert runtime_api.needs_reload(found, found, config.capacity_for(found), known) is expected
