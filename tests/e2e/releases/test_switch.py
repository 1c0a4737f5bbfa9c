"""Releases keep the old version until the new one has proved itself. Their files only ask to start first."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import (
    HOST,
    SERVE,
    Requests,
    Shop,
    cgi,
    safe_cluster,
    script,
    steady_requests,
    switching,
    web,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
PORT = 8080
ORDERS = "/cgi-bin/index.cgi"
USUAL_WATCH: dict[str, Any] = {}
SHORT_WATCH = {"update_config": {"monitor": "2s"}}
RESOLVES_ONCE = """
until address=$(nslookup -type=a back. | awk '/^Address/ && !/:53/ {print $2}'); [ "$address" ]; do sleep 1; done
exec nc -ll -p 80 -e nc -w 30 $address 80
"""
"""A proxy that looks its backend up only at its start, like nginx."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster(managers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "shop")


def with_orders(version: str, status: int = 200) -> str:
    """Return the script of a server whose `/` always works, and whose ORDERS respond with `status`."""
    return "mkdir -p /www; echo home > /www/index.html; " + cgi(f"echo Status: {status} X; echo; echo {version}")


def behind_proxy(backend: str, watch: dict[str, Any] = USUAL_WATCH, **keys: Any) -> dict[str, Any]:
    proxy = web("proxy", RESOLVES_ONCE, depends_on=["back"], init=True, **keys)
    return {"web": proxy, "back": switching(script(backend, init=True, deploy=watch))}


def on_port(shop: Shop, path: str = "/") -> Any:
    return steady_requests(shop.cluster.host("m1").address, PORT, host="", path=path)


@pytest.mark.release
def test_backend_without_a_port_switches_unnoticed_and_its_errors_revert_it(shop: Shop) -> None:
    shop.deploy(behind_proxy(with_orders("1")))
    shop.wait_until_open("back")
    with steady_requests(shop.cluster.host("m1").address, path=ORDERS) as requests:
        good = behind_proxy(f"sleep 2; {with_orders('2')}", SHORT_WATCH)
        output = shop.deploy(good)
        assert "shop_back: new connections go to the new tasks" in output
        assert "!" not in output
        requests.wait_for("2")
        assert requests.failures == []
        tasks = shop.running("back")
        output = shop.deploy(behind_proxy(f"echo no table coupons; {with_orders('3', status=500)}"), exit_code=1)
        assert "| no table coupons" in output
        assert "got a 5xx status with the new version" in output
        assert "Release 3 was reverted: release 2 serves" in output
        requests.wait_for("2")
    assert shop.running("back") == tasks


@pytest.mark.nightly
def test_check_of_a_route_replaces_its_path(shop: Shop) -> None:
    def checked(version: str, status: int) -> dict[str, Any]:
        routes = [{"host": HOST, "port": 80, "check": ORDERS}]
        return {"web": web(version, with_orders(version, status), deploy=SHORT_WATCH) | {"x-routes": routes}}

    shop.deploy(checked("1", 200))
    assert "status 503" in shop.deploy(checked("2", 503), "--timeout=20s", exit_code=1)
    shop.deploy(checked("3", 200))


@pytest.mark.nightly
@pytest.mark.parametrize("way", ["port", "route", "name"])
def test_stop_signal_waits_for_a_request_that_outlasts_the_watch(shop: Shop, way: str) -> None:
    def services(version: str) -> dict[str, Any]:
        slow = cgi(f"touch /tmp/asked$QUERY_STRING; sleep ${{QUERY_STRING:-0}}; echo; echo {version}")
        if way == "name":
            return behind_proxy(slow, SHORT_WATCH, ports=[f"{PORT}:80"])
        ports = {"ports": [f"{PORT}:80"]} if way == "port" else {}
        return {"web": switching(web(version, slow, init=True, deploy=SHORT_WATCH, **ports))}

    service = "back" if way == "name" else "web"
    shop.deploy(services("1"))
    shop.wait_until_open(service)
    place = (443, HOST) if way == "route" else (PORT, "")
    client = Requests(shop.cluster.host("m1").address, *place, path=f"{ORDERS}?25")
    with ThreadPoolExecutor() as pool:
        response = pool.submit(client.get)
        wait_for(
            "the request has arrived",
            lambda: "asked25" in shop.cluster.pyswarm("m1", "exec", f"shop_{service}", "ls", "/tmp"),
        )
        shop.deploy(services("2"))
        assert response.result() == "1"


@pytest.mark.nightly
@pytest.mark.parametrize("keys", [{}, {"ports": [f"{PORT}:80"]}], ids=["route", "port"])
def test_renamed_service_takes_over_when_it_is_ready(shop: Shop, keys: dict[str, Any]) -> None:
    shop.deploy({"web": web("1", **keys)})
    renamed = {"site": web("2", f"sleep 3; {SERVE}", deploy=SHORT_WATCH, **keys)}
    with on_port(shop) if keys else shop.requests() as requests:
        crashing = {"site": web("2", "sleep 3; echo no module; exit 3", **keys)}
        assert "| no module" in shop.deploy(crashing, exit_code=1)
        shop.deploy(renamed)
        requests.wait_for("2")
        shop.run("rollback", "shop")
        requests.wait_for("1")
    assert requests.failures == []


@pytest.mark.nightly
def test_proxy_that_resolves_once_finds_a_backend_that_has_come_back(shop: Shop) -> None:
    services = behind_proxy(with_orders("1"), ports=[f"{PORT}:80"])
    del services["web"]["depends_on"]
    shop.deploy(services)
    proxy = shop.running()
    with on_port(shop) as requests:
        migration = script("exit 1", restart="no", deploy={"mode": "replicated-job"})
        shop.deploy({"web": services["web"], "migrate": migration}, "--prune", exit_code=1)
        requests.wait_for("home")
    assert requests.failures == []
    shop.deploy({"web": services["web"]}, "--prune")
    shop.run("rollback", "shop", "1")
    with on_port(shop) as requests:
        requests.wait_for("home")
    assert shop.running() == proxy


@pytest.mark.nightly
@spoils_fixtures
def test_first_release_fails_if_its_published_port_never_opens(cluster: Cluster, shop: Shop) -> None:
    cluster.shorten_waits()
    deaf = web("1", "echo the database refuses the password; exec sleep 3600", ports=[f"{PORT}:80"])
    output = shop.deploy({"web": deaf}, exit_code=1)
    assert "does not listen on port 80" in output
    assert "| the database refuses the password" in output
    assert "converged" not in output
