"""Power cuts of three managers, alone and together, during an order of a certificate and a rotation of the root."""

import os
import time
from collections.abc import Callable, Iterator
from random import Random, randrange

import pytest

from tests.support.lab.cluster import CONFIG, Cluster, ignoring_errors, new_hosts
from tests.support.lab.routes import create_backend
from tests.support.servers.pebble import run_pebble, serial_numbers
from tests.support.waiting import wait_for

SEED = int(os.environ.get("PYSWARM_POWER_SEED") or randrange(10**6))
TIMEOUT = 180.0
VICTIMS = (3, 1, 2, 3)
"""For each cut, how many managers lose power. The leader is always one of them."""
pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    print(f"PYSWARM_POWER_SEED={SEED}")
    with new_hosts(3, 0, disk_size=2 << 30) as hosts:
        hosts.form()
        create_backend(hosts, "web", "--route", "host=web.test,port=80")
        yield hosts


def interrupt(cluster: Cluster, start: Callable[[], Callable[[], object]]) -> None:
    """Time an operation, and then cut the power at a random moment of each repetition.

    `start` begins the operation, and returns the condition of its end.
    """
    rng = Random(SEED)
    has_ended, begin = start(), time.monotonic()
    wait_for("the first operation ends", has_ended, TIMEOUT)
    seconds = time.monotonic() - begin
    for count in VICTIMS:
        leader = cluster.leader()
        victims = sorted(cluster.hosts, key=lambda host: host.name != leader)[:count]
        has_ended = start()
        time.sleep(rng.uniform(0, seconds))
        for host in victims:
            host.cut_power()
        for host in victims:
            host.poweron()
        cluster.wait_ready(3)
        wait_for("the interrupted operation ends", ignoring_errors(has_ended), TIMEOUT)


def test_interrupted_orders_end_and_issued_certificates_stay(cluster: Cluster) -> None:
    issued: dict[str, set[str]] = {}

    def order() -> Callable[[], object]:
        issued.update({name: serial_numbers(cluster.hosts, name, pebble) for name in issued if not issued[name]})
        name = f"shop{len(issued)}.example.com"
        issued[name] = set()
        pebble.point(name, cluster.host("m2").address)
        cluster.pyswarm("m1", "service", "update", "--detach", f"--route-add=host={name},port=80", "web")
        return ignoring_errors(lambda: cluster.api("m1").get(f"/pyswarm/certificates/{name}")["Chain"])

    with run_pebble(str(CONFIG.subnet[1])) as pebble:
        cluster.pyswarm("m1", "router", "update", *pebble.flags, "--acme-accept-terms")
        interrupt(cluster, order)
        for name, before in issued.items():
            (serial,) = serial_numbers(cluster.hosts, name, pebble)
            assert before <= {serial}


def test_interrupted_rotations_end_with_a_root_that_all_nodes_trust(cluster: Cluster) -> None:
    def rotate() -> Callable[[], object]:
        before = cluster.pyswarm("m1", "ca")
        cluster.pyswarm("m1", "ca", "--rotate", "--detach")

        def has_ended() -> bool:
            root = cluster.api("m1").get("/swarm")["TLSInfo"]["TrustRoot"]
            trusted = {node["Description"]["TLSInfo"].get("TrustRoot") for node in cluster.nodes().values()}
            return root.strip() != before.strip() and trusted == {root}

        return has_ended

    interrupt(cluster, rotate)
    cluster.pyswarm("m1", "service", "create", "--name=everywhere", "--mode=global", "busybox", "sleep", "1000")
    cluster.wait_running("everywhere", 3)
