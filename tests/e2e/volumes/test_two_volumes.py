"""Backups and standby copies of a busy PostgreSQL whose log is on a second volume."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster
from tests.support.lab.databases import DATA, IMAGE, TIMEOUT, Database, Writer, postgres_cluster, postgres_flags
from tests.support.lab.moves import inspect
from tests.support.lab.volumes import replacing_task, wait_for_state
from tests.support.servers.repositories import CREDENTIALS, new_repository, start_restic
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(2400)]

ROUNDS = 20
VOLUMES = ("data", "wal")
START = f"""
if [ ! -e {DATA}/PG_VERSION ]; then
    chown postgres {DATA} /wal
    setpriv --reuid=postgres --regid=postgres --init-groups initdb --waldir=/wal --wal-segsize=1 --data-checksums
    echo 'host all all all trust' >> {DATA}/pg_hba.conf
fi
exec entrypoint -c min_wal_size=2MB -c max_wal_size=4MB
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with postgres_cluster(1, 1, on_disk=True) as found:
        yield found


def create_database(cluster: Cluster) -> Database:
    flags = (*postgres_flags("db", 5432, "data"), "--mount=source=wal,target=/wal", "--entrypoint=sh")
    cluster.pyswarm("m1", "node", "update", "--availability=pause", "m1")
    cluster.pyswarm("m1", "service", "create", *flags, IMAGE, "-ec", START)
    found = Database(cluster, 5432)
    found.create_table()
    cluster.pyswarm("m1", "node", "update", "--availability=active", "m1")
    return found


@pytest.fixture(scope="module")
def database(cluster) -> Database:
    return create_database(cluster)


@pytest.fixture(scope="module")
def target(cluster, database, tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("target")
    cluster.pyswarm("m1", "secret", "create", "keys", "-", input=CREDENTIALS)
    cluster.pyswarm("m1", "volume", "target", "create", "offsite", str(folder), "--secret", "keys")
    for name in VOLUMES:
        new_repository(folder / name)
        cluster.pyswarm("m1", "volume", "update", name, "--backup", "offsite")
    return folder


@contextmanager
def under_load(database: Database) -> Iterator[Writer]:
    """Insert rows, and make checkpoints, so that data and log of different moments do not fit together."""
    with subprocess.Popen(database.psql(), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as checkpoints:
        checkpoints.stdin.write(b"SELECT pg_switch_wal() \\; CHECKPOINT \\watch 0.2\n")
        checkpoints.stdin.flush()
        try:
            with database.writing(pause=0.005) as writer:
                yield writer
            assert checkpoints.poll() is None
        finally:
            checkpoints.kill()


def restore_and_check(cluster: Cluster, database: Database, rows: set[int], *arguments: str) -> None:
    with replacing_task(cluster, "db"):
        cluster.pyswarm("m1", "volume", "restore", *arguments)
    check_restored(cluster, database, rows)


def check_restored(cluster: Cluster, database: Database, rows: set[int]) -> None:
    assert database.rows() >= rows
    assert len({inspect(cluster, name)["Transfer"]["DataAt"] for name in VOLUMES}) == 1
    home = inspect(cluster, "data")["Hostname"]
    (container,) = cluster.containers(home)
    check = ("pg_amcheck", "--username=postgres", "--install-missing", "--heapallindexed", "--parent-check")
    cluster.host(home).run("docker", "exec", container, *check, "postgres", timeout=TIMEOUT)


@pytest.mark.usefixtures("target")
def test_each_of_twenty_backups_restores_a_sound_database_with_all_earlier_rows(cluster, database):
    for number in range(ROUNDS):
        name = VOLUMES[number % 2]
        with under_load(database) as writer:
            writer.wait_for_more(20)
            before = set(writer.acknowledged) | database.rows()
            assert "were paused for" in cluster.pyswarm("m1", "volume", "backup", name)
            writer.wait_for_more()
        restore_and_check(cluster, database, before, name)
        assert writer.lost(), "the database still has the rows from after the backup"


@pytest.mark.usefixtures("target")
def test_one_command_restores_both_removed_volumes_after_a_new_deployment(cluster, database):
    with under_load(database) as writer:
        writer.wait_for_more(20)
        before = set(writer.acknowledged)
        cluster.pyswarm("m1", "volume", "backup", "data")
    cluster.pyswarm("m1", "service", "rm", "db")
    wait_for("the container has ended", lambda: not cluster.containers("w1"), TIMEOUT)
    cluster.pyswarm("m1", "volume", "rm", *VOLUMES)
    snapshot = cluster.pyswarm("m1", "volume", "backups", "--quiet", "data").split()[-1]
    create_database(cluster)
    with replacing_task(cluster, "db"):
        output = cluster.pyswarm("m1", "volume", "restore", "data", "--target", "offsite", "--from", snapshot)
    assert "Restored data and wal on w1" in output
    check_restored(cluster, database, before)
    for name in VOLUMES:  # for the following tests
        cluster.pyswarm("m1", "volume", "update", name, "--backup", "offsite")


@spoils_fixtures
def test_standby_copies_are_promoted_together_and_a_recovery_skips_an_incomplete_backup(
    cluster, database, target
) -> None:
    lose_the_home_and_promote_the_copies(cluster, database)
    recover_after_a_backup_of_only_one_volume(cluster, database, target)


def lose_the_home_and_promote_the_copies(cluster, database):
    def have_copies() -> bool:
        times = {inspect(cluster, name)["Standby"].get("DataAt") for name in VOLUMES}
        return len(times) == 1 and None not in times

    with under_load(database) as writer:
        before = set(writer.acknowledged)
        cluster.pyswarm("m1", "volume", "update", "data", "--standby", "10s")
        cluster.pyswarm("m1", "volume", "update", "wal", "--standby", "1h")
        wait_for("both volumes have a standby copy of one time", have_copies, TIMEOUT)
        wait_for("the next copy has begun", lambda: inspect(cluster, "wal")["Standby"]["Running"], TIMEOUT)
    cluster.host("w1").poweroff()
    wait_for_state(cluster, "w1", "down")
    restore_and_check(cluster, database, before, "wal", "--from", "standby", "--node-is-off")


def recover_after_a_backup_of_only_one_volume(cluster, database, target):
    new_repository(target / "_cluster")
    cluster.pyswarm("m1", "update", "--backup", "offsite")
    cluster.pyswarm("m1", "backup")
    with under_load(database) as writer:
        before = set(writer.acknowledged)
        for _ in range(2):  # without a second node, the command reports that nobody else can read the folder
            assert "wal: complete" in cluster.pyswarm("m1", "volume", "backup", "wal", check=False)
    *_, complete, partial = inspect(cluster, "wal")["Snapshots"]
    assert start_restic(target / "wal", "forget", partial["ID"]).wait() == 0
    cluster.pyswarm("m1", "leave", "--force")
    flags = ("--yes", "--credentials=-", "--advertise-addr=eth0")
    cluster.pyswarm("m1", "recover", *flags, str(target), input=CREDENTIALS)
    check_restored(cluster, database, before)
    assert inspect(cluster, "data")["Transfer"]["DataAt"] == complete["At"]
