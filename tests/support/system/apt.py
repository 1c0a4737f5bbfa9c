"""Installs the programs that only the suites run by hand need."""

import os
import shutil
import subprocess


def install(program: str, package: str) -> None:
    """Install the Debian package if the program is missing."""
    if shutil.which(program) is None:
        command = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", package]
        subprocess.run(command, env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"}, check=True)
