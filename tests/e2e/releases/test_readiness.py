"""Updates of services that start slowly or use their ports in unusual ways. The files have no health check."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.images import build_images, load_images
from tests.support.lab.shop import SERVE, Shop, cgi, safe_cluster, script, steady_requests, switching, web
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
SLOW = f"sleep 8; {SERVE}"
APPLICATION = """import os, time
time.sleep(20)
def application(environ, start_response):
    start_response("200 OK", [])
    return [os.environ["VERSION"].encode()]
"""
QUICK_END = {"update_config": {"monitor": "1s"}}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster(managers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "--volumes", "shop")


def on(node: str, replicas: int = 1) -> dict[str, Any]:
    return {"replicas": replicas, "placement": {"constraints": [f"node.hostname=={node}"]}}


def test_gunicorn_that_loads_for_20_seconds_fails_no_request(shop: Shop) -> None:
    build_images(base := str(Path(__file__).with_name("django")))
    load_images(shop.cluster, {"m1": [base]})
    (shop.folder / "slow.py").write_text(APPLICATION)
    (shop.folder / "Dockerfile").write_text("FROM django\nCOPY slow.py /\n")

    def gunicorn(version: str, deploy: dict[str, Any]) -> dict[str, Any]:
        service = web(version, "exec gunicorn --bind 0.0.0.0:80 --timeout 90 slow", build=".", deploy=deploy)
        return {"web": {key: value for key, value in switching(service).items() if key != "image"}}

    shop.deploy(gunicorn("1", on("m1")))
    with shop.requests() as requests:
        for version, deploy in (("2", on("m1")), ("3", on("w1")), ("3", {"replicas": 3}), ("4", {"replicas": 3})):
            shop.deploy(gunicorn(version, deploy))
            requests.wait_for(version)
    assert requests.failures == []
    assert len({task["NodeID"] for task in shop.cluster.running("shop_web")}) == 2


def test_slow_server_with_a_published_port_fails_no_request_in_updates_and_a_scale_up(shop: Shop) -> None:
    shop.deploy({"web": web("1", SLOW, ports=["8080:80"])})
    shop.wait_until_open("web")
    with steady_requests(shop.cluster.host("m1").address, 8080, host="") as requests:
        for version, deploy in (("2", on("m1")), ("3", on("w1")), ("3", on("w1", 3))):
            shop.deploy({"web": switching(web(version, SLOW, ports=["8080:80"], deploy=deploy))})
            requests.wait_for(version)
    assert requests.failures == []


def test_backend_behind_a_proxy_has_no_outage_once_it_starts_first(shop: Shop) -> None:
    proxy = web(
        "proxy", cgi('body=$(wget -qO- http://app/) && echo Status: 200 OK || echo Status: 502 X; echo; echo "$body"')
    )
    shop.deploy({"web": proxy, "app": script(SERVE, environment={"VERSION": "1"})})
    shop.wait_until_open("app")
    services = {"web": proxy, "app": script(SLOW, environment={"VERSION": "2"})}
    shop.write(services)
    assert "! shop_app is down while it restarts" in shop.run("plan", "--resolve-image=never", "shop", exit_code=2)
    services["app"] = switching(services["app"] | {"expose": [80]})
    with shop.requests() as requests:
        assert "!" not in shop.deploy(services)
        requests.wait_for("2")
    assert requests.failures == []


def test_unused_ports_and_peers_that_need_each_other_block_no_deployment(shop: Shop) -> None:
    for version in "12":
        keys = {"environment": {"VERSION": version}, "deploy": QUICK_END}
        services = {
            "udp": script("exec sleep 3600", ports=["5353:53/udp"], **keys),
            "unused": script("exec sleep 3600", expose=[80], **keys),
            "partly": script(SERVE, ports=["8081:80", "8082:9229"], **keys),
            "one": script(f"until nslookup -type=a two.; do sleep 1; done; {SERVE}", ports=["8083:80"], **keys),
            "two": script(f"until nslookup -type=a one.; do sleep 1; done; {SERVE}", ports=["8084:80"], **keys),
        }
        shop.deploy(services)
        for name in services:
            (task,) = shop.cluster.running(f"shop_{name}")
            assert task["Spec"]["ContainerSpec"]["Env"] == [f"VERSION={version}"]
        shop.wait_until_open("one")
        shop.wait_until_open("two")


def test_server_error_is_ready_only_while_the_old_task_responds_with_one(shop: Shop) -> None:
    failing = cgi("echo Status: 500 X; echo")
    shop.deploy({"web": web("1", deploy=QUICK_END)})
    assert "status 500" in shop.deploy({"web": web("2", failing, deploy=QUICK_END)}, "--timeout=30s", exit_code=1)
    shop.deploy({"web": web("3", failing, deploy={"labels": {"pyswarm.ready": "off"}, **QUICK_END})})
    shop.deploy({"web": switching(web("4", failing, deploy=QUICK_END))})


def readiness_of(shop: Shop, service: str) -> dict[str, Any]:
    (task,) = shop.cluster.running(f"shop_{service}")
    return task["Status"]["Readiness"]


def test_release_fails_if_a_published_udp_port_stays_closed(shop: Shop) -> None:
    def server(version: str, command: str = "udhcpd -f /conf") -> dict[str, Any]:
        text = f"printf 'interface lo\\nlease_file /leases\\n' > /conf; exec {command}"
        return {"dhcp": script(text, environment={"VERSION": version}, ports=["6791:67/udp"], deploy=QUICK_END)}

    shop.deploy(server("1"))
    wait_for("the port is reported", lambda: readiness_of(shop, "dhcp").get("UDPPorts"))
    assert "it names only UDP ports" in shop.deploy(server("2"))
    assert "does not listen on port 67/udp" in shop.deploy(server("3", "sleep 600"), "--timeout=15s", exit_code=1)
    assert shop.releases()[0]["State"] == "reverted"


def test_check_holds_a_task_also_after_a_reverted_attempt(shop: Shop) -> None:
    deploy = {"update_config": {"order": "stop-first", "monitor": "1s"}}
    shop.deploy({"web": web("1", deploy=deploy)})
    loading = web("2", cgi("echo Status: 503 X; echo"), deploy=deploy)
    unchecked = loading | {"x-routes": [{"host": "shop.test", "port": 80, "check": "/missing"}]}
    shop.deploy({"web": unchecked, "other": script("exit 1")}, "--timeout=15s", exit_code=1)
    assert "status 503" in shop.deploy({"web": loading}, "--timeout=15s", exit_code=1)


@pytest.mark.parametrize("node", ["m1", "w1"])
def test_volume_of_an_image_is_reported(shop: Shop, node: str) -> None:
    (shop.folder / "Dockerfile").write_text("FROM busybox\nVOLUME /state /named\n")
    service = {"build": ".", "command": "sleep 3600", "stop_grace_period": "0s", "volumes": [f"{node}:/named"]}
    policy = "--release-policy=swarm"
    output = shop.deploy({"app": service | {"deploy": on(node)}}, policy, "--detach=false", volumes={node: {}})
    for text in (output, shop.run("plan", "--resolve-image=never", policy, "shop")):
        assert "the data of shop_app in /state is lost with each task" in text
        assert "in /named is lost" not in text
