"""Puts the images of the examples into the engines of the lab's hosts."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import Cluster
from worker.executor.native.images.names import full_name

EXAMPLES = Path(__file__).parents[3] / "examples"
BUILD = str(EXAMPLES / "images" / "build")
NO_MIRROR = 3
"""The exit code of `build` if apt cannot reach a mirror."""


def build_images(*names: str) -> list[str]:
    """Build the images, unless an earlier run did. Return the paths of their root file systems.

    Skip the test if apt cannot reach a mirror.
    """
    done = subprocess.run([BUILD, "--no-import", *names], capture_output=True, text=True)
    if done.returncode == NO_MIRROR:
        pytest.skip(f"the images cannot be built: {done.stderr.splitlines()[-1]}")
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def load_images(cluster: Cluster, images: Mapping[str, Sequence[str]]) -> None:
    """Import images, which `build_images` has built, on the hosts. The keys of `images` are names of hosts."""
    with ThreadPoolExecutor() as pool:
        imports = [pool.submit(_load, cluster.host(host), image) for host, names in images.items() for image in names]
        for one in imports:
            one.result()


def import_flags(image: str) -> list[str]:
    return [f"--change={line}" for line in _lines(image, "changes")]


def _load(host: Host, image: str) -> None:
    if not host.native:
        cache = os.environ.get("PYSWARM_IMAGES", "")
        host.run("env", f"PYSWARM_IMAGES={cache}", BUILD, image, timeout=400)
        return
    podman, (archive,) = host.image_program(), build_images(image)
    host.run(*podman, "import", *import_flags(image), archive, full_name(image), timeout=400)
    for name in _lines(image, "names"):
        host.run(*podman, "tag", full_name(image), full_name(name))


def _lines(image: str, name: str) -> list[str]:
    file = EXAMPLES / "images" / image / name
    return [line for line in file.read_text().splitlines() if line and line[0] != "#"] if file.exists() else []
