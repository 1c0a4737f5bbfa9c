"""The writer that the tests with databases rely on must survive an outage, and must notice lost rows."""

import pytest

from tests.support.lab.databases import create_postgres, postgres_cluster

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


def test_writer_continues_after_a_restart_and_notices_a_lost_row() -> None:
    with postgres_cluster(1, 0, on_disk=True) as cluster:
        database = create_postgres(cluster, "db", 5432, "data", labels={"note": "a b,c"})
        database.fill(megabytes=5)
        with database.writing() as writer:
            cluster.host("m1").run("docker", "kill", *cluster.containers("m1"))
            writer.check()
            database.check_integrity()
            first = min(writer.acknowledged)
            database.query(f"DELETE FROM numbers WHERE number = {first}")
            with pytest.raises(AssertionError, match=f"1 acknowledged rows are lost, from {first} to {first}"):
                writer.check()
