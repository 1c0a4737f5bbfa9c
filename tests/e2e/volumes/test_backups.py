"""Backups of a busy PostgreSQL to a folder, and their failures. tests/clients/s3_cases.py has the cases for S3."""

import os
import signal
from collections.abc import Iterator

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.backups import (
    VOLUME,
    backed_up_database,
    check_failure_is_shown,
    check_restore_after_loss,
    home_of,
    wait_for_recovery,
)
from tests.support.lab.cluster import Cluster
from tests.support.lab.databases import DATA, Database, postgres_cluster, postgres_flags
from tests.support.lab.moves import catch, inspect
from tests.support.servers.repositories import CREDENTIALS, PASSWORD
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with postgres_cluster(1, 2, on_disk=True) as found:
        yield found


@pytest.fixture(scope="module")
def repositories(tmp_path_factory):
    return tmp_path_factory.mktemp("repositories")


@pytest.fixture(scope="module")
def database(cluster, repositories) -> Database:
    return backed_up_database(cluster, str(repositories), CREDENTIALS, megabytes=100)


def test_database_runs_again_if_the_daemon_is_killed_in_the_pause(cluster, database):
    home = home_of(cluster)
    daemon, containers = cluster.daemon(home), cluster.containers(home)
    with database.writing() as writer:
        cluster.pyswarm("m1", "volume", "backup", "--detach", VOLUME)
        catch("the container is paused", lambda: cluster.containers(home, status=["paused"]))
        os.kill(daemon, signal.SIGKILL)
        writer.check()
        wait_for(f"{home} is down", lambda: inspect(cluster, VOLUME)["NodeState"] == "down")
        assert not [command for command in cluster.host(home).processes().values() if "rsync" in command]
        cluster.start_daemons(home)
        wait_for_recovery(cluster)
        writer.check()
    assert cluster.containers(home) == containers


def test_database_keeps_its_rows_if_the_power_is_cut_in_the_pause(cluster, database):
    home = cluster.host(home_of(cluster))
    with database.writing() as writer:
        cluster.pyswarm("m1", "volume", "backup", "--detach", VOLUME)
        catch("the container is paused", lambda: cluster.containers(home.name, status=["paused"]))
        home.poweroff()
        check_failure_is_shown(cluster, f"{home.name} is down")
        home.boot()
        wait_for_recovery(cluster)
        writer.check()


def test_repository_that_cannot_be_read_fails_the_backup_until_it_is_back(cluster, database, repositories):
    keys = repositories / VOLUME / "keys"
    keys.rename(repositories / "keys")
    keys.mkdir()
    with database.writing() as writer:
        output = cluster.pyswarm("m1", "volume", "backup", VOLUME, check=False)
        assert "the password does not fit" in output
        check_failure_is_shown(cluster, "the password does not fit")
        (repositories / "keys").rename(keys)
        wait_for_recovery(cluster)
        writer.check()
    logs = list((cluster.host(home_of(cluster)).disk / "log").glob("*"))
    assert logs
    assert not [log for log in logs if PASSWORD in log.read_text(errors="replace")]


def test_mode_stop_replaces_the_task_once_and_a_trial_has_the_rows_and_the_dump(cluster, database):
    (task,) = cluster.running("db")
    dump = f"pg_dump -U postgres -t numbers -f {DATA}/dump.sql"
    cluster.pyswarm("m1", "volume", "update", VOLUME, "--backup-mode", "stop", "--backup-before", dump)
    with database.writing() as writer:
        before = set(writer.acknowledged)
        cluster.pyswarm("m1", "volume", "backup", VOLUME)
        writer.check()
    print(f"longest time between two rows: {writer.longest_outage():.2f} s")
    cluster.pyswarm("m1", "volume", "update", VOLUME, "--unset", "backup-mode", "--unset", "backup-before")
    assert len([each for each in cluster.tasks("db") if each["CreatedAt"] > task["CreatedAt"]]) == 1

    cluster.pyswarm("m1", "volume", "restore", VOLUME, "--as", "trial", "--to", "m1")
    cluster.pyswarm("m1", "service", "create", *postgres_flags("trial", 5433, "trial"), "postgres")
    trial = Database(cluster, 5433)
    assert trial.rows() >= before
    assert trial.query("SELECT pg_read_file('dump.sql') LIKE '%COPY public.numbers%'") == ["t"]
    cluster.pyswarm("m1", "service", "rm", "trial")
    wait_for("the trial has ended", lambda: not cluster.containers("m1"))


@spoils_fixtures
def test_backup_under_load_is_restored_after_the_loss_of_the_home(cluster, database):
    check_restore_after_loss(cluster, database)
