"""examples/blog, unchanged and without a constraint, keeps its post."""

import asyncio
import socket
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import aiohttp
import pytest

from pyswarm.tools.dev import Host
from tests.support.lab.blog import POST, Browser, has_database, write_post
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.cluster_actions import add_target, replace_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.lab.volumes import (
    containers_of,
    node_of,
    power_on,
    replacing_task,
    volumes,
    wait_for_explanation,
    wait_for_state,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

IMAGES = ("mariadb", "wordpress")
SERVICE, VOLUME = "blog_mysql", "blog_mysql_data"
TIMEOUT = 180.0


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Return a cluster of three managers, so that any node may be lost."""
    build_images(*IMAGES)
    with new_hosts(managers=3, workers=0, on_disk=True) as hosts:
        load_images(hosts, {host.name: IMAGES for host in hosts.hosts})
        hosts.form()
        yield hosts


class Blog:
    """The deployed blog with one post."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.deploy()
        self._root = cluster.pyswarm("m1", "cert", "root")
        wait_for("the installation page finds the database", lambda: has_database(cluster.host("m1")), TIMEOUT)
        self._path = asyncio.run(self._write_post())

    def deploy(self, *overrides: Path) -> None:
        files = (word for file in (EXAMPLES / "blog/docker-compose.yml", *overrides) for word in ("-c", str(file)))
        self.cluster.host("m1").run("pyswarm", "stack", "deploy", "--detach=false", *files, "blog", timeout=600)

    def check_post(self, hosts: Sequence[Host] = ()) -> None:
        """Wait until the hosts serve the post, by default all that are on."""
        for host in hosts or self.cluster.hosts:
            if host.pid is not None:
                wait_for(f"{host.name} serves the post", lambda h=host: POST in asyncio.run(self._read(h)), TIMEOUT)

    async def _write_post(self) -> str:
        browser = Browser(self.cluster.host("m1"), self._root)
        async with browser.session:
            return await write_post(browser, self.cluster.hosts)

    async def _read(self, host: Host) -> str:
        browser = Browser(host, self._root)
        async with browser.session:
            with suppress(aiohttp.ClientError, TimeoutError):
                return await browser.get(self._path)
        return ""


def other_than(cluster: Cluster, name: str) -> str:
    return next(host.name for host in cluster.hosts if host.name != name)


def test_blog_keeps_its_post(cluster: Cluster, tmp_path: Path) -> None:
    blog = Blog(cluster)
    for event in (update_rollback_and_crash, drain_with_a_move, power_cut, loss_of_the_node):
        event(blog, node_of(cluster, SERVICE), tmp_path)


def update_rollback_and_crash(blog: Blog, home: str, folder: Path) -> None:
    cluster = blog.cluster
    (folder / "changed.yml").write_text("services: {mysql: {environment: {TZ: Europe/Paris}}}")
    with replacing_task(cluster, SERVICE):
        blog.deploy(folder / "changed.yml")
    blog.check_post()

    with replacing_task(cluster, SERVICE):
        cluster.pyswarm("m1", "service", "rollback", SERVICE)
    blog.check_post()

    with replacing_task(cluster, SERVICE):
        (task,) = cluster.running(SERVICE)
        cluster.host(home).run("docker", "kill", task["Status"]["ContainerStatus"]["ContainerID"])
    blog.check_post()
    assert containers_of(cluster, SERVICE).keys() == {home}


def drain_with_a_move(blog: Blog, home: str, _: Path) -> None:
    cluster = blog.cluster
    with replacing_task(cluster, SERVICE):
        cluster.pyswarm("m1", "node", "update", "--availability", "drain", "--move-volumes", home)
    assert volumes(cluster)[VOLUME]["Hostname"] == node_of(cluster, SERVICE) != home
    blog.check_post()
    cluster.pyswarm("m1", "node", "update", "--availability", "active", home)


def power_cut(blog: Blog, home: str, _: Path) -> None:
    cluster = blog.cluster
    manager = other_than(cluster, home)
    before = containers_of(cluster, SERVICE)
    cluster.host(home).poweroff()
    wait_for_state(cluster, home, "down", manager)
    wait_for_explanation(cluster, SERVICE, home, VOLUME, manager=manager)
    time.sleep(10)  # twice the restart delay
    assert containers_of(cluster, SERVICE) == {name: ids for name, ids in before.items() if name != home}
    with replacing_task(cluster, SERVICE, manager):
        power_on(cluster, home, manager)
    blog.check_post()
    assert node_of(cluster, SERVICE, manager) == home


def loss_of_the_node(blog: Blog, home: str, folder: Path) -> None:
    """Back the volume up to a folder that all hosts have, and restore it after the node's disk is gone."""
    cluster = blog.cluster
    manager = other_than(cluster, home)
    (folder / "backups").mkdir()
    cluster.pyswarm(manager, "secret", "create", "restic", "-", input=b"RESTIC_PASSWORD=correct horse\n")
    cluster.pyswarm(manager, "volume", "target", "create", "--secret", "restic", "nas", str(folder / "backups"))
    cluster.pyswarm(manager, "volume", "update", "--backup", "nas every=1h keep=24h,7d", VOLUME)
    wait_for("the first backup is complete", lambda: volumes(cluster, manager)[VOLUME]["Snapshots"], TIMEOUT)
    blog.check_post()

    cluster.host(home).destroy()
    wait_for_state(cluster, home, "down", manager)
    wait_for_explanation(cluster, SERVICE, home, "pyswarm volume restore", manager=manager)
    with replacing_task(cluster, SERVICE, manager):
        cluster.pyswarm(manager, "volume", "restore", "--node-is-off", VOLUME)
    blog.check_post()
    assert volumes(cluster, manager)[VOLUME]["Hostname"] == node_of(cluster, SERVICE, manager) != home


def test_blog_is_back_with_its_post_and_its_certificate_after_all_hosts_are_deleted(cluster: Cluster, tmp_path: Path):
    blog, target = Blog(cluster), tmp_path / "offsite"
    credentials = add_target(cluster, target)
    cluster.pyswarm("m1", "node", "update", "--label-add", "zone=b", "m2")
    cluster.pyswarm("m1", "volume", "update", "--backup", "offsite every=1h", VOLUME)
    cluster.pyswarm("m1", "update", "--backup", "offsite every=1h")
    for command in (("volume", "backup", VOLUME), ("backup",), ("volume", "target", "check", "offsite")):
        cluster.pyswarm("m1", *command)
    certificate = served_certificate(cluster.host("m1"))

    replace_hosts(cluster)
    load_images(cluster, {host.name: IMAGES for host in cluster.hosts})  # in place of a registry
    recover = ("recover", "--yes", "--advertise-addr", "eth0", "--credentials", str(credentials), str(target))
    print(cluster.host("m1").run("pyswarm", *recover, timeout=600).stdout.decode())
    blog.check_post(cluster.hosts[:1])
    assert served_certificate(cluster.host("m1")) == certificate

    for name in ("m2", "m3"):
        cluster.join(name, "manager")
    assert {name: node["Spec"]["Labels"] for name, node in cluster.nodes().items()} == {
        "m1": {},
        "m2": {"zone": "b"},
        "m3": {},
    }
    blog.check_post()


def served_certificate(host: Host) -> bytes:
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection((host.address, 443)), server_hostname="blog.test") as connection:
        return connection.getpeercert(binary_form=True)
