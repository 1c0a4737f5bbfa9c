"""Compares the rate of GET requests through a route with that of version 0.7.0. It prints JSON.

Run it with `python -m benchmarks.route_rate`, as root. Two clusters of one node take turns. wrk sends HTTPS requests on
open connections to two tasks with a fixed response.
"""

import argparse
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import in_turns, publish
from benchmarks.routes import BACKEND, HOST, requests_per_second
from core.settings.routes import ROUTER_NAME
from tests.support.lab.cluster import LONG_HEARTBEAT, SERVE, Cluster, new_hosts
from tests.support.lab.installations import Command
from tests.support.lab.routes import wait_for_status
from tests.support.servers.versions import PROJECT, unpack_last_release

URL = f"https://{HOST}/"


def serve(cluster: Cluster, name: str, source: Path) -> None:
    """Make the host a cluster of the version in `source`, with a route to two tasks of the router's image."""
    host = cluster.host(name)
    cluster.start_daemon_from(source, name)
    Command(host, source).run("init", "--advertise-addr", host.address, *LONG_HEARTBEAT)
    create = partial(cluster.pyswarm, name, "service", "create")
    create("--name=first", "--route=first.test:80", "--no-resolve-image", "busybox", "sh", "-c", SERVE)
    image = cluster.api(name).get(f"/services/{ROUTER_NAME}")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]
    cluster.pyswarm(name, "config", "create", "web", "-", input=BACKEND.encode())
    create("--name=web", "--replicas=2", f"--route={HOST}:8000", "--config=web", image, "haproxy", "-f", "/web")
    wait_for_status(host, URL)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=15)
    rounds = parser.parse_args().rounds
    with TemporaryDirectory() as folder, new_hosts(managers=2, workers=0) as cluster:
        ways = {}
        for way, name, source in (("released", "m2", unpack_last_release(Path(folder))), ("current", "m1", PROJECT)):
            serve(cluster, name, source)
            hosts_file = Path(folder, f"{way}.hosts")
            hosts_file.write_text(f"{cluster.host(name).address} {HOST}\n")
            ways[way] = partial(requests_per_second, hosts_file, URL, "-d4s")
        publish("route_rate", in_turns(ways, rounds, "per_s"))


if __name__ == "__main__":
    main()
