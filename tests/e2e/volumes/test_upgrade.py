"""A cluster of the last release, which has no homes of volumes, is updated while a database runs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import LONG_HEARTBEAT, SLOW_HEARTBEAT, Cluster, ignoring_errors, new_hosts
from tests.support.lab.databases import create_postgres, load_postgres
from tests.support.lab.volumes import containers_of, node_of, power_on, replacing_task, volumes, wait_for_explanation
from tests.support.servers.versions import RELEASE_0_2, unpack
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture
def released(tmp_path: Path) -> Iterator[Cluster]:
    source = unpack(RELEASE_0_2, tmp_path)
    with new_hosts(managers=1, workers=2) as cluster:
        load_postgres(cluster)
        for host in cluster.hosts:
            cluster.start_daemon_from(source, host.name)
        cluster.form(*LONG_HEARTBEAT)
        yield cluster


def set_aside(cluster: Cluster, name: str) -> list[str]:
    """Return the ids of the copies of the volume `data` that the node `name` has set aside."""
    copies = volumes(cluster)["data"]["Copies"]
    return [copy["ID"] for copy in copies if (copy["Hostname"], copy["Kind"]) == (name, "set-aside")]


def test_updated_cluster_adopts_the_volume_and_still_fails_over_with_a_warning(released: Cluster) -> None:
    cluster = released
    database = create_postgres(cluster, "db", 5432, "data", "--constraint", "node.role==worker")
    home = node_of(cluster, "db")
    (other,) = {"w1", "w2"} - {home}
    before = containers_of(cluster, "db")

    with database.writing() as writer:
        for host in cluster.hosts:
            cluster.stop_daemon(host.name)
            cluster.start_daemons(host.name)
            cluster.wait_ready(len(cluster.hosts))
            writer.check()
        volume = wait_for("the volume is adopted", ignoring_errors(lambda: volumes(cluster).get("data")))
        assert (volume["Hostname"], volume["Placement"], volume["Services"]) == (home, "prefer", ["db"])
        wait_for("its size is known", lambda: volumes(cluster)["data"]["Size"])
        assert containers_of(cluster, "db") == before
        assert len(cluster.tasks("db")) == 1

        for _ in range(3):
            with replacing_task(cluster, "db"):
                cluster.pyswarm("m1", "service", "update", "--force", "--detach", "db")
            writer.check()
        assert containers_of(cluster, "db").keys() == {home}

    cluster.pyswarm("m1", "update", *SLOW_HEARTBEAT)
    with replacing_task(cluster, "db"):
        cluster.host(home).poweroff()
    assert node_of(cluster, "db") == other
    assert database.is_empty()
    wait_for_explanation(cluster, "db", "data", home, "pyswarm volume adopt")
    assert home in cluster.pyswarm("m1", "service", "history", "db")

    power_on(cluster, home)
    (copy,) = wait_for("the old data is set aside", lambda: set_aside(cluster, home))
    with replacing_task(cluster, "db"):
        cluster.pyswarm("m1", "node", "update", "--availability", "drain", other)
    assert node_of(cluster, "db") == home
    assert database.is_empty(), "the old copy must not be used without a command"

    with replacing_task(cluster, "db"):
        cluster.pyswarm("m1", "volume", "adopt", "--node", home, "--copy", copy, "data")
    assert writer.lost() == {}
    database.check_integrity()
