"""A laptop without Docker deploys a folder with `build:` and `x-routes` to hosts with both kinds of image store."""

import shutil
from pathlib import Path

import pytest

from tests.support.lab.cluster import CONFIG, new_hosts
from tests.support.lab.images import EXAMPLES
from tests.support.lab.newer_engine import use_containerd_store
from tests.support.lab.routes import curl
from tests.support.servers.pebble import run_pebble
from tests.support.system.ssh import Laptop

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

HOST = "shop.example.com"
COMPOSE = f"services:\n  web:\n    build: .\n    x-routes: [{{host: {HOST}, port: 80}}]\n"


def test_folder_answers_over_https_on_all_hosts_after_one_command(tmp_path: Path) -> None:
    laptop, project = Laptop(tmp_path), shutil.copytree(EXAMPLES / "hello", tmp_path / "project")
    (project / "compose.yml").write_text(COMPOSE)
    with new_hosts(managers=3, workers=2, on_disk=True) as cluster:
        for name in ("m2", "w2"):
            use_containerd_store(cluster.host(name))
        cluster.form()
        with run_pebble(str(CONFIG.subnet[1])) as pebble, laptop.sshd(cluster.host("m1")) as m1:
            pebble.point(HOST, *(host.address for host in cluster.hosts))
            cluster.pyswarm("m1", "router", "update", *pebble.flags, "--acme-accept-terms")

            without_docker = {"DOCKER_HOST": f"unix://{tmp_path}/none"}
            deployed = laptop.pyswarm("-H", m1.url, "stack", "deploy", "shop", cwd=project, environment=without_docker)

            assert f"https://{HOST}" in deployed.stdout
            for host in cluster.hosts:
                for _ in range(10):  # a node forwards each connection to any router
                    response = curl(host, f"https://{HOST}", ca=pebble.root)
                    assert (response.status, response.body.strip()) == (200, "<h1>Hello from pyswarm</h1>"), response
            assert pebble.orders == 1
