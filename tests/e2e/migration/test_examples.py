"""examples/vote and examples/blog are deployed on Swarm, get data, and are moved, moved back and moved again."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
import yaml

from pyswarm.tools.dev import Host
from tests.support.lab.blog import POST, Browser, has_database, write_post
from tests.support.lab.cluster import fetch
from tests.support.lab.handovers import migrate, recording_runs
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.swarm import Swarm, both_clusters
from tests.support.lab.vote import VOTE, Voter, wait_for_result
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

IMAGES = ("programs", "mariadb", "wordpress")
TIMEOUT = 300


@pytest.fixture(scope="module")
def swarm() -> Iterator[Swarm]:
    build_images(*IMAGES)
    with both_clusters(1, 1) as (swarm, cluster):
        load_images(cluster, dict.fromkeys(("m1", "w1"), IMAGES))
        swarm.docker("m1", "node", "update", "--label-add", "data=votes", "w1")
        yield swarm


def for_swarm(file: Path) -> dict[str, Any]:
    """Return the example without the keys that Docker refuses, and without a need for IPVS: each host has each port."""
    project = {**yaml.safe_load(file.read_text()), "version": "3.8"}
    project["services"] = {name: item for name, item in project["services"].items() if "x-cron" not in item}
    for service in project["services"].values():
        service.pop("depends_on", None)
        service["deploy"] = {**service.get("deploy", {}), "endpoint_mode": "dnsrr"}
        if "ports" in service:
            published, target = map(int, service["ports"][0].split(":"))
            service["ports"] = [{"published": published, "target": target, "mode": "host"}]
            service["deploy"] = {"replicas": 2, "endpoint_mode": "dnsrr"}
    for config in project.get("configs", {}).values():
        config["file"] = str(file.parent / config["file"])
    return project | {"secrets": {name: {"external": True} for name in project.get("secrets", ())}}


def test_votes_are_kept_through_move_back_and_move(swarm: Swarm) -> None:
    hosts = [host.address for host in swarm.cluster.hosts]

    def vote(choice: str, result: str) -> None:
        for address in hosts:
            wait_for("the page answers", lambda address=address: fetch(address, VOTE), TIMEOUT)
            Voter().vote(address, choice)
        for address in hosts:
            wait_for_result(address, result)

    swarm.docker("m1", "secret", "create", "password", "-", input=b"correct horse")
    swarm.deploy("vote", for_swarm(EXAMPLES / "vote/compose.yml"))
    for name, count in {"db": 1, "queue": 1, "worker": 1, "vote": 2, "result": 2}.items():
        wait_for(f"{name} runs", lambda name=name, count=count: len(swarm.running(f"vote_{name}")) == count, TIMEOUT)
    vote("cats", "cats: 2, dogs: 0")
    migrate(swarm.cluster, "copy")
    with recording_runs(swarm, "vote_db") as runs, recording_runs(swarm, "vote_queue"):
        for number, command in enumerate(("move", "back", "move"), 1):
            migrate(swarm.cluster, command, "vote")
            vote("dogs", f"cats: 2, dogs: {2 * number}")
    assert [run.cluster for run in runs] == ["Swarm", "pyswarm"] * 2
    swarm.cluster.pyswarm("m1", "stack", "rm", "vote")


def is_installed(host: Host) -> bool:
    with suppress(OSError), urlopen(f"http://{host.address}:8080/wp-admin/install.php", timeout=30) as page:
        return b"Already Installed" in page.read()
    return False


async def test_posts_are_kept_through_move_back_and_move(swarm: Swarm) -> None:
    hosts = swarm.cluster.hosts
    project = for_swarm(EXAMPLES / "blog/docker-compose.yml")
    # WordPress waits for these names, which Swarm's resolver cannot look up without the internet.
    names = ("api.wordpress.org", "wordpress.org", "blog.test")
    project["services"]["wordpress"]["extra_hosts"] = [f"{name}:127.0.0.1" for name in names]
    swarm.deploy("blog", project)
    wait_for("the blog finds its database", lambda: all(map(has_database, hosts)), TIMEOUT)
    browser = Browser(hosts[0])
    async with browser.session:
        path = await write_post(browser, hosts)
        migrate(swarm.cluster, "copy")
        with recording_runs(swarm, "blog_mysql") as runs:
            for command in ("move", "back", "move"):
                migrate(swarm.cluster, command, "blog")
                for browser.node.host in hosts:
                    wait_for("the blog answers", lambda: is_installed(browser.node.host), TIMEOUT)
                    assert POST in await browser.get(path)
    assert [run.cluster for run in runs] == ["Swarm", "pyswarm"] * 2
    assert len({run.host for run in runs}) == 1
