"""The applications in examples/ run on a cluster without any engine, and on a mixed one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.blog import POST, Browser, has_database, write_post
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.vote import Voter, wait_for_result
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]
IMAGES = {"m1": ("programs", "mariadb"), "w1": ("programs", "wordpress")}
PLACEMENT = """
services:
  mysql: {deploy: {placement: {constraints: [node.role == manager]}}}
  wordpress: {deploy: {placement: {constraints: [node.role == worker]}}}
"""


@pytest.fixture(scope="module", params=[("m1", "w1"), ("w1",)], ids=["native", "mixed"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    build_images("programs", "mariadb", "wordpress")
    with new_hosts(1, 1, native=request.param) as hosts:
        load_images(hosts, IMAGES)
        hosts.form()
        hosts.pyswarm("m1", "node", "update", "--label-add", "data=votes", "m1")
        for host in hosts.hosts:
            assert any("dockerd" in command for command in host.processes().values()) != host.native
        yield hosts


def deploy(cluster: Cluster, stack: str, *files: Path) -> None:
    flags = ["--detach=false", "--timeout=8m", *(f"--compose-file={file}" for file in files)]
    cluster.host("m1").run("env", "VOTE_PASSWORD=secret", "pyswarm", "stack", "deploy", *flags, stack, timeout=600)


def test_votes_are_counted(cluster: Cluster) -> None:
    deploy(cluster, "vote", EXAMPLES / "vote/compose.yml")
    for host, choice in zip(cluster.hosts, ("cats", "dogs"), strict=True):
        Voter().vote(host.address, choice)
    for host in cluster.hosts:
        wait_for_result(host.address, "cats: 1, dogs: 1")
    cluster.pyswarm("m1", "stack", "rm", "vote")


async def test_posts_are_served_through_the_router(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "placement.yml").write_text(PLACEMENT)
    deploy(cluster, "blog", EXAMPLES / "blog/docker-compose.yml", tmp_path / "placement.yml")
    wait_for("the installation page finds the database", lambda: has_database(cluster.host("m1")))
    browser = Browser(cluster.host("m1"), cluster.pyswarm("m1", "cert", "root"))
    async with browser.session:
        path = await write_post(browser, cluster.hosts)
        for browser.node.host in cluster.hosts:
            assert POST in await browser.get(path)
