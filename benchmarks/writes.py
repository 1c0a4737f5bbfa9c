"""Measures writes per second on pyswarm and on Docker's own swarm mode, in turns. Each has five hosts of its own.

The floor is the same client without a cluster: each request is a ping to an engine, and each write is one fsync.
`python -m benchmarks.writes` prints JSON. It needs root.
"""

import argparse
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from benchmarks.report import in_turns, publish, report_progress
from benchmarks.sides import CONFIG, run_together
from benchmarks.target import DockerSwarm, Pyswarm, Target, engine_of
from pyswarm.tools.dev import Host, Lab, LabConfig

PEER_CONFIG = replace(CONFIG, name="pspeer", root=Path("/var/lib/pyswarm-peer"), subnet=IPv4Network("10.213.80.0/24"))
CLIENTS = 8
WRITES = 200
"""In each turn."""
_RECORD = bytes(512)


def follower_of(target: Target) -> Host:
    leader = target.leader()
    return next(host for host in target.hosts if host.name.startswith("m") and host.name != leader.name)


def updates(target: Target, manager: Callable[[Target], Host]) -> float:
    """Return how often per second one client reads a service and changes its label."""
    api = target.api(manager(target))
    service = target.create(api, "labelled", 0)
    begin = time.monotonic()
    for number in range(WRITES):
        current = api.get(f"/services/{service}")
        current["Spec"]["Labels"] = {"n": str(number)}
        api.post(f"/services/{service}/update", current["Spec"], {"version": current["Version"]["Index"]})
    seconds = time.monotonic() - begin
    target.remove(api, service)
    return WRITES / seconds


def creations(target: Target) -> float:
    """Return how many services without tasks several clients create per second."""
    clients = [target.api(target.leader()) for _ in range(CLIENTS)]
    created: list[list[str]] = [[] for _ in clients]

    def create(client: int) -> None:
        for number in range(WRITES // CLIENTS):
            created[client].append(target.create(clients[client], f"empty-{client}-{number}", 0))

    def remove(client: int) -> None:
        for service in created[client]:
            clients[client].delete(f"/services/{service}")

    seconds = run_together([partial(create, client) for client in range(CLIENTS)])
    run_together([partial(remove, client) for client in range(CLIENTS)])
    return WRITES / seconds


def floor(host: Host, clients: int, requests: int) -> float:
    """Return the writes per second if each consists of `requests` pings and one fsync."""

    def work() -> None:
        api = engine_of(host)
        with TemporaryFile(dir=CONFIG.root, buffering=0) as file:
            for _ in range(WRITES // clients):
                for _ in range(requests):
                    api.get("/_ping", parse=False)
                file.write(_RECORD)
                os.fdatasync(file.fileno())

    return WRITES / run_together([work] * clients)


@contextmanager
def cluster(kind: type[Target], config: LabConfig) -> Iterator[Target]:
    lab = Lab(config)
    lab.down()
    try:
        lab.up(managers=3, workers=2, report=report_progress)
        yield kind(lab)
    finally:
        lab.down()


def measure(own: Target, docker: Target, rounds: int) -> dict[str, Any]:
    engine = own.hosts[-1]
    rows: dict[str, tuple[Callable[[Target], float], Callable[[], float]]] = {
        "leader": (partial(updates, manager=Target.leader), partial(floor, engine, clients=1, requests=2)),
        "follower": (partial(updates, manager=follower_of), partial(floor, engine, clients=1, requests=2)),
        "creating": (creations, partial(floor, engine, clients=CLIENTS, requests=1)),
    }
    results = {}
    for name, (rate, limit) in rows.items():
        ways = {"docker": partial(rate, docker), "pyswarm": partial(rate, own), "floor": limit}
        results[name] = in_turns(ways, rounds, "per_s")
        report_progress(f"{name}: {results[name]}")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    with cluster(DockerSwarm, PEER_CONFIG) as docker, cluster(Pyswarm, CONFIG) as own:
        publish("writes", measure(own, docker, options.rounds))


if __name__ == "__main__":
    main()
