"""Updates a cluster of released versions to this version, one node at a time. The services keep running."""

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event, Lock

import pytest

from core.errors import PyswarmError
from pyswarm.tools.dev import Host
from tests.support.lab.cluster import LONG_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.lab.load import load_on
from tests.support.servers.versions import (
    RELEASE_0_1,
    RELEASE_0_2,
    RELEASE_0_3,
    RELEASE_0_4,
    RELEASE_0_5,
    RELEASE_0_6,
    Release,
    unpack,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]
PORT = 8080
REQUESTS = int(os.environ.get("ROLLING_REQUESTS", "1000"))
"""The smallest number of requests during the update."""
OLDER = {
    "m1": RELEASE_0_1,
    "m2": RELEASE_0_2,
    "m3": RELEASE_0_3,
    "w1": RELEASE_0_1,
    "w2": RELEASE_0_4,
    "w3": RELEASE_0_5,
}
"""One cluster has all older versions, because each update takes a minute."""
NEWEST = dict.fromkeys(("m1", "m2", "m3", "w1"), RELEASE_0_6)


@pytest.fixture
def released(tmp_path: Path, versions: dict[str, Release]) -> Iterator[Cluster]:
    """Return a cluster of three managers and some workers that run `versions`."""
    sources = {release: unpack(release, tmp_path / release.commit) for release in set(versions.values())}
    with new_hosts(managers=3, workers=len(versions) - 3) as hosts:
        for name, release in versions.items():
            hosts.start_daemon_from(sources[release], name)
        hosts.form(*LONG_HEARTBEAT)
        yield hosts


@pytest.mark.parametrize("versions", [OLDER, NEWEST], ids=["older", "newest"])
def test_cluster_is_updated_node_by_node_while_it_is_used(released: Cluster, versions: dict[str, Release]) -> None:
    released.serve("web", len(released.hosts), PORT, "m1", "--no-resolve-image")
    before = {host.name: set(released.containers(host.name)) for host in released.hosts}
    assert all(before.values())
    with load_on([(host.address, PORT) for host in released.hosts]) as load, Requests(released) as requests:
        for host in released.hosts:
            requests.avoid(host.name)
            _update(released, host, versions[host.name])
            released.wait_ready(len(released.hosts))
            for manager in ("m1", "m2", "m3"):  # this version's command also works with the releases
                listed = partial(released.pyswarm, manager, "service", "ps", "web", check=False)
                wait_for(f"{manager} lists the tasks", lambda listed=listed: "web.1" in listed())
            for other in released.hosts:
                released.answers(other, PORT, len(released.hosts))
        wait_for(f"{REQUESTS} requests", lambda: load.requests() >= REQUESTS, 300)
    print(f"{load.seen.requests} requests, {len(requests.written)} writes, failed: {load.seen.failures}")
    assert not load.seen.failures
    assert not requests.failures
    assert requests.written
    assert requests.written <= {item["Spec"]["Name"] for item in released.api("m1").get("/configs")}
    after = {host.name: set(released.containers(host.name)) for host in released.hosts}
    assert after == before, released.pyswarm("m1", "service", "history", "web")

    wait_for("the newer option is accepted", ignoring_errors(lambda: _forbid_new_privileges(released)))
    (container, *_) = wait_for(
        "w1 has a new container", ignoring_errors(lambda: set(released.containers("w1")) - before["w1"])
    )
    options = released.host("w1").run("docker", "inspect", "-f", "{{.HostConfig.SecurityOpt}}", container).stdout
    assert b"no-new-privileges" in options
    for host in released.hosts:
        wait_for(f"the kernel of {host.name} forwards the port", partial(_kernel_forwards, host))


class Requests:
    """Creates configs and reads the tasks of `web` on the managers, one request after the other, in a thread."""

    def __init__(self, cluster: Cluster) -> None:
        self.written: set[str] = set()
        """The names of the created configs."""
        self.failures: list[str] = []
        self._cluster = cluster
        self._managers = [host.name for host in cluster.hosts if host.name.startswith("m")]
        self._avoided = ""
        self._running = Lock()
        self._ended = Event()
        self._pool = ThreadPoolExecutor(1)

    def __enter__(self) -> "Requests":
        self._thread = self._pool.submit(self._run)
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._pool.shutdown()
        self._thread.result()  # raises the thread's exception, if there was one

    def avoid(self, host: str) -> None:
        """Send no more requests to `host`, because its daemon will be stopped. Wait for the current request."""
        with self._running:
            self._avoided = host

    def _run(self) -> None:
        for number in count():
            if self._ended.wait(0.5):  # without the pause, `avoid` might never get the lock
                return
            with self._running:
                manager = next(name for name in self._managers[number % 2 :] if name != self._avoided)
                name = f"config{number}"
                self._send(manager, name)

    def _send(self, manager: str, name: str) -> None:
        try:
            self._cluster.api(manager).post("/configs/create", {"Name": name, "Data": "Y29udGVudA=="})
            self.written.add(name)
            self._cluster.tasks("web", manager)
        except (PyswarmError, OSError) as error:
            self.failures.append(f"{manager}: {name}: {error!r}")


def _update(cluster: Cluster, host: Host, release: Release) -> None:
    """Restart the daemon with this version, and wait for its relay. Those since 0.5.0 have its version, and stay."""
    old_relay = _relays(host)
    cluster.stop_daemon(host.name)
    cluster.start_daemons(host.name)
    if release.level >= RELEASE_0_5.level:
        assert _relays(host) == old_relay
    else:
        wait_for(f"the relay of {host.name} is replaced", lambda: _relays(host) - old_relay)


def _kernel_forwards(host: Host) -> bool:
    rules = host.run("nft", "list", "map", "inet", "pyswarm_ports", "services", check=False).stdout
    return str(PORT).encode() in rules


def _relays(host: Host) -> set[int]:
    return {pid for pid, command in host.processes().items() if "ingress.relay" in command}


def _forbid_new_privileges(cluster: Cluster) -> bool:
    """Set an option that the first release does not have. This fails until all managers have reported their version."""
    service = cluster.api("m1").get("/services/web")
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Privileges"] = {"NoNewPrivileges": True}
    cluster.api("m1").post("/services/web/update", service["Spec"], {"version": service["Version"]["Index"]})
    return True
