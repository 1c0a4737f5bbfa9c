"""A task stays with the data of its volume."""

import pytest

from tests.support.lab.cluster import HOST_NETWORK, Cluster
from tests.support.lab.volumes import (
    containers_of,
    node_of,
    power_on,
    replacing_task,
    wait_for_explanation,
    wait_for_state,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
COUNT_STARTS = "echo >>/data/starts && echo start $(wc -l </data/starts) && exec sleep 1d"


def test_task_keeps_its_data_through_updates_removal_and_a_power_cut(cluster: Cluster) -> None:
    def create() -> None:
        flags = ("--mount", "source=data,target=/data", "--constraint", "node.role==worker", *HOST_NETWORK)
        flags += ("--restart-delay", "0s", "--stop-grace-period", "0s", "--detach")
        cluster.pyswarm("m1", "service", "create", "--name", "db", *flags, "busybox", "sh", "-c", COUNT_STARTS)

    def wait_for_start(number: int) -> None:
        wait_for(f"start {number}", lambda: f"start {number}" in cluster.pyswarm("m1", "service", "logs", "db"))
        assert containers_of(cluster, "db").keys() == {home}

    create()
    home = node_of(cluster, "db")
    wait_for_start(1)
    # Without its volume, the task would go to the idle worker.
    busy = ("--name", "busy", "--constraint", f"node.hostname=={home}", "--stop-grace-period", "0s", *HOST_NETWORK)
    cluster.pyswarm("m1", "service", "create", *busy, "--detach", "busybox", "sleep", "1d")
    with replacing_task(cluster, "db"):
        cluster.pyswarm("m1", "service", "update", "--force", "--detach", "db")
    wait_for_start(2)
    cluster.pyswarm("m1", "service", "rm", "db")
    create()
    wait_for_start(3)

    cluster.host(home).poweroff()
    wait_for_state(cluster, home, "down")
    wait_for_explanation(cluster, "db", home, "volume data")
    assert containers_of(cluster, "db") == {}
    with replacing_task(cluster, "db"):
        power_on(cluster, home)
    wait_for_start(4)
