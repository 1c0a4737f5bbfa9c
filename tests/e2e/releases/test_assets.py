"""Assets of earlier versions stay available: through a volume, on both executors, or from the old tasks."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.shop import HOST, Requests, Shop, safe_cluster, script, steady_requests, switching
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
DOCKERFILE = "FROM busybox\nRUN mkdir /assets && echo v{0} > /assets/index.html && echo script > /assets/app.{0}.js\n"
ROUTE = {"x-routes": [{"host": HOST, "port": 80}]}
PORT = 8105


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with safe_cluster(managers=1) as cluster:
        yield cluster


@pytest.fixture
def shop(cluster: Cluster, tmp_path: Path) -> Iterator[Shop]:
    yield (shop := Shop(cluster, tmp_path))
    shop.run("rm", "--volumes", "shop")


@pytest.mark.parametrize("node", ["m1", "w1"])
def test_hidden_assets_are_reported_added_and_reverted(shop: Shop, node: str) -> None:
    volume = f"assets-{node}"
    settings = {"placement": {"constraints": [f"node.hostname=={node}"]}, "update_config": {"monitor": "5s"}}

    def deploy(version: int, setting: str, command: str = "exec sleep 1d", exit_code: int = 0) -> str:
        (shop.folder / "Dockerfile").write_text(DOCKERFILE.format(version))
        app = script(command, build=".", volumes=[f"{volume}:/assets"], deploy=settings)
        del app["image"]
        static = script("exec sleep 1d", volumes=[f"{volume}:/assets:ro"], depends_on=["app"], deploy=settings)
        volumes = {volume: {"labels": {"pyswarm.volume.from-image": setting}}}
        return shop.deploy({"app": app, "static": static}, volumes=volumes, exit_code=exit_code)

    def served() -> list[str]:
        return shop.cluster.pyswarm(
            "m1", "exec", "shop_static", "sh", "-c", "cd /assets; cat index.html; ls *.js"
        ).split()

    assert "WARNING: shop_app" not in deploy(1, "warn")
    output = deploy(2, "warn")
    assert f"volume shop_{volume} hides 2 new or changed files of the image in /assets" in output
    assert f"shop_app.1 on {node} was killed after 1s" in output
    assert served() == ["v1", "app.1.js"]

    assert "hides" not in deploy(2, "add")
    assert served() == ["v2", "app.1.js", "app.2.js"]
    deploy(3, "add", "exit 1", exit_code=1)
    wait_for("the earlier page is back", lambda: served() == ["v2", "app.1.js", "app.2.js", "app.3.js"])


def test_switch_back_to_a_running_task_brings_back_its_page(shop: Shop) -> None:
    labels = {"pyswarm.volume.from-image": "add", "pyswarm.volume.sharing": "all"}

    def deploy(version: int, command: str, exit_code: int) -> None:
        (shop.folder / "Dockerfile").write_text(DOCKERFILE.format(version))
        app = script(command, build=".", volumes=["shared:/assets"], ports=["8104:80"], init=True)
        del app["image"]
        shop.deploy({"app": switching(app)}, volumes={"shared": {"labels": labels}}, exit_code=exit_code)

    deploy(1, "exec httpd -f -h /assets", exit_code=0)
    old = shop.running("app")
    deploy(2, "httpd -h /assets; sleep 5; exit 1", exit_code=1)
    assert shop.running("app") == old
    files = ("exec", "shop_app", "cat", "/assets/index.html", "/assets/app.2.js")
    wait_for("the earlier page is back", lambda: shop.cluster.pyswarm("m1", *files).split() == ["v1", "script"])


def server_of_assets(shop: Shop, version: int, monitor: str, **keys: Any) -> dict[str, Any]:
    """Write the Dockerfile of this version, and return a service that serves its files."""
    (shop.folder / "Dockerfile").write_text(DOCKERFILE.format(version))
    deploy = {"update_config": {"monitor": monitor}}
    app = script("exec httpd -f -h /assets", build=".", init=True, deploy=deploy, **keys)
    del app["image"]
    return switching(app)


@pytest.mark.parametrize("new_name", ["app", "renamed"])
def test_old_tasks_serve_their_assets_on_a_route_during_the_watch(shop: Shop, new_name: str) -> None:
    address = shop.cluster.host("m1").address
    shop.deploy({"app": server_of_assets(shop, 1, "2s", **ROUTE)})
    with shop.requests() as pages, steady_requests(address, path="/app.1.js") as assets:
        shop.deploy({new_name: server_of_assets(shop, 2, "1h", **ROUTE)}, "--prune", "--detach")
        pages.wait_for("v2")
        assets.wait_for("script")
        assert Requests(address, 443, HOST, "/app.2.js").get() == "script"
        shop.run("cancel", "shop")
        pages.wait_for("v1")
    assert (pages.failures, assets.failures) == ([], [])


@pytest.mark.parametrize("way", ["proxy", "port"])
def test_volume_keeps_the_assets_where_no_router_reaches_the_old_tasks(shop: Shop, way: str) -> None:
    labels = {"pyswarm.volume.from-image": "add", "pyswarm.volume.sharing": "all"}
    place = (PORT, "") if way == "port" else (443, HOST)

    def deploy(version: int) -> str:
        services = {"app": server_of_assets(shop, version, "2s", volumes=[f"{way}:/assets"])}
        if way == "port":
            services["app"]["ports"] = [f"{PORT}:80"]
        else:
            services["proxy"] = script("exec nc -ll -p 80 -e nc -w 30 app 80", init=True, depends_on=["app"], **ROUTE)
        return shop.deploy(services, volumes={way: {"labels": labels}})

    deploy(1)
    shop.wait_until_open("app")
    with steady_requests(shop.cluster.host("m1").address, *place, path="/app.1.js") as assets:
        assets.wait_for("script")
        assert "shop_app: new connections go to the new tasks" in deploy(2)
        assets.wait_for("script")
    assert assets.failures == []
    assert Requests(shop.cluster.host("m1").address, *place, path="/app.2.js").get() == "script"
