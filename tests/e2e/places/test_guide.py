"""Follows the guide for servers in several places: two are 30 ms apart, and one is far away behind a NAT."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from core.ports import DATA_PATH_PORT
from tests.support.guides import DOMAIN, Reader
from tests.support.lab.cluster import CONFIG, Cluster, new_hosts
from tests.support.lab.encrypted_traffic import captured
from tests.support.lab.encryption import Capture
from tests.support.lab.images import build_images, load_images
from tests.support.lab.links import far_away, make_public, public_address, put_behind_nat
from tests.support.lab.shop import Requests, steady_requests
from tests.support.servers.pebble import run_pebble
from tests.support.system.ssh import Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PAGE = "Shop version 1: 2 orders"
MARKERS = (b"Shop version", b"from orders")
"""Parts of a response of the shop, and of its query."""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    build_images("postgres")
    with new_hosts(1, 2) as cluster:
        m1, w1, w2 = cluster.hosts
        load_images(cluster, {host.name: ["postgres"] for host in cluster.hosts})
        for host in cluster.hosts:
            host.run("docker", "tag", "postgres", "postgres:17")
        make_public(m1)
        make_public(w1)
        put_behind_nat(w2)
        cluster.start_daemons("m1", "w1", "w2")
        with far_away("w1", 30), far_away("w2", 160, loss=0.01):
            yield cluster


@pytest.fixture
def reader(cluster: Cluster, tmp_path: Path) -> Iterator[Reader]:
    m1, w1, w2 = cluster.hosts
    laptop = Laptop(tmp_path)
    with run_pebble(str(CONFIG.subnet[1])) as pebble, ExitStack() as servers:
        for host in cluster.hosts:
            server = servers.enter_context(laptop.sshd(host))
            laptop.trust(host.address, host.address, (server.folder / "key.pub").read_text())
        reader = Reader(laptop, pebble, [m1.address, w1.address])
        reader.replacements |= {
            "192.168.1.20": w2.address,
            "init --ssh": f"init --advertise-addr {public_address(m1)} --ssh",
            "pyswarm stack deploy": "pyswarm stack deploy --resolve-image never",
        }
        yield reader


class Visitors:
    """Requests to both rented servers, with captures on the links of all three."""

    def __init__(self, cluster: Cluster, reader: Reader) -> None:
        self._cluster = cluster
        self._reader = reader
        self.running = ExitStack()
        self._requests: list[Requests] = []
        self._captures: list[Capture] = []

    def begin(self) -> None:
        for host in self._cluster.hosts[:2]:
            self._requests.append(self.running.enter_context(steady_requests(host.address, host=DOMAIN)))
        self._captures = [self.running.enter_context(captured(host)) for host in self._cluster.hosts]
        self._wait()
        assert [requests.failures for requests in self._requests] == [[], []]

    def end(self) -> None:
        self._wait()
        self.running.close()
        for capture in self._captures:
            assert capture.frames
            assert [capture.count(marker) for marker in MARKERS] == [0, 0]
            assert capture.to_port(DATA_PATH_PORT) == []

    def _wait(self) -> None:
        for requests in self._requests:
            requests.wait_for(PAGE)


def test_guide_works_as_written(cluster: Cluster, reader: Reader) -> None:
    visitors = Visitors(cluster, reader)

    def lose_server() -> None:
        visitors.end()
        cluster.host("w1").poweroff()
        reader.repeat("pyswarm node ls | grep 'w1 .*Down'")

    events = {
        "2. Add the server at home": lambda: reader.follow("first-application", {}, sections=("2.", "3.")),
        "3. Keep visitors near": visitors.begin,
        "5. When the database's server is lost": lose_server,
    }
    with visitors.running:
        reader.follow("several-places", events)
    reader.repeat(f"curl -s https://{DOMAIN} | grep '{PAGE}'")

    w1 = cluster.host("w1")
    w1.boot()
    make_public(w1)
    w1.wait_for_engine()
    wait_for("w1 knows of its removal", lambda: "was removed" in cluster.pyswarm("w1", "info", check=False), 120)
    wait_for("w1 runs no task", lambda: b"shop_" not in w1.run("docker", "ps").stdout)
    cluster.pyswarm("w1", "leave", "--force")
    with reader.laptop.sshd(w1):
        reader.do(f"pyswarm node add root@{w1.address}")
