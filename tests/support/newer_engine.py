"""A Docker Engine with the containerd image store, for hosts of the lab. It needs version 25 or later."""

import json
import os
import subprocess
import tempfile
from pathlib import Path
from unittest.mock import patch

from pyswarm.tools.dev.host import OTHER_ENGINE, Host

_FOLDER = Path("/var/cache/pyswarm-images/engine-debian-13")
_SOURCE = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {mirror} trixie main\n"


def use_containerd_store(host: Host) -> None:
    """Restart the host with an engine that has the containerd image store, and no images."""
    host.path("/etc/docker/daemon.json").write_text(json.dumps({"features": {"containerd-snapshotter": True}}))
    version = host.run("docker", "version", "--format", "{{.Server.Version}}").stdout
    host.poweroff()
    with patch.dict(os.environ, {} if int(version.split(b".")[0]) >= 25 else {OTHER_ENGINE: str(debian_13_engine())}):
        host.boot()
    host.wait_for_engine()
    assert b"io.containerd.snapshotter" in host.run("docker", "info").stdout


def debian_13_engine() -> Path:
    """Return a folder with Debian 13's engine. Its runc needs a newer C library, so the system's runc is used."""
    if not _FOLDER.exists():
        _FOLDER.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=_FOLDER.parent) as work:
            listing = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
            mirror = subprocess.check_output(listing, text=True).split()[0]
            Path(work, "sources.list").write_text(_SOURCE.format(mirror=mirror))
            Path(work, "lists/partial").mkdir(parents=True)
            folders = {
                "Etc::sourcelist": f"{work}/sources.list",
                "Etc::sourceparts": "-",
                "State::lists": f"{work}/lists",
            }
            apt = ["apt-get", "-qq", f"-oDir::Cache={work}", *(f"-oDir::{key}={path}" for key, path in folders.items())]
            for arguments in (["update"], ["download", "docker.io", "containerd"]):
                subprocess.run([*apt, *arguments], cwd=work, check=True)
            for package in Path(work).glob("*.deb"):
                subprocess.run(["dpkg-deb", "-x", package, f"{work}/engine"], check=True)
            Path(work, "engine").rename(_FOLDER)
    return _FOLDER
