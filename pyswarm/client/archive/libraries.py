"""Downloads the libraries in requirements.lock for a node's Python and architecture."""

import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from core.errors import Unavailable
from pyswarm.client.archive.entries import Entry, read_entries
from pyswarm.client.archive.interpreter import OLDEST_GLIBC, PYTHON

SITE_PACKAGES = f"lib/python{PYTHON}/site-packages"
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}
"""What `uname -m` prints on Debian's architectures."""
BUILD_TOOLS = ("py-rattler", "uv")
"""Only a client needs these, to build the archive. They would double its size."""
_UNUSED = re.compile(r"bin/|\.lock$|.*\.(pyi|pyx|pxd|pxi|c|cc|h)$")


def library_entries(requirements: str, architecture: str, work: Path) -> Iterator[Entry]:
    """Install the libraries into the empty folder `work`, and yield their files. Raises Unavailable."""
    needed = [line for line in requirements.splitlines() if line.partition("==")[0] not in BUILD_TOOLS]
    platform = f"{PROCESSORS[architecture]}-manylinux_{OLDEST_GLIBC.replace('.', '_')}"
    command = [
        *(sys.executable, "-m", "uv", "pip", "install", "--quiet", "--system-certs", "--python", sys.executable),
        *("--python-version", PYTHON, "--python-platform", platform),
        # A build from source would be for this machine. pysyncobj has no wheel, but is pure Python.
        *("--only-binary", ":all:", "--no-binary", "pysyncobj"),
        *("--no-deps", "--requirements", "-", "--target", "."),
    ]
    # In `work`, uv reads the user's settings, such as a mirror, but not those of the user's project.
    done = subprocess.run(command, input="\n".join(needed), cwd=work, capture_output=True, text=True)
    if done.returncode:
        raise Unavailable(f"cannot download the libraries from PyPI: {done.stderr.strip()}")
    for entry in read_entries(work):
        if not _UNUSED.match(entry.path):
            yield replace(entry, path=f"{SITE_PACKAGES}/{entry.path}")
