"""Install the Python that nodes run into a folder, for a machine that lacks this version.

Usage: install_python.py FOLDER

scripts/setup runs this file with the system's older Python, so it imports nothing of pyswarm.
"""

import asyncio
import ssl
import sys
import tomllib
from pathlib import Path

from rattler import Channel, Client, Config, PackageRecord, RepoDataRecord, Subdir, install
from rattler.package import BuildString

_LOCK = Path(__file__).parents[1] / "pyswarm/client/archive/python.lock"
_CHANNEL = Channel("conda-forge")
_ARCHITECTURES = {"linux-64": "amd64", "linux-aarch64": "arm64"}


def locked_packages(platform: str) -> list[RepoDataRecord]:
    """Return the packages in the lock. rattler refuses a download with another SHA-256."""
    files = tomllib.loads(_LOCK.read_text())[_ARCHITECTURES[platform]]
    packages = []
    for file, digest in files.items():
        name, version, build = file.removesuffix(".conda").rsplit("-", 2)
        record = PackageRecord(name, version, BuildString(build), 0, platform, sha256=bytes.fromhex(digest))
        packages.append(RepoDataRecord(record, file, f"{_CHANNEL.base_url}{platform}/{file}", _CHANNEL.base_url))
    return packages


def link_ca_certificates(folder: Path) -> None:
    """Make the new Python trust what the system's Python trusts."""
    (folder / "ssl/cert.pem").symlink_to(ssl.get_default_verify_paths().openssl_cafile)


def main(folder: Path) -> None:
    platform = str(Subdir.current())
    if platform not in _ARCHITECTURES:
        sys.exit(f"pyswarm has no Python for {platform}: install one, and name it in the variable PYTHON")
    client = Client.from_config(Config.load_from_default_locations("pyswarm"))
    asyncio.run(install(locked_packages(platform), folder, client=client, show_progress=False))
    link_ca_certificates(folder)


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
