"""Stands in for PyPI and conda-forge on a machine without the internet, on which `scripts/package` runs."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from rattler import Channel, Client
from rattler.package_streaming import download_to_path

from pyswarm.client.archive.interpreter import CHANNEL, OLDEST_GLIBC, PLATFORMS, locked_files
from tests.support.checkout import ROOT

_PORT = 8099
_MIRROR_UNIT = f"[Service]\nExecStart=/usr/bin/python3 -m http.server --bind 127.0.0.1 --directory /srv/conda {_PORT}\n"


def provide_downloads(disk: Path) -> None:
    """Write the packages, and the settings with which pip, uv and rattler find them, below the root folder `disk`."""
    _download_wheels(disk / "srv/wheels")
    asyncio.run(_download_interpreter(disk / "srv/conda"))
    settings = {
        "etc/pip.conf": "[global]\nno-index = true\nfind-links = /srv/wheels\n",
        "etc/profile.d/uv.sh": "export UV_OFFLINE=1 UV_FIND_LINKS=/srv/wheels\n",
        "etc/rattler/config.toml": f'[mirrors]\n"{Channel(CHANNEL).base_url}" = ["http://127.0.0.1:{_PORT}/"]\n',
        "etc/systemd/system/conda-mirror.service": _MIRROR_UNIT,
        "etc/systemd/system/multi-user.target.d/conda-mirror.conf": "[Unit]\nWants=conda-mirror.service\n",
    }
    for path, text in settings.items():
        (disk / path).parent.mkdir(parents=True, exist_ok=True)
        (disk / path).write_text(text)


def _download_wheels(folder: Path) -> None:
    """Download the libraries of a node, and those that scripts/setup installs."""
    pip = (sys.executable, "-m", "pip", "download", "-q", "-d", folder)
    newest_glibc = int(OLDEST_GLIBC.split(".")[1])
    tags = ["manylinux2014", *(f"manylinux_2_{minor}" for minor in range(5, newest_glibc + 1))]
    platforms = [f"--platform={tag}_{os.uname().machine}" for tag in tags]
    subprocess.run([*pip, *platforms, "--no-deps", "-r", "requirements.lock"], cwd=ROOT, check=True)
    locks = ("-r", "requirements.lock", "-c", "requirements-dev.lock")
    subprocess.run([*pip, *locks, "--group", "test", "setuptools", "wheel"], cwd=ROOT, check=True)


async def _download_interpreter(mirror: Path) -> None:
    architecture = "amd64" if os.uname().machine == "x86_64" else "arm64"
    platform = PLATFORMS[architecture]
    (mirror / platform).mkdir(parents=True)
    for name in locked_files(architecture):
        address = f"{Channel(CHANNEL).base_url}{platform}/{name}"
        await download_to_path(Client.default_client(), address, mirror / platform / name)
