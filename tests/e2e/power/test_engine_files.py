"""Power cuts just after the engine has written files that it does not sync. w1 has the containerd image store."""

import os
from collections.abc import Iterator
from contextlib import suppress

import pytest

from pyswarm.tools.dev import Host
from pyswarm.tools.dev.host import OTHER_ENGINE
from tests.e2e.power.damaged_images import (
    DISK,
    check_cut_in_a_pull,
    check_image,
    checked_layer,
    cut_power,
    saved,
    suspend_daemon,
)
from tests.support.lab.cluster import HOST_NETWORK, Cluster, new_hosts
from tests.support.lab.moves import catch
from tests.support.lab.newer_engine import debian_13_engine, use_containerd_store
from tests.support.lab.stored_images import push, runnable
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 1, disk_size=DISK) as hosts:
        use_containerd_store(hosts.host("w1"))
        hosts.form()
        yield hosts


def test_tasks_get_intact_images_from_the_containerd_store(cluster: Cluster, monkeypatch) -> None:
    monkeypatch.setenv(OTHER_ENGINE, str(debian_13_engine()))  # for the boot after the cut
    check_cut_in_a_pull(cluster, cluster.host("w1"))
    assert b"io.containerd.snapshotter" in cluster.host("w1").run("docker", "info").stdout


def test_new_volume_has_the_files_of_the_image_after_a_cut_in_the_copy(cluster: Cluster) -> None:
    m1, mount = cluster.host("m1"), "src=seed,dst=/seed"
    image = push(cluster, "seed", runnable(checked_layer("seed", 5000)))
    check_image(cluster, m1, image, "seed")
    m1.run("sync", "--file-system", "/srv/host")
    flags = (*HOST_NETWORK, "--mode=global", "--constraint=node.hostname==m1", "--stop-grace-period=0s", "--detach")
    cluster.pyswarm("m1", "service", "create", "--name=seed", *flags, f"--mount={mount}", image, "sleep", "1000")
    catch("the copy has begun", lambda: _has_files(m1, "seed"))
    suspend_daemon(cluster, m1)
    cut_power(cluster, m1)
    cluster.pyswarm("m1", "service", "rm", "seed")
    wait_for("its tasks have ended", lambda: not cluster.containers("m1"))
    check_image(cluster, m1, image, "seed", mount=mount)


def test_damaged_image_of_a_users_container_is_reported_until_the_container_is_removed(cluster: Cluster) -> None:
    m1, build = cluster.host("m1"), runnable(checked_layer("held"))
    reference = push(cluster, "held", build)
    suspend_daemon(cluster, m1)
    m1.run("docker", "load", input=saved(build, "held:1"))
    container = m1.run("docker", "create", "held:1", "true").stdout.decode()[:12]
    # The container must outlast the cut and the layer must not, which no real cut guarantees.
    m1.run("sh", "-c", "truncate --size=0 /var/lib/docker/overlay2/*/diff/held/0 && sync --file-system /srv/host")
    cut_power(cluster, m1)
    wait_for("info shows the remedy", lambda: f"run `docker rm {container}`" in cluster.pyswarm("m1", "info"))

    m1.run("docker", "rm", container)
    cluster.stop_daemon("m1")
    cluster.start_daemons("m1")
    cluster.wait_ready(2)
    check_image(cluster, m1, reference, "held")
    wait_for("explain names the image", lambda: "held:1 was damaged" in cluster.pyswarm("m1", "explain"))


def _has_files(host: Host, volume: str) -> bool:
    with suppress(FileNotFoundError):
        return bool(os.listdir(host.path(f"/var/lib/docker/volumes/{volume}/_data")))
    return False
