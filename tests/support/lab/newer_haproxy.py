"""HAProxy from other releases of Debian, with their libraries."""

import io
import subprocess
import tarfile
import tempfile
from pathlib import Path

from tests.support.lab.cluster import Cluster
from tests.support.system.apt import CACHE, locked
from tests.support.system.debian_13 import debian_13_apt

RELEASES = {"3.0": "trixie", "3.2": "forky"}
HAPROXY_3_IMAGE = "haproxy:3.0"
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


def use_haproxy_3(cluster: Cluster) -> None:
    """Give the router an image with HAProxy 3.0."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.add(haproxy_folder("3.0") / "usr", "usr")
        for name in ("lib", "lib64"):
            link = tarfile.TarInfo(name)
            link.type = tarfile.SYMTYPE
            link.linkname = f"usr/{name}"
            tar.addfile(link)
    for host in cluster.hosts:
        host.run("docker", "import", "-", HAPROXY_3_IMAGE, input=archive.getvalue(), timeout=300)
    cluster.pyswarm("m1", "router", "update", f"--image={HAPROXY_3_IMAGE}")
