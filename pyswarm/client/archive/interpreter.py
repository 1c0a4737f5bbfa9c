"""Downloads the packages in python.lock from conda-forge, and selects the files that a node needs."""

import asyncio
import json
import re
import tomllib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

lazy from rattler import Channel, Client, Config  # a node lacks this library
lazy from rattler.package_streaming import download_and_extract

from core.errors import Unavailable
from pyswarm.client.archive.entries import Entry, read_entries

LOCK = Path(__file__).with_name("python.lock")
CHANNEL = "conda-forge"
PLATFORMS = {"amd64": "linux-64", "arm64": "linux-aarch64"}
"""conda's names for Debian's architectures."""
PYTHON = "3.15"
OLDEST_GLIBC = "2.28"
_PREFIX = b"/opt/pyswarm/current"
"""Python finds its own folder, but OpenSSL looks for its settings and CA certificates in `ssl` below this one."""
_NEEDED = re.compile(rf"bin/python(3|{PYTHON})$|lib/python{PYTHON}/|lib/lib(?!python)\w+\.so\.\d")
_UNUSED = re.compile(
    rf"lib/python{PYTHON}/(test/|idlelib/|tkinter/|turtle|ensurepip/|pydoc_data/|config-|site-packages/"
    r"|lib-dynload/(_tkinter|_curses|readline|_test|_ctypes_test|_?xx))"
)


def locked_files(architecture: str) -> dict[str, str]:
    """Return the SHA-256 of each package by its file name, which is NAME-VERSION-BUILD.conda."""
    files: dict[str, str] = tomllib.loads(LOCK.read_text())[architecture]
    return files


def interpreter_entries(architecture: str, work: Path) -> Iterator[Entry]:
    """Download the packages into the folder `work`, and yield their files. Raises Unavailable."""
    asyncio.run(_download(architecture, work))
    for name in locked_files(architecture):
        yield from _package_entries(work / name)


async def _download(architecture: str, work: Path) -> None:
    client = Client.from_config(Config.load_from_default_locations("pyswarm"))
    folder = Channel(CHANNEL).base_url + PLATFORMS[architecture]
    for name, locked_digest in locked_files(architecture).items():
        try:
            digest, _ = await download_and_extract(client, f"{folder}/{name}", work / name)
        except Exception as error:  # rattler's errors have no common class
            raise Unavailable(f"cannot download {name} from {CHANNEL}: {error}") from None
        if digest.hex() != locked_digest:
            raise Unavailable(f"{name} from {CHANNEL} does not have the SHA-256 that pyswarm has locked")


def _package_entries(package: Path) -> Iterator[Entry]:
    described = {file["_path"]: file for file in json.loads((package / "info/paths.json").read_bytes())["paths"]}
    for entry in read_entries(package):
        if entry.path.startswith("info/licenses/"):
            yield replace(entry, path=f"licenses/{package.stem}/{entry.path.removeprefix('info/licenses/')}")
        elif _NEEDED.match(entry.path) and not _UNUSED.match(entry.path):
            file = described[entry.path]
            if placeholder := file.get("prefix_placeholder"):
                content = _with_prefix(entry.content, placeholder.encode(), is_binary=file["file_mode"] == "binary")
                entry = replace(entry, content=content)
            yield entry


def _with_prefix(content: bytes, placeholder: bytes, is_binary: bool) -> bytes:
    """Replace the folder in which a package was built, as conda does. In a binary, each string keeps its size."""
    if not is_binary:
        return content.replace(placeholder, _PREFIX)

    def padded(string: re.Match[bytes]) -> bytes:
        return string[0].replace(placeholder, _PREFIX).ljust(len(string[0]), b"\0")

    return re.sub(re.escape(placeholder) + rb"[^\0]*", padded, content)
