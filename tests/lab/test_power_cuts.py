"""Power cuts that lose unsynced data. tests/acceptance/power has the longer scenarios."""

from collections.abc import Iterator

import pytest

from pyswarm.tools.dev import Host, LabError, disk
from tests.support.damaged_images import (
    DISK,
    REGISTRY,
    check_image,
    checked_layer,
    cut_power,
    layer_count,
    registry_on,
    saved,
    suspend_daemon,
)
from tests.support.lab import SLOW_HEARTBEAT, Cluster, new_hosts
from tests.support.lab_images import push, runnable
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def cluster(shared) -> Iterator[Cluster]:
    shared.close()
    with new_hosts(1, 1, native=["w1"], disk_size=DISK) as hosts:
        hosts.form(*SLOW_HEARTBEAT)
        yield hosts


@pytest.fixture(params=["m1", "w1"], ids=["engine", "native"])
def host(cluster: Cluster, request) -> Host:
    return cluster.host(request.param)


def test_a_cut_is_refused_for_the_file_system_of_another_host(cluster: Cluster) -> None:
    m1, w1 = cluster.hosts
    with pytest.raises(LabError, match="is not on the file system"):
        disk.shut_down(w1.path("/srv/host"), m1.disk / disk.IMAGE)
    w1.run("touch", "/srv/host/still-writable")


def test_tasks_get_intact_images_after_a_cut_in_a_pull_and_after_a_load(cluster: Cluster, host: Host) -> None:
    program, stalled = host.image_program(), checked_layer("stalled")
    pulled, loaded = runnable(checked_layer("pulled"), stalled), runnable(checked_layer("loaded"))
    reference = push(cluster, "loaded", loaded)
    suspend_daemon(cluster, host)
    host.run(*program, "load", input=saved(runnable(checked_layer("kept")), "docker.io/library/kept:1"))
    host.run("sync", "--file-system", "/srv/host")
    host.run(*program, "load", input=saved(loaded, "docker.io/library/loaded:1"))
    before = layer_count(host)
    with registry_on(host, pulled, stalled):
        flags = "--tls-verify=false" if host.native else ""
        host.run("sh", "-c", f'"$@" pull {flags} {REGISTRY}/pulled >/dev/null 2>&1 &', "sh", *program)
        wait_for("the pull has unpacked its first layer", lambda: layer_count(host) > before)
        cut_power(cluster, host)

    with registry_on(host, pulled):
        check_image(cluster, host, f"{REGISTRY}/pulled", "pulled", "stalled")
    check_image(cluster, host, reference, "loaded")
    check_image(cluster, host, "kept:1", "kept")
