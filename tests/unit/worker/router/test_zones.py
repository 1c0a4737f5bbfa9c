"""A router uses the tasks in its zone while one of them works."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from core.model import IngressNetwork
from core.model.router_messages import RoutedService, RouterState, RouteServer
from core.model.routes import Route
from tests.support.ports import free_port
from tests.support.servers.haproxy import haproxy, node, service
from worker.router.layout import layout_of, task_of

__all__ = ["haproxy", "node"]
LOOP = asyncio.new_event_loop
ROUTE = Route("a.test", port=80, tls="off")


def network(*task_ids: str, unusable: tuple[str, ...] = ()) -> IngressNetwork:
    """The tasks whose ids begin with `far` are in another zone."""
    distant = frozenset(task_id for task_id in task_ids if task_id.startswith("far"))
    return IngressNetwork("", "", dict.fromkeys(task_ids, "127.0.0.1"), {}, frozenset(unusable), distant)


async def statuses(haproxy, *flags: str) -> set[int]:
    return {(await haproxy.curl("http://a.test/", *flags)).status for _ in range(4)}


async def test_far_tasks_share_the_requests_only_while_no_near_one_serves(node, haproxy):
    near, *far = await node.backend("near"), await node.backend("far1", 201), await node.backend("far2", 202)
    node.proxy.use_network(network("near", "far1", "far2"))
    await node.apply(service("web", [ROUTE], near, *far))
    reloads = haproxy.reloads
    assert await statuses(haproxy) == {200}

    node.proxy.use_network(network("near", "far1", "far2", unusable=("near",)))
    await node.apply(service("web", [ROUTE], near, *far))
    assert await statuses(haproxy) == {201, 202}

    node.proxy.use_network(network("far1"))  # tasks that end can leave the network first
    await node.apply(service("web", [ROUTE], *far))
    assert await statuses(haproxy) == {201, 202}

    node.proxy.use_network(network("far1", "next"))
    await node.apply(service("web", [ROUTE], await node.backend("next", 203), far[0]))
    assert (await statuses(haproxy), haproxy.reloads) == ({203}, reloads)


async def test_request_goes_far_if_the_only_near_task_refuses_it_while_the_daemon_is_stopped(node, haproxy):
    near, far = replace(await node.backend("near"), port=free_port()), await node.backend("far", 201)
    node.proxy.use_network(network("near", "far"))
    await node.apply(service("web", [ROUTE], near, far))
    await node.stop_daemon()
    assert await statuses(haproxy) == {201}


async def test_sticky_client_stays_with_its_far_task_when_zones_are_set(node, haproxy, tmp_path):
    near, far = await node.backend("near"), await node.backend("far", 201)
    route, jar = replace(ROUTE, sticky=True), str(tmp_path / "cookies")
    await node.apply(service("web", [route], far))
    assert await statuses(haproxy, "--cookie-jar", jar) == {201}
    node.proxy.use_network(network("near", "far"))
    await node.apply(service("web", [route], near, far))
    assert (await statuses(haproxy, "--cookie", jar), await statuses(haproxy)) == ({201}, {200})


@pytest.mark.parametrize(
    ("task_ids", "active"),
    [
        ("near-old near-new far-old far-new", "near-old near-new"),
        ("near-old far-old far-new", "near-old far-new"),
        ("near-new far-old far-old2", "near-new far-old far-old2"),
        ("far-old far-new", "far-old far-new"),
    ],
)
def test_canary_keeps_its_share_wherever_it_runs(task_ids: str, active: str):
    servers = tuple(RouteServer(name, "10.0.0.1", is_canary="new" in name) for name in task_ids.split())
    state = RouterState(services=(RoutedService("id", "web", (ROUTE,), servers, 10),))
    found = layout_of(state, {}, distant=network(*task_ids.split()).distant).servers
    weights = Counter()
    for server in found.values():
        weights[server.is_canary] += 0 if server.is_backup else server.weight
    assert {task_of(name) for (_, name), server in found.items() if not server.is_backup} == set(active.split())
    assert weights[True] * 9 == weights[False]
