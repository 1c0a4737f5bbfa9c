"""A service with a volume restarts under load, and no request fails."""

import json
from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.route_load import route_load
from tests.support.lab.routes import compose_backend, curl, wait_for_status

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


def deploy(cluster: Cluster, file: Path, version: int) -> str:
    web = compose_backend({"host": "shop.test", "port": 80}, version=version)
    web["volumes"].append("data:/data")
    file.write_text(json.dumps({"services": {"web": web}, "volumes": {"data": {}}}))
    return cluster.pyswarm("m1", "stack", "deploy", "--resolve-image=never", f"-c{file}", "shop")


def test_requests_wait_for_an_update_and_a_restart_but_not_for_a_stopped_stack(tmp_path: Path) -> None:
    file = tmp_path / "compose.yml"
    with new_hosts(1, 1) as cluster:
        cluster.form()
        deploy(cluster, file, 1)
        for host in cluster.hosts:
            wait_for_status(host, "https://shop.test/")
        with route_load("shop.test", [host.address for host in cluster.hosts], slowest=1.0) as load:
            assert "waited during the restart" in deploy(cluster, file, 2)
            cluster.pyswarm("m1", "restart", "shop")
            load.wait_for_more()
        assert not load.failures
        assert len(load.tasks) == 3
        cluster.pyswarm("m1", "stop", "shop")
        assert curl(cluster.host("m1"), "https://shop.test/").status == 503
