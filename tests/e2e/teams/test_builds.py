"""A deployer without Docker builds on a worker, if its team may use only workers."""

import shutil

import pytest

from pyswarm.tools.dev.image import BUSYBOX
from tests.support.lab.cluster import new_hosts
from tests.support.lab.laptops import Laptop, enable_gateway

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(600)]

FILE = "/srv/host/shop/compose.yaml"
COMPOSE = "services: {web: {build: ., command: [sleep, '1000'], stop_grace_period: 0s}}"
DOCKERFILE = """FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "/bin"]
RUN cat /proc/sys/kernel/random/uuid > /id
COPY page /
"""


def test_team_builds_on_a_worker_and_returns_to_its_cache() -> None:
    with new_hosts(1, 1) as cluster:
        cluster.form()
        enable_gateway(cluster)
        cluster.pyswarm("m1", "team", "create", "shop", "--allow=build", "--constraint=node.role==worker")
        ana = Laptop(cluster, "w1", "ana", "deployer:shop")
        folder = ana.host.path(FILE).parent
        folder.mkdir(parents=True)
        shutil.copy(BUSYBOX, folder)
        (folder / "compose.yaml").write_text(COMPOSE)
        (folder / "Dockerfile").write_text(DOCKERFILE)

        def deploy(page: str) -> str:
            """Return what the cached step has written."""
            (folder / "page").write_text(page)
            assert "Building shop_web on w1" in ana("stack", "deploy", "--builder=node", "-c", FILE, "shop")
            assert ana("exec", "shop_web", "cat", "/page") == page
            return ana("exec", "shop_web", "cat", "/id")

        def built_on(name: str) -> list[str]:
            listed = cluster.host(name).run("docker", "images", "-aq", "--filter=label=build.pyswarm.team")
            return listed.stdout.decode().split()

        assert deploy("one") == deploy("two")
        assert (built_on("m1"), bool(built_on("w1"))) == ([], True)

        cluster.pyswarm("m1", "team", "update", "shop", "--constraint-rm=node.role==worker")
        cluster.pyswarm("m1", "node", "update", "--availability=pause", "w1")
        (folder / "page").write_text("three")
        assert "Building shop_web on m1" in ana("stack", "deploy", "-d", "--builder=node", "-c", FILE, "shop")
        assert built_on("m1")
