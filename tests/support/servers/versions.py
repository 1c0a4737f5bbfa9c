"""Runs daemons of this version and of the last release.

All daemons run on this machine, without a Docker Engine.
"""

import os
import signal
import subprocess
import sys
import tarfile
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import version
from pathlib import Path
from typing import Any

from core.errors import PyswarmError
from pyswarm.client.connection import Client
from tests.support.ports import free_port
from tests.support.waiting import wait_for

PROJECT = Path(__file__).parents[3]
_LAST_RELEASE = PROJECT / "tests/released/05bf913c5.tar.xz"
"""The source of the last release. Git is not used, because a clone may lack old commits."""
THIS_VERSION = version("pyswarm-orchestrator")


def unpack_last_release(folder: Path) -> Path:
    """Unpack the source of the last release, and return the folder to set as PYTHONPATH."""
    with tarfile.open(_LAST_RELEASE) as archive:
        archive.extractall(folder)
    _write_metadata(folder)
    return folder


def version_in(source: Path) -> str:
    """Return the version number that the code in the folder `source` reports, such as `0.7.0`."""
    settings = tomllib.loads((source / "pyproject.toml").read_text())
    return settings["project"]["version"]


def _write_metadata(source: Path) -> None:
    """Write the package's metadata. Without it, the code would report the number of the installed version."""
    number = version_in(source)
    folder = source / f"pyswarm_orchestrator-{number}.dist-info"
    folder.mkdir(exist_ok=True)
    (folder / "METADATA").write_text(f"Metadata-Version: 2.1\nName: pyswarm-orchestrator\nVersion: {number}\n")


class Daemon:
    """A node's daemon on a loopback address, with the code in the folder `source`.

    To run another version, set `source` before `start`.
    """

    script = PROJECT / "tests/support/processes/engineless_daemon.py"
    command: tuple[str, ...] = ("-m", "pyswarm")
    """Python's arguments for a `pyswarm` command."""
    metrics_addr = ""

    def __init__(
        self, name: str, addr: str, folder: Path, source: Path = PROJECT, engine: str = "unix:///none"
    ) -> None:
        self.name = name
        self.addr = addr
        self.source = source
        self._folder = folder
        self._engine = engine
        self._process: subprocess.Popen[bytes] | None = None
        self.client = Client(f"unix://{folder / 'socket'}")
        self.client.accept_older_daemon()
        folder.mkdir()

    @property
    def log(self) -> str:
        return (self._folder / "log").read_text()

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def state(self) -> Path:
        return self._folder / "state"

    def start(self) -> None:
        self.launch()
        wait_for(f"{self.name} answers", self.client.is_up)

    def launch(self) -> None:
        """Start the daemon without waiting for it."""
        command = [sys.executable, "-P", str(self.script), self.name, "daemon", "--metrics-addr", self.metrics_addr]
        command += ["--state-dir", str(self.state), "--socket", str(self._folder / "socket")]
        command += ["--engine", self._engine]
        with (self._folder / "log").open("ab") as log:
            self._process = subprocess.Popen(
                command, cwd="/", env={**os.environ, "PYTHONPATH": str(self.source)}, stdout=log, stderr=log
            )

    def stop(self) -> None:
        """Stop the daemon with SIGTERM. A leader transfers its leadership first."""
        if self._process is not None:
            self._process.send_signal(signal.SIGTERM)
            self._process.wait()
            self._process = None

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def pyswarm(self, *arguments: str, check: bool = True, stdin: str = "") -> str:
        """Run a `pyswarm` command with the code in `source`. Return the standard output and the standard error."""
        done = subprocess.run(
            [sys.executable, "-P", *self.command, *arguments],
            cwd="/",
            env={**os.environ, "PYTHONPATH": str(self.source), "PYSWARM_HOST": self.client.host},
            input=stdin,
            capture_output=True,
            text=True,
        )
        assert not check or done.returncode == 0, f"{self.name}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def init(self) -> None:
        self.pyswarm("init", "--no-encrypt-networks", "--advertise-addr", self.addr, "--listen-addr", self.addr)

    def join(self, other: Daemon, check: bool = True, role: str = "manager") -> str:
        token = other.pyswarm("join-token", "-q", role)
        own = ("--advertise-addr", self.addr, "--listen-addr", self.addr)
        return self.pyswarm("join", *own, "--token", "-", other.addr, stdin=token, check=check)

    def leads(self) -> bool:
        return bool(self.managers().get(self.name, {}).get("Leader"))

    def managers(self) -> dict[str, Any]:
        """Return the status of each manager, by name. Return nothing while this node cannot answer."""
        try:
            nodes: list[Any] = self.client.get("/nodes")
        except PyswarmError, OSError:
            return {}
        return {node["Description"]["Hostname"]: node["ManagerStatus"] for node in nodes if node.get("ManagerStatus")}


@contextmanager
def daemons(folder: Path, **sources: Path) -> Iterator[list[Daemon]]:
    """Run a daemon from each source folder."""
    port = free_port(2)
    made = [
        Daemon(name, f"127.0.0.{number}:{port}", folder / name, source)
        for number, (name, source) in enumerate(sources.items(), 2)
    ]
    try:
        for daemon in made:
            daemon.start()
        yield made
    finally:
        for daemon in made:
            daemon.stop()
