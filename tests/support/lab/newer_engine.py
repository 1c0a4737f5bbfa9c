"""A Docker Engine with the containerd image store, for hosts of the lab. It needs version 25 or later."""

import json
import os
import subprocess
import tempfile
from pathlib import Path
from unittest.mock import patch

from pyswarm.tools.dev.host import OTHER_ENGINE, Host
from tests.support.system.apt import CACHE, locked
from tests.support.system.debian_13 import debian_13_apt

_FOLDER = CACHE / "engine-debian-13"


def use_containerd_store(host: Host) -> None:
    """Restart the host with an engine that has the containerd image store, and no images."""
    host.path("/etc/docker/daemon.json").write_text(json.dumps({"features": {"containerd-snapshotter": True}}))
    version = host.run("docker", "version", "--format", "{{.Server.Version}}").stdout
    host.poweroff()
    with patch.dict(os.environ, {} if int(version.split(b".")[0]) >= 25 else {OTHER_ENGINE: str(debian_13_engine())}):
        host.boot()
    host.wait_for_engine()
    assert b"io.containerd.snapshotter" in host.run("docker", "info").stdout


@locked(_FOLDER.name)
def debian_13_engine() -> Path:
    """Return a folder with Debian 13's engine. Its runc needs a newer C library, so the system's runc is used."""
    if not _FOLDER.exists():
        with tempfile.TemporaryDirectory(dir=_FOLDER.parent) as work:
            subprocess.run([*debian_13_apt(Path(work)), "download", "docker.io", "containerd"], cwd=work, check=True)
            for package in Path(work).glob("*.deb"):
                subprocess.run(["dpkg-deb", "-x", package, f"{work}/engine"], check=True)
            Path(work, "engine").rename(_FOLDER)
    return _FOLDER
