"""Installs programs that Debian lacks from conda-forge."""

import fcntl
import shutil
import subprocess
import sys
from pathlib import Path


def conda_program(package: str, command: str, folder: Path) -> Path:
    """Install the package in `folder` unless it is there, and return its command. Exit if micromamba is missing."""
    program = folder / "bin" / command
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{folder}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another worker may be installing it
        if not program.exists():
            _install(package, folder)
    return program


def _install(package: str, folder: Path) -> None:
    if shutil.which("micromamba") is None:
        sys.exit(f"{package} comes from conda-forge: install micromamba")
    print(f"installing {package}", file=sys.stderr)
    flags = ("--yes", "--quiet", "--prefix", str(folder), "--override-channels", "--channel", "conda-forge")
    subprocess.run(["micromamba", "create", *flags, package], check=True, stdout=sys.stderr)
