"""Installs the programs that only the suites run by hand need. The workers of a parallel run take turns."""

import fcntl
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

CACHE = Path("/var/cache/pyswarm-images")
_INSTALL = Path(__file__).parents[3] / "scripts/install-packages"


@contextmanager
def locked(name: str) -> Iterator[None]:
    """Wait until no other worker installs or builds `name`. As a decorator, this applies to each call."""
    CACHE.mkdir(exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def install(program: str, package: str) -> None:
    """Install the Debian package if the program is missing."""
    if shutil.which(program) is None:
        install_packages(package)


@locked("apt")
def install_packages(*packages: str) -> None:
    subprocess.run([_INSTALL, "--no-upgrade", *packages], check=True)
