"""Deploys the applications in examples/ on one cluster, and uses them like a person."""

import json
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.blog import POST, Browser, has_database, write_post
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.vote import Voter, wait_for_result
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3600)]  # the first run builds images
DAEMON = "setsid pyswarm daemon --metrics-addr 0.0.0.0:9377 >>/var/log/pyswarm.log 2>&1 &"
PROMETHEUS = 9090
PASSWORD = "correct horse battery staple"
IMAGES = {"m1": ("programs", "mariadb"), "w1": ("programs", "wordpress"), "w2": ("programs", "wordpress")}
"""The hosts, and the images that each host needs."""
BLOG_PLACEMENT = """
services:
  mysql: {deploy: {placement: {constraints: [node.labels.data == votes]}}}
  wordpress: {deploy: {placement: {constraints: [node.role == worker]}}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Return a cluster whose daemons serve metrics to other hosts."""
    build_images("programs", "mariadb", "wordpress")
    with new_hosts(managers=1, workers=2) as hosts, ThreadPoolExecutor() as pool:
        loading = pool.submit(load_images, hosts, IMAGES)
        for host in hosts.hosts:
            host.run("sh", "-c", DAEMON)
        for host in hosts.hosts:
            wait_for(f"the daemon of {host.name} answers", hosts.api(host.name).is_up, timeout=180)
        hosts.form()
        hosts.pyswarm("m1", "node", "update", "--label-add", "data=votes", "m1")
        loading.result()
        yield hosts


@pytest.fixture(scope="module")
def applications(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    """Deploy the applications, all at once."""
    placement = tmp_path_factory.mktemp("blog") / "placement.yml"
    placement.write_text(BLOG_PLACEMENT)
    with ThreadPoolExecutor() as pool:
        deployments = [
            pool.submit(deploy, cluster, "monitoring", EXAMPLES / "monitoring/compose.yml"),
            pool.submit(deploy, cluster, "vote", EXAMPLES / "vote/compose.yml"),
            pool.submit(deploy, cluster, "blog", EXAMPLES / "blog/docker-compose.yml", placement),
        ]
        for deployment in deployments:
            deployment.result()
    return cluster


def deploy(cluster: Cluster, stack: str, *files: Path) -> None:
    flags = ["--detach=false", "--timeout", "8m", *(word for file in files for word in ("-c", str(file)))]
    password = f"VOTE_PASSWORD={PASSWORD}"
    cluster.host("m1").run("env", password, "pyswarm", "stack", "deploy", *flags, stack, timeout=600)


def node_names(cluster: Cluster, service: str) -> list[str]:
    """Return the names of the nodes that run a task of the service."""
    names = {node["ID"]: name for name, node in cluster.nodes().items()}
    return [names[task["NodeID"]] for task in cluster.running(service)]


def targets(cluster: Cluster) -> list[Any]:
    """Return what Prometheus scrapes, or an empty list if it does not answer."""
    try:
        with urlopen(f"http://{cluster.host('m1').address}:{PROMETHEUS}/api/v1/targets?state=active") as response:
            found: list[Any] = json.load(response)["data"]["activeTargets"]
            return found
    except URLError, ConnectionError:
        return []


def test_prometheus_scrapes_every_node_and_service_and_finds_a_new_service(applications: Cluster) -> None:
    def up() -> Counter[tuple[str, str]]:
        """Return how many targets are up, by job and by service or node."""
        labels = [target["labels"] for target in targets(applications) if target["health"] == "up"]
        return Counter((one["job"], one.get("service", one["instance"])) for one in labels)

    expected = {("nodes", host.name): 1 for host in applications.hosts}
    for service, tasks in (("monitoring_prometheus", 1), ("monitoring_node-exporter", len(IMAGES))):
        expected |= {("services", service): 1, ("tasks", service): tasks}
    wait_for("all targets are up", lambda: up() == expected or None)

    flags = ("--name", "shop", "--replicas", "2", "--network", "metrics", "--label", "prometheus.port=9100")
    applications.pyswarm("m1", "service", "create", *flags, "prom/node-exporter", "node_exporter")
    expected |= {("services", "shop"): 1, ("tasks", "shop"): 2}
    wait_for("the new service is scraped", lambda: up() == expected or None)
    applications.pyswarm("m1", "service", "rm", "shop")


@pytest.fixture
async def browser(applications: Cluster) -> AsyncIterator[Browser]:
    wait_for("the installation page finds the database", lambda: has_database(applications.host("m1")))
    opened = Browser(applications.host("m1"), applications.pyswarm("m1", "cert", "root"))
    async with opened.session:
        yield opened


@spoils_fixtures
async def test_votes_are_counted_and_posts_are_served_before_and_after_a_node_is_lost(
    applications: Cluster, browser: Browser
) -> None:
    hosts = applications.hosts
    ada, bob = Voter(), Voter()
    ada.vote(hosts[0].address, "cats")
    bob.vote(hosts[1].address, "cats")
    wait_for_result(hosts[2].address, "cats: 2, dogs: 0")
    bob.vote(hosts[2].address, "dogs")
    wait_for_result(hosts[0].address, "cats: 1, dogs: 1")
    path = await write_post(browser, hosts)
    for browser.node.host in hosts:
        assert POST in await browser.get(path)

    def has_moved(service: str, replicas: int) -> bool:
        nodes = node_names(applications, service)
        return lost not in nodes and len(nodes) == replicas

    lost = next(name for name in ("w1", "w2") if name in node_names(applications, "vote_vote"))
    assert lost in node_names(applications, "blog_wordpress")
    applications.shorten_waits()
    applications.host(lost).poweroff()
    remaining = [host for host in hosts if host.name != lost]
    vote_has_moved = ignoring_errors(lambda: has_moved("vote_worker", 1) and has_moved("vote_vote", 2))
    wait_for("the tasks without data have been replaced", vote_has_moved)
    for host in remaining:
        Voter().vote(host.address, "dogs")
    for host in remaining:
        wait_for_result(host.address, "cats: 1, dogs: 3")
    for browser.node.host in remaining:
        assert POST in await browser.get(path)

    wait_for("WordPress has been replaced", ignoring_errors(lambda: has_moved("blog_wordpress", 2)), timeout=180)
    for browser.node.host in remaining * 2:
        assert POST in await browser.get(path)
