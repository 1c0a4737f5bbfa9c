"""A cluster of the last release is upgraded while a database runs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.lab.cluster import LONG_HEARTBEAT, SLOW_HEARTBEAT, Cluster, new_hosts
from tests.support.lab.databases import create_postgres, load_postgres
from tests.support.lab.installations import upgrade
from tests.support.lab.volumes import containers_of, node_of, power_on, replacing_task, volumes, wait_for_explanation
from tests.support.servers.versions import unpack_last_release
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture
def released(tmp_path: Path) -> Iterator[Cluster]:
    source = unpack_last_release(tmp_path)
    with new_hosts(managers=1, workers=2) as cluster:
        load_postgres(cluster)
        cluster.form_from(source, *LONG_HEARTBEAT, "--volume-placement", "prefer")
        yield cluster


def set_aside(cluster: Cluster, name: str) -> list[str]:
    """Return the ids of the copies of the volume `data` that the node `name` has set aside."""
    copies = volumes(cluster)["data"]["Copies"]
    return [copy["ID"] for copy in copies if (copy["Hostname"], copy["Kind"]) == (name, "set-aside")]


def test_upgraded_cluster_keeps_the_volume_and_still_fails_over_with_a_warning(released: Cluster) -> None:
    cluster = released
    database = create_postgres(cluster, "db", 5432, "data", "--constraint", "node.role==worker")
    home = node_of(cluster, "db")
    (other,) = {"w1", "w2"} - {home}
    before = containers_of(cluster, "db")

    with database.writing() as writer:
        for name in ("m1", "w1", "w2"):
            upgrade(cluster, name)
            writer.check()
        volume = volumes(cluster)["data"]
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
