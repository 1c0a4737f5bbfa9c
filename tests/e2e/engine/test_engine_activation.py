"""An engine with socket activation: systemd starts it at the first connection to its socket."""

import asyncio
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.servers.engine_node import node_on
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

_ACTIVATOR = """
import os, select, socket, subprocess, sys
open("/proc/self/comm", "w").write("systemd")
listener = socket.socket(socket.AF_UNIX)
listener.bind(sys.argv[1])
listener.listen()
os.dup2(listener.fileno(), 3)
while True:
    select.select([listener], [], [])
    open(sys.argv[2], "a").write("started\\n")
    subprocess.run(sys.argv[3:], pass_fds=[3])
"""
_ENGINE = """
ip link set lo up
mount -t tmpfs tmpfs /run
export LISTEN_PID=$$ LISTEN_FDS=1
exec dockerd --data-root "$DIR/data" --exec-root /run/docker --pidfile /run/docker.pid -H fd:// --log-level warn
"""
_NEW_NAMESPACES = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c"]


class ActivatedEngine:
    """Runs a process that starts the engine at the first connection.

    The process is named `systemd`, because pyswarm recognises socket activation by this name.
    """

    def __init__(self, folder: Path) -> None:
        self.directory = folder
        self.socket = folder / "docker.sock"
        self.url = f"unix://{self.socket}"
        self._starts = folder / "starts"
        self._starts.touch()
        # `unshare` keeps the socket open for a moment after the engine's end, so it must count as a part of systemd.
        unshare = folder / "systemd"
        unshare.symlink_to(shutil.which("unshare"))
        command = [sys.executable, "-c", _ACTIVATOR, self.socket, self._starts, unshare, *_NEW_NAMESPACES, _ENGINE]
        with (folder / "log").open("wb") as log:
            self._process = subprocess.Popen(command, env=os.environ | {"DIR": str(folder)}, stdout=log, stderr=log)
        wait_for("the socket exists", self.socket.exists)

    @property
    def starts(self) -> int:
        return len(self._starts.read_text().splitlines())

    def stop(self) -> None:
        """Stop the engine as `systemctl stop docker` does."""
        (daemon,) = [
            process for process in psutil.Process(self._process.pid).children(True) if process.name() == "dockerd"
        ]
        daemon.send_signal(signal.SIGTERM)
        daemon.wait()

    def connect(self) -> None:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(self.socket))

    def close(self) -> None:
        children = psutil.Process(self._process.pid).children()
        self._process.kill()
        self._process.wait()
        for child in children:
            child.kill()
        psutil.wait_procs(children)


@pytest.fixture
def activated() -> Iterator[ActivatedEngine]:
    with tempfile.TemporaryDirectory(prefix="pyswarm-engine-", ignore_cleanup_errors=True) as folder:
        engine = ActivatedEngine(Path(folder))
        yield engine
        engine.close()


async def test_stopped_engine_is_not_started_by_pyswarm(activated: ActivatedEngine) -> None:
    async with node_on(activated) as node:
        changed = asyncio.Event()
        node.executor.on_change(changed.set)
        await changed.wait()
        assert activated.starts == 1
        changed.clear()
        await asyncio.to_thread(activated.stop)
        await changed.wait()
        for _ in range(10):
            assert "is it running?" in (await node.executor.describe()).engine_error
            await asyncio.sleep(0.5)
        assert activated.starts == 1
        changed.clear()
        activated.connect()
        await changed.wait()
        assert (await node.executor.describe()).engine_error == ""
        assert activated.starts == 2
