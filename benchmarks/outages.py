"""Measures a database's outage in an update to a small and to a large image. It prints JSON.

Run it with `python -m benchmarks.outages`, as root. The database is a server with a volume, which starts and stops
at once. Each update has a new layer of random data, which the node pulls from a registry on the same host. The outage
is the longest time between two responses on the published port. Three hosts take turns:

  floor     the engine stops a container and starts it again, without a cluster
  released  `stack deploy` in a cluster of one node with version 0.5.0
  current   the same with this version
"""

import argparse
import json
import os
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.report import in_turns, publish, report_progress
from core.ids import new_id
from pyswarm.tools.dev import Host
from tests.e2e.upgrades.installations import Command
from tests.support.lab.cluster import LONG_HEARTBEAT, SERVE, new_hosts
from tests.support.lab.host_registry import HostRegistry, registry_on
from tests.support.lab.shop import script
from tests.support.lab.stored_images import layer_of, runnable
from tests.support.servers.versions import PROJECT, RELEASE_0_5, unpack
from tests.support.waiting import wait_for

HOSTS = {"floor": "m3", "released": "m2", "current": "m1"}
PORT = 8080
_PAUSE = 0.01
_REQUEST_TIMEOUT = 0.1
"""Short, because TCP would repeat a dropped SYN only after a second."""


def outage_during(host: Host, action: Callable[[], object]) -> float:
    """Return the longest time between two responses, in seconds, from before the action until after it."""
    responses: list[float] = []
    stopped = threading.Event()

    def send_requests() -> None:
        while not stopped.wait(_PAUSE):
            connection = HTTPConnection(host.address, PORT, timeout=_REQUEST_TIMEOUT)
            with suppress(OSError, HTTPException), closing(connection):
                connection.request("GET", "/")
                connection.getresponse().read()
                responses.append(time.monotonic())

    client = threading.Thread(target=send_requests)
    client.start()
    try:
        wait_for("the database responds", lambda: responses)
        action()
        ended = time.monotonic()
        wait_for("the database responds again", lambda: responses[-1] > ended)
    finally:
        stopped.set()
        client.join()
    return max(later - earlier for earlier, later in pairwise(responses))


def deploy(command: Command, image: str) -> None:
    short_watch = {"update_config": {"monitor": "1s"}}
    database = script(SERVE, image=image, init=True, ports=[f"{PORT}:80"], volumes=["data:/data"], deploy=short_watch)
    file = json.dumps({"services": {"db": database}, "volumes": {"data": {}}})
    command.run("stack", "deploy", "--resolve-image=never", "-c", "-", "shop", stdin=file)


def outage_of_update(command: Command, image: str) -> float:
    return outage_during(command.host, partial(deploy, command, image))


def outage_of_restart(host: Host, image: str) -> float:
    flags = ("--detach", "--init", "--name=db", f"--publish={PORT}:80", "--volume=data:/data")
    host.run("docker", "run", *flags, image, "sh", "-c", SERVE, timeout=300)
    seconds = outage_during(host, partial(host.run, "docker", "restart", "db"))
    host.run("docker", "rm", "--force", "db")
    return seconds


def new_image(registry: HostRegistry, megabytes: int) -> str:
    layer = layer_of("padding", os.urandom(megabytes * 10**6))
    return registry.push("db", new_id(), runnable(layer))


def measured(way: str, measure: Callable[[str], float], registry: HostRegistry, megabytes: int) -> float:
    image = new_image(registry, megabytes)
    os.sync()  # or the registry's writes would slow down the engine
    seconds = measure(image)
    report_progress(f"{megabytes} MB, {way}: {seconds:.2f} s")
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--megabytes", type=int, default=400, help="size of the large image's new layer")
    options = parser.parse_args()
    results = {}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        cluster = stack.enter_context(new_hosts(managers=3, workers=0, on_disk=True))
        hosts = {way: cluster.host(name) for way, name in HOSTS.items()}
        registries = {way: stack.enter_context(registry_on(host, folder / way)) for way, host in hosts.items()}
        measures = {"floor": partial(outage_of_restart, hosts["floor"])}
        for way, source in (("released", unpack(RELEASE_0_5, folder / "source")), ("current", PROJECT)):
            cluster.start_daemon_from(source, HOSTS[way])
            command = Command(hosts[way], source)
            command.run("init", "--advertise-addr", hosts[way].address, *LONG_HEARTBEAT)
            deploy(command, new_image(registries[way], 1))
            measures[way] = partial(outage_of_update, command)
        for size, megabytes in (("small", 1), ("large", options.megabytes)):
            ways = {way: partial(measured, way, measures[way], registries[way], megabytes) for way in HOSTS}
            results[size] = in_turns(ways, options.rounds, "s")
    publish("outages", results)


if __name__ == "__main__":
    main()
