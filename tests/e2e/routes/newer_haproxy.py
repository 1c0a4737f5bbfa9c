"""HAProxy from other releases of Debian, with their libraries."""

import subprocess
import tempfile
from pathlib import Path

from tests.support.system.apt import CACHE, locked
from tests.support.system.debian_13 import debian_13_apt

RELEASES = {"3.0": "trixie", "3.2": "forky"}
_PROGRAM = """#!/bin/sh
exec {loader} --library-path {loader.parent} --argv0 haproxy {folder}/usr/sbin/haproxy "$@"
"""


@locked("newer-haproxy")
def haproxy_folder(version: str) -> Path:
    """Return a folder for PATH, whose `haproxy` has this version. Download it, unless an earlier run did."""
    folder = CACHE / f"haproxy-{version}"
    if not folder.exists():
        with tempfile.TemporaryDirectory(dir=CACHE) as name:
            work, root = Path(name), Path(name, "root")
            apt = [*debian_13_apt(work, RELEASES[version]), "-oDir::State::status=/dev/null"]
            subprocess.run([*apt, "install", "-y", "--download-only", "--no-install-recommends", "haproxy"], check=True)
            for package in work.glob("archives/*.deb"):
                subprocess.run(["dpkg-deb", "-x", package, root], check=True)
            loader = folder / next(root.glob("usr/lib/*-linux-gnu/ld-linux*")).relative_to(root)
            (root / "haproxy").write_text(_PROGRAM.format(loader=loader, folder=folder))
            (root / "haproxy").chmod(0o755)
            root.rename(folder)
    return folder
