"""Backups of PostgreSQL on a cluster of the lab, for any kind of backup target."""

import time
from datetime import datetime
from typing import Any

from core.settings.volumes import BACKUP
from tests.support.lab.cluster import Cluster
from tests.support.lab.databases import TIMEOUT, Database, create_postgres
from tests.support.lab.moves import inspect
from tests.support.waiting import wait_for

VOLUME = "data"
_METRICS = "http://127.0.0.1:9377/metrics"
_HEALTH = ("--health-cmd", "pg_isready -h 127.0.0.1", "--health-interval", "1s", "--health-start-period", "180s")


def backed_up_database(cluster: Cluster, url: str, credentials: bytes, megabytes: int) -> Database:
    """Create the service `db` on a worker, with backups to `url`. Wait for the first backup, then add data."""
    cluster.pyswarm("m1", "secret", "create", "keys", "-", input=credentials)
    cluster.pyswarm("m1", "volume", "target", "create", "offsite", url, "--secret", "keys")
    flags = ("--constraint", "node.role==worker", *_HEALTH)
    database = create_postgres(cluster, "db", 5432, VOLUME, *flags, labels={BACKUP: "offsite keep=2"})
    wait_for("the first backup", lambda: backup_of(cluster).get("DataAt"), TIMEOUT)
    database.fill(megabytes)
    return database


def backup_of(cluster: Cluster) -> Any:
    return inspect(cluster, VOLUME).get("Backup", {})


def home_of(cluster: Cluster) -> str:
    return inspect(cluster, VOLUME)["Hostname"]


def check_restore_after_loss(cluster: Cluster, database: Database) -> None:
    """Back up under load, cut the home's power, and restore on the other worker: all earlier rows must be there."""
    home, (task,) = home_of(cluster), cluster.running("db")
    with database.writing(pause=0) as writer:
        for _ in range(2):
            begin = time.time()
            cluster.pyswarm("m1", "volume", "backup", VOLUME)
        writer.check()
    print(f"longest time between two rows: {writer.longest_outage():.2f} s")
    assert [running["ID"] for running in cluster.running("db")] == [task["ID"]]
    are_manual = [item.get("Manual", False) for item in inspect(cluster, VOLUME)["Snapshots"]]
    assert are_manual[-2:] == [True, True]
    assert not all(are_manual), "the manual backups have displaced the scheduled ones"
    data_at = datetime.fromisoformat(backup_of(cluster)["DataAt"]).timestamp()
    assert data_at > begin

    cluster.host(home).poweroff()
    wait_for("the home is down", lambda: inspect(cluster, VOLUME)["NodeState"] == "down")
    cluster.pyswarm("m1", "volume", "restore", VOLUME, "--node-is-off")
    assert home_of(cluster) != home
    database.check_integrity()
    assert min(writer.lost().values()) >= data_at


def check_failure_is_shown(cluster: Cluster, reason: str) -> None:
    """Wait for a failed backup whose error contains `reason`. `explain` and the metrics must show it."""
    error = wait_for("the backup fails", lambda: backup_of(cluster).get("Error"), TIMEOUT)
    assert reason in error
    assert reason in " ".join(cluster.pyswarm("m1", "service", "explain", "db", check=False).split())
    lines = cluster.host("m1").run("busybox", "wget", "-Y", "off", "-qO-", _METRICS).stdout.decode().splitlines()
    (failures,) = (line for line in lines if line.startswith("swarm_volume_backup_failures{"))
    assert float(failures.split()[-1]) > 0


def wait_for_recovery(cluster: Cluster) -> None:
    """Wait until a backup with data from after this call has succeeded, without a command."""
    begin = time.time()

    def has_succeeded() -> bool:
        backup = backup_of(cluster)
        return not backup.get("Error") and datetime.fromisoformat(backup["DataAt"]).timestamp() > begin

    wait_for("a backup succeeds", has_succeeded, TIMEOUT)
