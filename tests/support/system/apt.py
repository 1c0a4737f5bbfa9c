"""Installs the programs that only the suites run by hand need. The workers of a parallel run take turns."""

import fcntl
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

CACHE = Path("/var/cache/pyswarm-images")


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Wait until no other worker installs or builds `name`. As a decorator, this applies to each call."""
    CACHE.mkdir(exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@locked("apt")
def install(program: str, package: str) -> None:
    """Install the Debian package if the program is missing."""
    if shutil.which(program) is None:
        command = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", package]
        subprocess.run(command, env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"}, check=True)
