"""What clients and tasks see of routes, also while all managers are off."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from core.settings.routes import ROUTER_NAME
from pyswarm.tools.dev import Host
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.route_load import route_load
from tests.support.lab.routes import compose_backend, curl, grpc_channel, wait_for_status
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def deploy(cluster: Cluster, folder: Path, stack: str, check: bool = True, **services: Any) -> str:
    file = folder / f"{stack}.yml"
    file.write_text(json.dumps({"services": services}))
    return cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", "-c", str(file), stack, check=check)


def grpc_client_address(node: Host, root: Path) -> str:
    with grpc_channel(node, "grpc.test", root) as channel:
        forged = [("x-forwarded-for", "192.0.2.1")]
        return channel.unary_unary("/test.Echo/Client")(b"", timeout=30, metadata=forged).decode().split()[1]


def on_workers(service: dict[str, Any]) -> dict[str, Any]:
    return service | {
        "deploy": service["deploy"] | {"mode": "global", "placement": {"constraints": ["node.role==worker"]}}
    }


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(3, 2) as made:
        made.form()
        yield made


@pytest.fixture(scope="module")
def root(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Deploy the stack `shop`, and return the file with the root of its certificates."""
    folder = tmp_path_factory.mktemp("shop")
    rpc = {"host": "grpc.test", "port": 50051, "protocol": "grpc"}
    web = compose_backend({"host": "shop.test", "port": 80, "sticky": True, "redirect": "www"}, rpc, grpc=1)
    api = compose_backend({"host": "shop.test", "path": "/api", "port": 80, "allow": [cluster.host("w2").address]})
    output = deploy(cluster, folder, "shop", web=on_workers(web), api=api)
    assert {"Available at https://shop.test/", "Available at https://shop.test/api"} <= set(output.splitlines())
    (folder / "root.pem").write_text(cluster.pyswarm("m1", "cert", "root"))
    for host in cluster.hosts:
        assert curl(host, "https://shop.test/", ca=folder / "root.pem").status == 200, "deploy has waited for this"
    return folder / "root.pem"


def test_host_of_another_stack_is_refused(cluster: Cluster, root: Path, tmp_path: Path) -> None:
    for route in ({"host": "SHOP.test.", "path": "/blog"}, {"host": "www.shop.test"}, {"host": "*.shop.test"}):
        output = deploy(
            cluster, tmp_path, "blog", False, db=compose_backend(), web=compose_backend(route | {"port": 80})
        )
        assert "belongs to stack shop" in output
    for kind in ("service", "network"):
        assert "blog" not in cluster.pyswarm("m1", kind, "ls")
    assert curl(cluster.host("w1"), "https://shop.test/blog", ca=root).json["service"] == "shop_web"


def test_tasks_see_the_address_of_the_client(cluster: Cluster, root: Path) -> None:
    client = cluster.host("w2")
    for node in cluster.hosts[:-1]:
        forged = ("--header", "X-Forwarded-For: 192.0.2.1")
        found = curl(node, "https://shop.test/api/v1", *forged, ca=root, client=client).json
        assert (found["service"], found["path"]) == ("shop_api", "/api/v1")
        assert (found["headers"]["x-forwarded-for"], found["headers"]["x-forwarded-proto"]) == (client.address, "https")
        assert curl(node, "https://shop.test/api/v1", ca=root).status == 403
        assert curl(node, "https://shop.test/apis", ca=root).json["service"] == "shop_web"
        this_machine = curl(node, "https://shop.test/", ca=root).json["headers"]["x-forwarded-for"]
        assert grpc_client_address(node, root) == this_machine == str(cluster.lab.config.subnet[1])


def test_http_and_www_redirect(cluster: Cluster, root: Path) -> None:
    for node in cluster.hosts:
        for start in ("http://shop.test", "http://www.shop.test", "https://www.shop.test"):
            response = curl(node, f"{start}/a?b=c", ca=root)
            assert (response.status // 100, response.headers["location"]) == (3, "https://shop.test/a?b=c")


def test_sticky_client_keeps_its_task_through_any_node(cluster: Cluster, root: Path) -> None:
    cookies: dict[str, str] = {}
    for _ in range(100):
        response = curl(cluster.host("w1"), "https://shop.test/", ca=root)
        cookies[response.json["task"]] = response.headers["set-cookie"].partition(";")[0]
        if len(cookies) == 2:
            break
    assert len(cookies) == 2
    for task, cookie in cookies.items():
        tasks = {curl(node, "https://shop.test/", "-b", cookie, ca=root).json["task"] for node in 3 * cluster.hosts}
        assert tasks == {task}


def test_route_ls_shows_the_routes(cluster: Cluster, root: Path) -> None:
    template = "{{.URL}} {{.Service}} {{.Tasks}} {{.State}}"
    assert cluster.pyswarm("m2", "route", "ls", "--format", template).splitlines() == [
        "https://grpc.test/ shop_web 2 ready",
        "https://shop.test/ shop_web 2 ready",
        "https://shop.test/api shop_api 1 ready",
    ]


def test_wrong_route_of_another_stack_costs_no_request(cluster: Cluster, root: Path, tmp_path: Path) -> None:
    with route_load("shop.test", [cluster.host("w1").address]) as load:
        output = deploy(cluster, tmp_path, "blog", False, web=compose_backend({"host": "blog.test", "port": 81}))
        assert "port 81" in output
        wait_for_status(cluster.host("w1"), "https://blog.test/", status=503, ca=root)
        cluster.pyswarm("m1", "stack", "rm", "blog")
        wait_for_status(cluster.host("w1"), "https://blog.test/", status=0)
        load.wait_for_more()
    assert not load.failures


@spoils_fixtures
def test_routes_work_while_all_managers_are_off(cluster: Cluster, root: Path) -> None:
    cluster.wait_running(ROUTER_NAME, 5)
    for name in ("m1", "m2", "m3"):
        cluster.host(name).poweroff()
    workers = [cluster.host("w1"), cluster.host("w2")]
    reports = [curl(node, "https://shop.test/", ca=root).json for node in 10 * workers]
    tasks = {report["task"] for report in reports}
    assert len(tasks) == 2
    # Each worker uses its own router. An attempt to reach a lost one would cost the client a second.
    assert [report["client"] for report in reports] == 10 * [report["client"] for report in reports[:2]]

    with route_load("shop.test", [node.address for node in workers]) as load:
        cluster.stop_daemon("w1")
        load.wait_for_more()
        cluster.start_daemons("w1")
        wait_for("w1 has read its state", lambda: "Swarm: active" in cluster.pyswarm("w1", "info", check=False))
        load.wait_for_more(1000)
    assert not load.failures
    assert set(load.tasks) == tasks
    for node in workers:
        assert grpc_client_address(node, root) == str(cluster.lab.config.subnet[1])
        assert curl(node, "http://www.shop.test/").headers["location"] == "https://shop.test/"
