"""Traefik as a service that mounts the engine's socket: a tutorial's stack, and examples/traefik.

The image `traefik` has the program from conda-forge. `traefik/whoami` is busybox's web server, which answers with its
host name.
"""

import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ingress.control import VERSION
from pyswarm.tools.dev.image import built_from_busybox
from tests.clients.run import PROJECT
from tests.clients.traefik_image import import_traefik
from tests.packaging.wheel_contents import PACKAGES
from tests.support.lab.cluster import SERVE, Cluster, fetch, ignoring_errors, new_hosts
from tests.support.lab.images import EXAMPLES
from tests.support.lab.load import load_on
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

TUTORIAL = Path(__file__).with_name("traefik_tutorial.yml")
EXAMPLE = EXAMPLES / "traefik/compose.yml"
PORT = 80


def import_images(hosts: Cluster) -> None:
    import_traefik(hosts.host("m1"))
    # Like the real whoami, the server ends at once at its stop signal.
    changes = ("--change", "CMD " + json.dumps(["sh", "-c", f"trap exit TERM; ({SERVE}) & wait"]))
    for host in hosts.hosts:
        host.run("docker", "import", *changes, "-", "traefik/whoami", input=built_from_busybox())


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(managers=1, workers=1) as hosts:
        import_images(hosts)
        hosts.form()
        yield hosts


@contextmanager
def deployed(cluster: Cluster, file: Path) -> Iterator[None]:
    flags = ("--detach=false", "--timeout=2m", "--resolve-image=never")
    cluster.pyswarm("m1", "stack", "deploy", *flags, "-c", str(file), "s")
    try:
        wait_for_routes(cluster)
        yield
    finally:
        cluster.pyswarm("m1", "stack", "rm", "--detach=false", "s")


def update(cluster: Cluster) -> None:
    wait_for("the manager answers", ignoring_errors(lambda: cluster.running("s_whoami")))
    cluster.pyswarm("m1", "service", "update", "--detach=false", "--force", "s_whoami")


def wait_for_routes(cluster: Cluster, entry: str = "w1") -> None:
    """Wait until the running tasks of whoami, and only these, answer through Traefik on the host `entry`."""
    wanted = {task["Status"]["ContainerStatus"]["ContainerID"][:12] for task in cluster.running("s_whoami")}
    address = cluster.host(entry).address
    wait_for("Traefik routes to all tasks", lambda: {fetch(address, PORT) for _ in range(12)} == wanted, timeout=90)


def next_version(folder: Path) -> Path:
    """Return a copy of the source whose daemon replaces the running relay."""
    for package in PACKAGES:
        shutil.copytree(PROJECT / package, folder / package)
    control = folder / "ingress/control.py"
    control.write_text(control.read_text().replace(f"VERSION = {VERSION}", f"VERSION = {VERSION + 1}"))
    return folder


def relay(cluster: Cluster) -> set[int]:
    return {pid for pid, command in cluster.host("m1").processes().items() if "ingress.relay" in command}


def check_updates_after_restarts(cluster: Cluster, folder: Path, entry: str) -> None:
    """Restart, kill and upgrade the daemon. The same task of Traefik must follow an update after each."""

    def check() -> None:
        update(cluster)
        wait_for_routes(cluster, entry)
        assert [task["ID"] for task in cluster.tasks("s_traefik")] == [traefik["ID"]]

    (traefik,) = cluster.running("s_traefik")
    with load_on([(cluster.host(entry).address, PORT)]) as load:
        cluster.stop_daemon("m1")
        before = load.requests()
        wait_for("more requests while no daemon runs", lambda: load.requests() > before + 3000, timeout=120)
        cluster.start_daemons("m1")
        before = load.requests()
        wait_for("more requests", lambda: load.requests() > before + 500)
    assert load.seen.failures == []
    check()

    os.kill(cluster.daemon("m1"), signal.SIGKILL)
    wait_for("the daemon has ended", ignoring_errors(lambda: not cluster.api("m1").is_up()))
    cluster.start_daemons("m1")
    check()

    old_relay = relay(cluster)
    cluster.stop_daemon("m1")
    cluster.start_daemon_from(next_version(folder), "m1")
    wait_for("a new relay", lambda: relay(cluster) - old_relay)
    check()


def test_tutorial_follows_an_update_after_the_daemon_was_restarted_killed_and_upgraded(
    cluster: Cluster, tmp_path: Path
) -> None:
    with deployed(cluster, TUTORIAL):
        check_updates_after_restarts(cluster, tmp_path, "w1")


def test_tutorial_works_again_after_a_power_cut(cluster: Cluster) -> None:
    with deployed(cluster, TUTORIAL):
        cluster.host("m1").poweroff()
        cluster.dev("poweron", "m1")
        update(cluster)
        wait_for_routes(cluster)


@pytest.mark.parametrize("source", ["/var/run/docker.sock", "/run/pyswarm/discovery.sock"])
def test_example_loses_no_request_in_a_rolling_update(cluster: Cluster, tmp_path: Path, source: str) -> None:
    file = tmp_path / "compose.yml"
    file.write_text(EXAMPLE.read_text().replace("- /var/run/docker.sock:", f"- {source}:"))
    with deployed(cluster, file):
        with load_on([(host.address, PORT) for host in cluster.hosts]) as load:
            wait_for("the first requests", lambda: load.requests() > 100)
            update(cluster)
        print(f"{len(load.seen.failures)} of {load.seen.requests} requests were lost")
        assert load.seen.failures == []
        assert len(load.seen.responses) == 6
