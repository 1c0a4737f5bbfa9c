"""`--prune` removes a service to which an unchanged one has an open connection."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import SERVE, Shop, cgi, safe_cluster, script, steady_requests, web
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
ORDERS = "/cgi-bin/index.cgi"
POOL = """
while sleep 0.2; do
    while cat /proc/sys/kernel/random/uuid; do sleep 0.2; done | nc cache 6379 |
        while read id; do echo $id >> /tmp/responses; touch /tmp/connected; done
    rm -f /tmp/connected
done &
"""
"""Sends requests on one connection, and connects again only when that has ended."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster(managers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "shop")


def on_node(node: str) -> dict[str, Any]:
    return {"placement": {"constraints": [f"node.hostname=={node}"]}}


def cache(for_each_connection: str, node: str) -> dict[str, Any]:
    return script(f"exec nc -ll -p 6379 -e sh -c '{for_each_connection}'", init=True, deploy=on_node(node))


def inside(shop: Shop, service: str, commands: str) -> str:
    return shop.cluster.pyswarm("m1", "exec", f"shop_{service}", "sh", "-c", commands)


@pytest.mark.parametrize(("web_node", "cache_node"), [("m1", "m1"), ("m1", "w1"), ("w1", "w1")])
def test_removal_of_a_service_that_a_pool_uses_is_reverted(shop: Shop, web_node: str, cache_node: str) -> None:
    orders = cgi("test -e /tmp/connected || echo Status: 500 X; echo; echo 1")
    site = web("1", f"{POOL}mkdir /www; echo home > /www/index.html; {orders}", init=True, deploy=on_node(web_node))
    shop.deploy({"web": site, "cache": cache("exec tee -a /tmp/requests", cache_node)})
    shop.wait_until_open("cache")
    wait_for("the pool is connected", lambda: "connected" in inside(shop, "web", "ls /tmp"))
    tasks = shop.running("cache")
    with steady_requests(shop.cluster.host("m1").address, path=ORDERS) as requests:
        requests.wait_for("1")
        output = shop.deploy({"web": site}, "--prune", exit_code=1)
        assert "check whether it still uses shop_cache" in output
        requests.wait_for("1")
    assert shop.running("cache") == tasks
    assert inside(shop, "cache", "netstat -tn").count("ESTABLISHED") == 1, "the server still has the reset connection"
    *carried_out, _latest = inside(shop, "cache", "cat /tmp/requests").split()
    assert set(carried_out) <= set(inside(shop, "web", "cat /tmp/responses").split())


def test_request_that_is_open_at_the_withdrawal_gets_its_response(shop: Shop) -> None:
    site = web("1", SERVE, init=True, deploy=on_node("m1"))
    server = cache("read first && touch /tmp/asked && read second && echo $first && sleep 1 && echo $second", "w1")
    shop.deploy({"web": site, "cache": server})
    shop.wait_until_open("cache")
    until_withdrawn = "while nc cache 6379 </dev/null 2>/dev/null; do sleep 0.2; done"
    upload = f"(echo before; {until_withdrawn}; echo after; sleep 3) | nc cache 6379"
    with ThreadPoolExecutor() as pool:
        response = pool.submit(inside, shop, "web", upload)
        wait_for("the request has begun", lambda: "asked" in inside(shop, "cache", "ls /tmp"))
        shop.deploy({"web": site}, "--prune")
        assert response.result().split() == ["before", "after"]
