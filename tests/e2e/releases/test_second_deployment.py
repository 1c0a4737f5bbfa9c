"""A deployment that no node can take leaves no service down."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.shop import Shop, web
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(600)]
SERVER = 'echo "$VERSION" >> /data/index.html; trap "until [ -e /data/stop ]; do sleep 0.2; done; exit" TERM; '
SERVER += "httpd -f -p 80 -h /data & wait"
"""It responds with the versions that have used its volume. It does not stop before the volume has the file `stop`."""


def database(version: str, cpus: str = "0.01") -> dict:
    deploy = {"placement": {"constraints": ["node.role==worker"]}, "resources": {"reservations": {"cpus": cpus}}}
    return {"web": web(version, SERVER, volumes=["data:/data"], stop_grace_period="3m", deploy=deploy)}


def test_deployment_without_room_while_the_old_task_stops(tmp_path: Path) -> None:
    with new_hosts(managers=1, workers=1) as cluster:
        cluster.form()
        shop, worker = Shop(cluster, tmp_path), cluster.host("w1")
        volumes = {"data": {}}
        shop.deploy(database("1"), volumes=volumes)
        (first,) = cluster.containers("w1", label=["com.docker.swarm.service.name=shop_web"])

        shop.deploy(database("2"), "--detach", volumes=volumes)
        wait_for("the old task stops", lambda: cluster.tasks("shop_web", **{"desired-state": "shutdown"}))
        assert "no node could run" in shop.deploy(database("3", cpus="500"), "--detach", volumes=volumes)
        worker.run("docker", "exec", first, "touch", "/data/stop")
        with shop.requests() as requests:
            requests.wait_for("1\n2")
        assert shop.releases()[0]["State"] == "running"

        (second,) = cluster.containers("w1", label=["com.docker.swarm.service.name=shop_web"])
        worker.run("docker", "kill", second)
        with shop.requests() as requests:
            requests.wait_for("1\n2\n1")
        assert shop.releases()[0]["Cause"]["Code"] == "no-node"
        print(shop.run("releases", "shop"))
