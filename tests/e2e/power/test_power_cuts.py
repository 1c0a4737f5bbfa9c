"""Power cuts that lose unsynced data."""

from collections.abc import Iterator

import pytest

from pyswarm.tools.dev import Host, LabError, disk
from tests.e2e.power.damaged_images import DISK, check_cut_in_a_pull
from tests.support.lab.cluster import Cluster, new_hosts

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_hosts(1, 1, native=["w1"], disk_size=DISK) as hosts:
        hosts.form()
        yield hosts


@pytest.fixture(params=["m1", "w1"], ids=["engine", "native"])
def host(cluster: Cluster, request) -> Host:
    return cluster.host(request.param)


@pytest.mark.release
def test_a_cut_is_refused_for_the_file_system_of_another_host(cluster: Cluster) -> None:
    m1, w1 = cluster.hosts
    with pytest.raises(LabError, match="is not on the file system"):
        disk.shut_down(w1.path("/srv/host"), m1.disk / disk.IMAGE)
    w1.run("touch", "/srv/host/still-writable")


@pytest.mark.release
def test_tasks_get_intact_images_after_a_cut_in_a_pull_and_after_a_load(cluster: Cluster, host: Host) -> None:
    check_cut_in_a_pull(cluster, host)
