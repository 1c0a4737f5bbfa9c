"""The folder of a router task, in a tmpfs: files that its container may only read, and HAProxy's sockets."""

import asyncio
import os
import stat
import time
from collections.abc import Mapping
from pathlib import Path

from core.files import create_private_file
from identity.root import create_root
from worker.router import certificates, config
from worker.router.layout import Layout

_MAX_RESPONSE = 64 << 20


def prepare(folder: Path, owner: tuple[int, int], layout: Layout) -> None:
    """Write the files with which HAProxy starts. `owner` is its user and group. It gets its certificates later."""
    _make_folder(folder / config.CONFIG_FOLDER, owner)
    placeholder = b"".join(create_root(time.time_ns())).decode()
    files = config.files_of(layout) | certificates.files_of(())
    write(folder, files | {certificates.PLACEHOLDER: placeholder})
    _make_folder(folder / config.SOCKET_FOLDER, owner)


def is_prepared(folder: Path) -> bool:
    return os.path.isdir(folder / config.SOCKET_FOLDER)


def write(folder: Path, files: Mapping[str, str]) -> None:
    owner = (folder / config.CONFIG_FOLDER).stat()
    for path, text in files.items():
        with open(create_private_file(folder / path), "w", encoding="utf-8") as file:
            os.fchown(file.fileno(), owner.st_uid, owner.st_gid)
            file.write(text)


def remove_loaded(folder: Path) -> None:
    """Remove the files of certificates and pages, which HAProxy reads only during a reload."""
    for path in (folder / config.CONFIG_FOLDER).iterdir():
        if path.suffix in (".pem", ".html") and path != folder / certificates.PLACEHOLDER:
            path.unlink()


async def connect(path: Path) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect to a socket of HAProxy. Raises OSError, also for a link: the container could point it at any socket."""
    descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
            raise OSError(f"{path.name} is not a socket")
        return await asyncio.open_unix_connection(f"/proc/self/fd/{descriptor}", limit=_MAX_RESPONSE)
    finally:
        os.close(descriptor)


def _make_folder(path: Path, owner: tuple[int, int]) -> None:
    path.mkdir(mode=0o700, exist_ok=True)
    os.chown(path, *owner)
