"""Backups of a busy PostgreSQL to SeaweedFS, which runs on the lab's manager."""

import json
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from pyswarm.tools.dev import Host
from tests.clients.run import FOLDER, S3_SERVER
from tests.support.lab.backups import (
    VOLUME,
    backed_up_database,
    backup_of,
    check_failure_is_shown,
    check_restore_after_loss,
    home_of,
    wait_for_recovery,
)
from tests.support.lab.cluster import Cluster, accepts
from tests.support.lab.databases import Database, postgres_cluster
from tests.support.lab.moves import catch
from tests.support.servers.repositories import CREDENTIALS
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

PORT = 8333
ACCESS_KEY, SECRET_KEY = "test-access-key", "test-secret-key"


class Server:
    def __init__(self, host: Host, folder: Path) -> None:
        self._host = host
        keys = {"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}
        identity = {"name": "test", "credentials": [keys], "actions": ["Admin", "Read", "Write", "List"]}
        (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        self._log = folder / "log"
        self._flags = (f"-dir={folder}", f"-ip={host.address}", "-master.telemetry=false", "-volume.max=100")
        self._flags += ("-master.volumeSizeLimitMB=256", "-s3", f"-s3.port={PORT}", f"-s3.config={folder}/s3.json")

    def start(self) -> None:
        command = self._host.command(str(FOLDER / S3_SERVER / "bin/weed"), "server", *self._flags)
        with self._log.open("ab") as log:
            self._parent = subprocess.Popen(command, stdout=log, stderr=log)
        wait_for("the S3 server answers", lambda: accepts(self._host.address, PORT))
        (self.process,) = psutil.Process(self._parent.pid).children()

    def kill(self) -> None:
        self.process.kill()
        self._parent.send_signal(signal.SIGCONT)  # nsenter stops itself when its child is suspended
        self._parent.wait()


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with postgres_cluster(1, 2, on_disk=True) as found:
        yield found


@pytest.fixture(scope="module")
def server(cluster, tmp_path_factory) -> Iterator[Server]:
    found = Server(cluster.host("m1"), tmp_path_factory.mktemp("s3"))
    found.start()
    yield found
    found.kill()


@pytest.fixture(scope="module")
def database(cluster, server) -> Database:
    keys = f"\nAWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n".encode()
    url = f"s3:http://{cluster.host('m1').address}:{PORT}/backups"
    return backed_up_database(cluster, url, CREDENTIALS + keys, megabytes=100)


def test_server_that_hangs_during_the_upload_fails_the_backup(cluster, server, database):
    home, good = cluster.host(home_of(cluster)), backup_of(cluster)["DataAt"]
    with database.writing() as writer:
        cluster.pyswarm("m1", "volume", "backup", "--detach", VOLUME)
        catch("restic uploads", lambda: any("restic backup" in command for command in home.processes().values()))
        server.process.suspend()
        check_failure_is_shown(cluster, "has not answered")
        assert backup_of(cluster)["DataAt"] == good
        writer.check()
    server.process.resume()
    wait_for_recovery(cluster)


def test_stopped_server_fails_the_backup(cluster, server, database):
    server.kill()
    with database.writing() as writer:
        cluster.pyswarm("m1", "volume", "backup", "--detach", VOLUME)
        check_failure_is_shown(cluster, "the backup server cannot be reached")
        writer.check()
    server.start()
    wait_for_recovery(cluster)


def test_backup_under_load_is_restored_after_the_loss_of_the_home(cluster, database):
    check_restore_after_loss(cluster, database)
