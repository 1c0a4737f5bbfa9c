"""Hands a port of Swarm's routing mesh over, and back. Needs IPVS, so test_ports.py runs this file in QEMU."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pytest

from tests.support.lab.cluster import SERVE, fetch
from tests.support.lab.handovers import migrate
from tests.support.lab.swarm import new_swarm
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PORT = 8080
TIMEOUT = 600.0


@contextmanager
def requesting(address: str) -> Iterator[list[str]]:
    """Send one request after the other, and yield the responses. A failed request has an empty one."""
    responses, done = [], Event()

    def request() -> None:
        while not done.wait(0.2):
            responses.append(fetch(address, PORT, timeout=60))
            if not responses[-1]:
                print(f"{time.strftime('%T')}: a request has failed")

    with ThreadPoolExecutor(1) as thread:
        requests = thread.submit(request)
        try:
            yield responses
        finally:
            done.set()
        requests.result()


def test_port_of_the_routing_mesh_is_handed_over() -> None:
    with new_swarm(1, 0) as swarm:
        cluster, address = swarm.cluster, swarm.cluster.host("m1").address
        web = {"image": "busybox", "command": ["sh", "-c", SERVE], "stop_grace_period": "1s", "ports": [f"{PORT}:80"]}
        swarm.deploy("site", {"version": "3.8", "services": {"web": web}})
        wait_for("Swarm answers", lambda: fetch(address, PORT), TIMEOUT)
        cluster.host("m1").start_daemon()
        wait_for("the daemon answers", cluster.api("m1").is_up, TIMEOUT)
        cluster.form("--dispatcher-heartbeat", "30s")
        migrate(cluster, "copy")
        for command in ("move", "back", "move"):
            with requesting(address) as responses:
                wait_for("requests are sent", lambda: len(responses) > 5, TIMEOUT)
                migrate(cluster, command, "site")
                sent = len(responses)
                wait_for("further requests are sent", lambda sent=sent: len(responses) > sent + 20, TIMEOUT)
            print(f"{command}: {responses.count('')} of {len(responses)} requests have failed")
            assert all(responses)
            assert responses[0] != responses[-1]
            assert bool(swarm.running("site_web")) is (command == "back")
            cluster.host("m1").run("curl", "--fail", "--silent", f"http://127.0.0.1:{PORT}/")
