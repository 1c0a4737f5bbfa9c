"""Run a real Docker Engine for one test module. Needs root, dockerd and busybox.

The engine runs in its own namespaces and does not affect the machine's engine.
"""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from pyswarm.tools.dev.cgroups import remove_group
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.servers.engine_api import EngineApi
from tests.support.waiting import wait_for

_UNSHARE = ["unshare", "--net", "--mount", "--propagation", "slave", "--pid", "--fork", "--mount-proc", "--kill-child"]
_INIT = """
ip link set lo up
mount -t tmpfs tmpfs /run
eval "$SETUP"
for file in /etc/subuid /etc/subgid; do mount --bind "$DIR/subordinate" $file; done
while :; do
    [ -e "$DIR/stopped" ] || {
        rm -f /run/docker.pid
        dockerd --data-root "$DIR/data" --exec-root /run/docker --pidfile /run/docker.pid -H "unix://$DIR/docker.sock" \
            --cgroup-parent "/$NAME" --shutdown-timeout 1 --log-level warn $OPTIONS
    }
    sleep 0.1
done
"""


OTHER_ENGINE = "PYSWARM_TEST_ENGINE"
"""If this environment variable names a folder with an unpacked engine, tests use that engine."""


def remove_cgroups(name: str) -> None:
    """Remove the cgroup `/name` from all hierarchies, with the groups inside it."""
    # Search only the top of each hierarchy: deeper cgroups of other tests may vanish meanwhile.
    for place in ("", "*/"):
        for parent in Path("/sys/fs/cgroup").glob(f"{place}{name}"):
            for folder, _, _ in os.walk(parent, topdown=False):
                remove_group(Path(folder))


class PrivateEngine(EngineApi):
    """An engine that has the busybox image. Tests can stop, kill and freeze the engine."""

    image = "busybox:latest"

    def __init__(self, options: str = "", setup: str = "") -> None:
        """Run the shell commands `setup` in the engine's namespaces, then start dockerd with additional `options`."""
        self.directory = Path(tempfile.mkdtemp(prefix="pyswarm-engine-"))
        self.directory.chmod(0o711)
        (self.directory / "subordinate").write_text("nobody:200000:65536\n")
        super().__init__(self.directory / "docker.sock")
        self.url = f"unix://{self.socket}"
        self._flag = self.directory / "stopped"
        environment = {key: value for key, value in os.environ.items() if not key.lower().endswith("_proxy")}
        environment |= {"DIR": str(self.directory), "NAME": self.directory.name, "OPTIONS": options, "SETUP": setup}
        if folder := os.environ.get(OTHER_ENGINE):
            environment["PATH"] = f"{folder}/usr/sbin:{folder}/usr/bin:{os.environ['PATH']}"
        with (self.directory / "log").open("wb") as log:
            self._process = subprocess.Popen(
                [*_UNSHARE, "sh", "-c", _INIT],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.wait()
        self.import_image("busybox")

    def import_image(self, name: str) -> None:
        """Create the image `name`:latest, which contains only busybox."""
        self.request("POST", f"/images/create?fromSrc=-&repo={name}&tag=latest", built_from_busybox(), "x-tar")

    def wait(self) -> None:
        wait_for(f"the engine of {self.directory} answers", self._answers)

    def stop(self, signal_number: int = signal.SIGKILL) -> None:
        """Stop dockerd with a signal. It stays stopped until `start` is called."""
        self._flag.touch()
        daemon = self._daemon()
        daemon.send_signal(signal_number)
        daemon.wait()

    def start(self) -> None:
        self._flag.unlink(missing_ok=True)
        self.wait()

    def freeze(self) -> None:
        self._daemon().suspend()

    def thaw(self) -> None:
        self._daemon().resume()

    def run(self, *command: str, **options: Any) -> subprocess.Popen[bytes]:
        """Start a program in the engine's network namespace. `options` are those of Popen."""
        return subprocess.Popen(["nsenter", "--net", "--target", str(self._process.pid), *command], **options)

    def close(self) -> None:
        for child in psutil.Process(self._process.pid).children():
            child.kill()
        self._process.wait()
        remove_cgroups(self.directory.name)
        shutil.rmtree(self.directory)

    def _daemon(self) -> psutil.Process:
        children = psutil.Process(self._process.pid).children(recursive=True)
        return next(child for child in children if child.name() == "dockerd")

    def _answers(self) -> bool:
        try:
            self.request("GET", "/info")
        except OSError:
            return False
        return True


@pytest.fixture(scope="module")
def engine() -> Iterator[PrivateEngine]:
    private = PrivateEngine()
    yield private
    private.close()
