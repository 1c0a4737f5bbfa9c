"""Measures a database's outage in an update to a small and to a large image. It prints JSON.

Run it with `python -m benchmarks.outages`, as root. The database is a server with a volume, which starts and stops
at once. Each update has a new layer of random data, which the node pulls from a registry on the same host. The outage
is the longest time between two responses with the status 200, on the published port or through a route. Three hosts
take turns:

  floor     the engine stops a container and starts it again, without a cluster and so without a route
  released  `stack deploy` in a cluster of one node with version 0.7.0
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
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.report import figures_in_turns, publish, report_progress
from core.ids import new_id
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import LONG_HEARTBEAT, SERVE, new_hosts
from tests.support.lab.host_registry import HostRegistry, registry_on
from tests.support.lab.installations import Command
from tests.support.lab.shop import script
from tests.support.lab.stored_images import layer_of, runnable
from tests.support.servers.versions import PROJECT, unpack_last_release
from tests.support.waiting import wait_for

HOSTS = {"floor": "m3", "released": "m2", "current": "m1"}
PORT = 8080
SITE = "db.test"
_PAUSE = 0.01


class Entry(NamedTuple):
    """Where a client sends its requests."""

    port: int
    timeout: float


PUBLISHED = Entry(PORT, timeout=0.1)
"""The timeout is short, because TCP would repeat a dropped SYN only after a second."""
ROUTE = Entry(80, timeout=60)


class Outage(NamedTuple):
    seconds: float
    failures: int


def outage_during(host: Host, entry: Entry, action: Callable[[], object]) -> Outage:
    """Return the longest time between two good responses, from before the action until after it."""
    responses: list[float] = []
    attempts: list[float] = []
    stopped = threading.Event()

    def send_requests() -> None:
        while not stopped.wait(_PAUSE):
            attempts.append(time.monotonic())
            connection = HTTPConnection(host.address, entry.port, timeout=entry.timeout)
            with suppress(OSError, HTTPException), closing(connection):
                connection.request("GET", "/", headers={"Host": SITE})
                response = connection.getresponse()
                response.read()
                if response.status == HTTPStatus.OK:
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
    longest = max(later - earlier for earlier, later in pairwise(responses))
    counted = [attempt for attempt in attempts if attempt > responses[0]]
    return Outage(longest, failures=len(counted) - len(responses[1:]))


def deploy(command: Command, image: str) -> None:
    short_watch = {"update_config": {"monitor": "1s"}}
    database = script(SERVE, image=image, init=True, ports=[f"{PORT}:80"], volumes=["data:/data"], deploy=short_watch)
    database["x-routes"] = [{"host": SITE, "port": 80, "tls": "off"}]
    file = json.dumps({"services": {"db": database}, "volumes": {"data": {}}})
    command.run("stack", "deploy", "--resolve-image=never", "-c", "-", "shop", stdin=file)


def outage_of_update(command: Command, entry: Entry, image: str) -> Outage:
    return outage_during(command.host, entry, partial(deploy, command, image))


def outage_of_restart(host: Host, image: str) -> Outage:
    flags = ("--detach", "--init", "--name=db", f"--publish={PORT}:80", "--volume=data:/data")
    host.run("docker", "run", *flags, image, "sh", "-c", SERVE, timeout=300)
    outage = outage_during(host, PUBLISHED, partial(host.run, "docker", "restart", "db"))
    host.run("docker", "rm", "--force", "db")
    return outage


def new_image(registry: HostRegistry, megabytes: int) -> str:
    layer = layer_of("padding", os.urandom(megabytes * 10**6))
    return registry.push("db", new_id(), runnable(layer))


def measured(measure: Callable[[str], Outage], registry: HostRegistry, megabytes: int) -> dict[str, float]:
    image = new_image(registry, megabytes)
    os.sync()  # or the registry's writes would slow down the engine
    outage = measure(image)
    report_progress(f"{megabytes} MB: {outage}")
    return outage._asdict()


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
        commands = {}
        for way, source in (("released", unpack_last_release(folder / "source")), ("current", PROJECT)):
            cluster.start_daemon_from(source, HOSTS[way])
            command = Command(hosts[way], source)
            command.run("init", "--advertise-addr", hosts[way].address, *LONG_HEARTBEAT)
            deploy(command, new_image(registries[way], 1))
            commands[way] = command
        cases = (("small", 1, PUBLISHED), ("large", options.megabytes, PUBLISHED), ("route", 1, ROUTE))
        for case, megabytes, entry in cases:
            measures = {way: partial(outage_of_update, command, entry) for way, command in commands.items()}
            measures["floor"] = partial(outage_of_restart, hosts["floor"])
            ways = {way: partial(measured, measures[way], registries[way], megabytes) for way in HOSTS}
            results[case] = figures_in_turns(ways, options.rounds, "each")
    publish("outages", results)


if __name__ == "__main__":
    main()
