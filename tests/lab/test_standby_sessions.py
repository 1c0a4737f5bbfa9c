"""Daemons in a cluster that is large enough for standby sessions. Most of its nodes have joined, but do not run."""

import asyncio
import os
import signal

import pytest

from core.model import Availability
from manager.distribution.change_log import LARGE_CLUSTER
from pyswarm.daemon.node.enrollment import _request_certificate
from tests.support.lab import PATIENT, Cluster, new_hosts, patiently
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
MANAGERS = ("m1", "m2", "m3")
PORT = 8080


def test_worker_continues_its_standby_session_when_the_leader_hangs() -> None:
    with new_hosts(managers=3, workers=1) as cluster:
        cluster.form(*PATIENT)
        cluster.serve("web", 1, PORT, "m1", "--constraint", "node.role==worker")
        containers = cluster.containers("w1")
        asyncio.run(_add_nodes(cluster))
        wait_for("w1 is connected to all managers", lambda: all(_connections(cluster, name) for name in MANAGERS))
        old = next(name for name in MANAGERS if _leads(cluster, name))
        before = {name: _connections(cluster, name) for name in MANAGERS if name != old}

        os.kill(cluster.daemon(old), signal.SIGSTOP)
        new = wait_for("a new leader", patiently(lambda: next((name for name in before if _leads(cluster, name)), "")))
        cluster.pyswarm(new, "service", "scale", "--detach", "web=2")
        cluster.wait_running("web", 2, new)

        assert _connections(cluster, new) == before[new]
        assert set(containers) < set(cluster.containers("w1"))
        assert len(cluster.tasks("web", new)) == 2
        cluster.answers(cluster.host(new), PORT, 2)


async def _add_nodes(cluster: Cluster) -> None:
    address, token = f"{cluster.host('m1').address}:2378", cluster.token("worker")
    root = cluster.api("m1").get("/swarm")["TLSInfo"]["TrustRoot"].encode()
    for _ in range(LARGE_CLUSTER):
        await _request_certificate(address, root, token, Availability.ACTIVE, [], 1)
        await asyncio.sleep(0.07)  # a manager accepts 100 requests from one address, and then 10 in a second


def _leads(cluster: Cluster, name: str) -> bool:
    node_id = cluster.api(name).get("/info")["Swarm"]["NodeID"]
    return bool(cluster.api(name).get(f"/nodes/{node_id}")["ManagerStatus"].get("Leader"))


def _connections(cluster: Cluster, manager: str) -> set[str]:
    """Return the local addresses of w1's connections to the manager."""
    listed = cluster.host("w1").run(
        "ss", "-Htn", "state", "established", "dst", f"{cluster.host(manager).address}:2377"
    )
    return {line.split()[2] for line in listed.stdout.decode().splitlines()}
