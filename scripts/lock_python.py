"""Renew the lock of the nodes' Python with the latest packages of conda-forge.

Usage: python -m scripts.lock_python [--check]    (--check changes nothing, and fails if a package has a newer version)
"""

import argparse
import asyncio
import sys
from collections.abc import Iterable, Mapping

from rattler import Gateway, GenericVirtualPackage, PackageName, RepoDataRecord, Version, solve
from rattler.package import BuildString

from pyswarm.client.archive.interpreter import CHANNEL, LOCK, OLDEST_GLIBC, PLATFORMS, PYTHON, locked_files

_RENEW = "python -m scripts.lock_python"
_HEADER = f"# The packages of {CHANNEL} in a node's archive, with their SHA-256. Renew with: {_RENEW}\n"
_SHIPPED = ("python", "bzip2", "libexpat", "libffi", "liblzma", "libmpdec", "libuuid", "libzlib", "openssl", "zstd")
"""Python's other dependencies are for modules that nodes lack. libgcc comes from the system."""
_SYSTEM = {"__glibc": OLDEST_GLIBC, "__linux": "4.18", "__unix": "0"}


async def latest_packages(platform: str) -> list[RepoDataRecord]:
    system = [
        GenericVirtualPackage(PackageName(name), Version(version), BuildString("0"))
        for name, version in _SYSTEM.items()
    ]
    python = f"python {PYTHON}.* *_cp{PYTHON.replace('.', '')}"
    solved = await solve([CHANNEL], [python], platforms=[platform, "noarch"], virtual_packages=system)
    shipped = [record for record in solved if record.name.normalized in _SHIPPED]
    return [*shipped, await latest_sqlite(platform)]


async def latest_sqlite(platform: str) -> RepoDataRecord:
    """Return the latest build that does not need ICU, which has 15 MB and needs a newer libstdc++ than Debian's."""
    (builds,) = await Gateway().query([CHANNEL], [platform], ["libsqlite"], recursive=False)
    without_icu = [build for build in builds if not any(needed.startswith("icu ") for needed in build.depends)]
    return max(without_icu, key=lambda build: (build.version, build.build_number))


def outdated(locked: Iterable[str], latest: Iterable[str]) -> list[str]:
    """Describe the packages that have a newer version. Both arguments are file names: NAME-VERSION-BUILD.conda."""
    locked_versions, latest_versions = _versions(locked), _versions(latest)
    return [
        f"{name} {version} has the successor {latest_versions[name]}"
        for name, version in locked_versions.items()
        if latest_versions[name] > version
    ]


def _versions(files: Iterable[str]) -> dict[str, Version]:
    return {name: Version(version) for name, version, _ in (file.rsplit("-", 2) for file in files)}


def check(latest: Mapping[str, list[RepoDataRecord]]) -> None:
    problems = [
        f"{architecture}: {problem}"
        for architecture, records in latest.items()
        for problem in outdated(locked_files(architecture), (record.file_name for record in records))
    ]
    if problems:
        sys.exit("\n".join([*problems, f"These versions may have security fixes. Renew the lock: {_RENEW}"]))


def renew(latest: Mapping[str, list[RepoDataRecord]]) -> None:
    text = _HEADER
    for architecture, records in latest.items():
        lines = sorted(f'"{record.file_name}" = "{record.sha256.hex()}"\n' for record in records)
        text += f"\n[{architecture}]\n{''.join(lines)}"
    LOCK.write_text(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    action = check if parser.parse_args().check else renew
    action({architecture: asyncio.run(latest_packages(platform)) for architecture, platform in PLATFORMS.items()})


if __name__ == "__main__":
    main()
