"""Releases and replicas that hang or half work, with this system's HAProxy and with version 3."""

import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from core.settings.routes import ROUTER_NAME
from tests.e2e.gallery.programs import GRPC_ROUTE, GRPCIO, TOMCAT, cluster_with, grpc_server, tomcat
from tests.e2e.gallery.shop_visits import assert_reverted, get, visits, wait_for_successes
from tests.support.lab.cluster import Cluster
from tests.support.lab.newer_haproxy import use_haproxy_3
from tests.support.lab.routes import grpc_channel
from tests.support.lab.shop import HOST, Shop, script
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
with_one_haproxy = pytest.mark.parametrize("cluster", ["haproxy2"], indirect=True)
"""For cases that need nothing of the router beyond what the others show with both versions."""


@pytest.fixture(scope="module", params=["haproxy2", "haproxy3"])
def cluster(request) -> Iterator[Cluster]:
    with cluster_with(TOMCAT, GRPCIO) as cluster:
        if request.param == "haproxy3":
            use_haproxy_3(cluster)
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    made = Shop(cluster, tmp_path)
    yield made
    made.run("rm", "--detach=false", "shop")


def web(version: str, bug: str = "", host: str = HOST, replicas: int = 1) -> dict:
    return {
        "image": "grpcio",
        "command": ["python3", "-c", Path(__file__).with_name("faulty_server.py").read_text()],
        "environment": {"VERSION": version, "BUG": bug},
        "stop_grace_period": "1s",
        "deploy": {"replicas": replicas, "update_config": {"order": "start-first"}},
        "x-routes": [{"host": host, "port": 8000}],
    }


def wait_for_finding(cluster: Cluster, text: str) -> None:
    wait_for(text, lambda: text in cluster.pyswarm("m1", "status", check=False), timeout=180)


def test_tomcat_without_its_application_is_reverted(shop: Shop):
    shop.deploy({"web": tomcat("v1")})
    with visits(partial(get, shop)):
        assert_reverted(shop, {"web": tomcat("v2", starts=False)}, r"GET /orders: \d+ of \d+ got a 4xx status")


@with_one_haproxy
def test_tomcat_whose_check_gives_404_gets_no_visitor(shop: Shop):
    shop.deploy({"web": tomcat("v1", check="/health")})
    with visits(partial(get, shop)) as results:
        shop.deploy({"web": tomcat("v2", starts=False, check="/health")}, "--detach")
        explain = partial(shop.cluster.pyswarm, "m1", "service", "explain", "shop_web", check=False)
        wait_for("the reason", lambda: "responds with status 404" in explain(), timeout=300)
        shop.run("cancel", "shop")
    assert all(results)


def test_grpc_server_whose_handler_throws_is_reverted(shop: Shop, tmp_path: Path):
    shop.deploy({"api": grpc_server("v1") | GRPC_ROUTE})
    root = tmp_path / "root.pem"
    root.write_text(shop.cluster.pyswarm("m1", "cert", "root"))
    with grpc_channel(shop.cluster.host("m1"), HOST, root) as channel:
        browse = channel.unary_unary("/shop.Shop/Browse")
        with visits(lambda: browse.future(b"", timeout=5).exception() is None):
            broken = {"api": grpc_server("v2", ["Browse"]) | GRPC_ROUTE}
            assert_reverted(shop, broken, r"POST /shop.Shop/Browse: \d+ of \d+ failed")


@pytest.mark.parametrize(("bug", "text"), [("loop", "got an endless redirect"), ("hang", "got no response")])
def test_version_that_gives_no_error_and_no_page_is_reverted(shop: Shop, bug: str, text: str):
    shop.deploy({"web": web("v1")})
    with visits(partial(get, shop)), visits(partial(get, shop, "/"), pause=1):
        assert_reverted(shop, {"web": web("v2", bug)}, rf"GET /orders: \d+ of \d+ {text}")


@with_one_haproxy
def test_quiet_route_is_judged_beside_a_busy_one(shop: Shop):
    blog = {"blog": web("v1", host="blog.test")}
    shop.deploy({"web": web("v1"), **blog})
    with visits(partial(get, shop, "/", "blog.test"), pause=0.1), visits(partial(get, shop), pause=5):
        assert_reverted(shop, {"web": web("v2", "errors"), **blog}, r"GET /orders: \d+ of \d+ failed")


@with_one_haproxy
def test_route_is_judged_while_a_worker_starts(shop: Shop):
    def worker(test: str) -> dict:
        return script("sleep 3600", healthcheck={"test": test, "interval": "2s", "start_period": "1h"})

    shop.deploy({"web": web("v1"), "worker": worker("true")})
    with visits(partial(get, shop)):
        assert_reverted(shop, {"web": web("v2", "errors"), "worker": worker("false")}, "GET /orders")


@with_one_haproxy
def test_crawler_on_a_page_that_was_always_broken_reverts_nothing(shop: Shop):
    shop.deploy({"web": web("v1")})
    with visits(partial(get, shop), pause=0.5) as results:
        shop.write({"web": web("v2")})
        command = shop.start("deploy", "--resolve-image=never", "shop")
        assert any("the change is live" in line for line in command.stdout)
        for _ in range(12):
            get(shop, "/legacy")
            wait_for_successes(results, 1)
        output = command.stdout.read()
    assert command.wait() == 0, output
    assert re.search(r"GET /legacy: \d+ of \d+ failed, not seen before", output)
    assert "no request has tested this release" in shop.deploy({"web": web("v3")})


@with_one_haproxy
def test_accepted_release_that_hangs_is_a_finding(shop: Shop):
    shop.deploy({"web": web("v1")})
    with visits(partial(get, shop)):
        assert "is kept because of --accept-errors" in shop.deploy({"web": web("v2", "hang")}, "--accept-errors")
        wait_for_finding(shop.cluster, "got no response")
        shop.run("rollback", "shop")


@pytest.mark.parametrize("bug", ["errors", "hang"])
def test_bad_replica_is_avoided_and_named_but_keeps_running(shop: Shop, bug: str):
    shop.deploy({"web": web("v1", replicas=3)})
    before = shop.running()
    container = shop.cluster.running("shop_web")[0]["Status"]["ContainerStatus"]["ContainerID"]
    with visits(partial(get, shop), pause=0.1) as results:
        shop.cluster.host("m1").run("docker", "exec", container, "sh", "-c", f"echo {bug} > /tmp/bug")
        wait_for_finding(shop.cluster, "so the routes avoid it")
        wait_for_successes(results, 100)
    assert shop.running() == before


def test_hung_router_is_replaced(shop: Shop):
    shop.deploy({"web": web("v1")})
    (router,) = shop.cluster.running(ROUTER_NAME)
    pid = router["Status"]["ContainerStatus"]["PID"]
    with visits(partial(get, shop)):
        shop.cluster.host("m1").run("sh", "-c", f"kill -STOP {pid} $(cat /proc/{pid}/task/{pid}/children)")
        listing = ("service", "ps", "--no-trunc", ROUTER_NAME)
        wait_for("the router's end", lambda: "did not respond" in shop.cluster.pyswarm("m1", *listing), timeout=120)
