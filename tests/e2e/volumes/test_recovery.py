"""A database keeps its data when all managers are lost, and the cluster is restored from its backup."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import new_hosts
from tests.support.lab.databases import create_postgres, load_postgres
from tests.support.lab.volumes import containers_of, node_of, volumes, wait_for_explanation

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def test_task_of_a_restored_cluster_waits_until_the_node_with_its_data_joins_again(tmp_path: Path) -> None:
    backup, passphrase = ("--passphrase-file", "-", str(tmp_path / "backup")), b"correct horse battery staple"
    with new_hosts(managers=2, workers=1) as cluster:
        load_postgres(cluster)
        cluster.form(hosts=[cluster.host("m1"), cluster.host("w1")])
        database = create_postgres(cluster, "db", 5432, "data", "--constraint", "node.hostname!=m1")
        with database.writing() as writer:
            cluster.pyswarm("m1", "backup", *backup, input=passphrase)
            writer.check()
            cluster.host("m1").poweroff()

            cluster.pyswarm("m2", "restore", "--advertise-addr", "eth0", *backup, input=passphrase)
            cluster.pyswarm("w1", "leave", "--force")
            wait_for_explanation(cluster, "db", "volume data is on w1", "join again", manager="m2")
            assert "m2" not in containers_of(cluster, "db")

            cluster.join("w1", "worker", manager="m2")
            writer.check()
        assert volumes(cluster, "m2")["data"]["Hostname"] == node_of(cluster, "db", "m2") == "w1"
        database.check_integrity()
