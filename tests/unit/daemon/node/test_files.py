"""Idle connections do not use up the file descriptors that a manager needs for its log."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.client.connection import Client
from tests.support.ports import free_port
from tests.support.processes import engineless_daemon
from tests.support.waiting import wait_for

pytestmark = pytest.mark.nightly
FILES = 80
LIMITED = ["sh", "-c", f'ulimit -Sn 40 && ulimit -Hn {FILES} && exec "$@"', "sh"]


@pytest.fixture
def port() -> int:
    return free_port(3)


@pytest.fixture
def manager(tmp_path: Path, port: int) -> Iterator[Client]:
    """Start a manager that can open at most 80 files. It uses `port` and the next two ports."""
    client = Client(f"unix://{tmp_path}/socket")
    command = [*LIMITED, sys.executable, "-P", engineless_daemon.__file__, "host", "daemon"]
    command += ["--engine", f"unix://{tmp_path}/none", "--state-dir", f"{tmp_path}/state"]
    command += ["--socket", client.socket_path]
    with subprocess.Popen([*command, "--metrics-addr", f"127.0.0.1:{port + 2}"]) as daemon:
        try:
            wait_for("the daemon answers", client.is_up)
            addresses = {"ListenAddr": f"127.0.0.1:{port}", "AdvertiseAddr": "127.0.0.1"}
            spec = {"Raft": {"SnapshotInterval": 1}, "EncryptNetworks": False}
            client.post("/swarm/init", {**addresses, "Spec": spec})
            yield client
        finally:
            daemon.kill()


def is_closed(connection: socket.socket) -> bool:
    try:
        return connection.recv(1, socket.MSG_DONTWAIT) == b""
    except BlockingIOError:
        return False
    except ConnectionResetError:
        return True


def test_manager_writes_its_log_despite_idle_connections(manager: Client, port: int) -> None:
    idle = [socket.create_connection(("127.0.0.1", port + n % 3)) for n in range(300)]
    try:
        for number in range(20):  # each change writes a snapshot, which is a new file
            manager.post("/configs/create", {"Name": f"c{number}", "Data": "eA=="})
        assert len(manager.get("/configs")) == 20
        assert manager.get("/info")["Swarm"]["Error"] == ""
        to_nodes = [connection for n, connection in enumerate(idle) if n % 3 < 2]
        wait_for("idle connections are closed", lambda: all(map(is_closed, to_nodes)))
    finally:
        for connection in idle:
            connection.close()
