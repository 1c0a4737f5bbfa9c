"""Moves a service between the routing meshes of Swarm and pyswarm, under requests. It needs a kernel with IPVS."""

import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from tests.support.handovers import migrate
from tests.support.lab import fetch
from tests.support.swarm import new_swarm, web_service
from tests.support.waiting import wait_for

PORT = 8080
_TIMEOUT = 300.0


def _request(address: str, stopped: threading.Event) -> Counter[str]:
    """Return how often each task has answered. The empty name counts the failures."""
    responses: Counter[str] = Counter()
    while not stopped.wait(0.1):
        responses[fetch(address, PORT, timeout=60)] += 1
    return responses


def main() -> None:
    with new_swarm(1, 1) as swarm, ThreadPoolExecutor() as pool:
        cluster, addresses = swarm.cluster, [host.address for host in swarm.cluster.hosts]
        web = web_service(ports=[f"{PORT}:80"], deploy={"endpoint_mode": "vip"})
        swarm.deploy("site", {"version": "3.8", "services": {"web": web}})
        cluster.form("--dispatcher-heartbeat", "20s")
        wait_for("Swarm answers on all nodes", lambda: all(fetch(address, PORT) for address in addresses), _TIMEOUT)
        migrate(cluster, "copy")
        for command in ("move", "back", "move"):
            stopped = threading.Event()
            clients = [pool.submit(_request, address, stopped) for address in addresses]
            try:
                migrate(cluster, command, "site")
                time.sleep(3)
            finally:
                stopped.set()
            for client in clients:
                responses = client.result()
                print(f"{command}: {responses}", flush=True)
                assert not responses[""], "requests have failed"
                assert len(responses) == 2, "a task of each cluster must have answered"


if __name__ == "__main__":
    main()
