"""Finds the id of a container's user before its start."""

import asyncio
import io
import posixpath
import tarfile
from contextlib import suppress
from typing import IO

from core.docker.project_files import USUAL_USER
from worker.executor.containers import Container, Containers

_MAX_ARCHIVE = 64 << 20
_MAX_PASSWD = 1 << 20
_HIGHEST_ID = 2**31 - 1


async def user_id_of(containers: Containers, container: Container) -> int:
    """Return the id inside the container. A name that is not found in the image's /etc/passwd gets the usual id."""
    name = (await containers.user(container)).partition(":")[0]
    if name in ("", "root"):
        return 0
    if _is_id(name):
        return int(name)
    archive = io.BytesIO()

    def write(data: bytes) -> None:
        if archive.tell() < _MAX_ARCHIVE:
            archive.write(data)

    await containers.pack_image_folder(container, "/etc", write)
    archive.seek(0)
    return _id_in(await asyncio.to_thread(_passwd_in, archive), name)


def _passwd_in(archive: IO[bytes]) -> str:
    with suppress(tarfile.TarError), tarfile.open(fileobj=archive, mode="r:") as tar:
        for entry in tar:
            is_passwd = entry.isreg() and posixpath.normpath(entry.name).lstrip("/") == "passwd"
            if is_passwd and (file := tar.extractfile(entry)):
                return file.read(_MAX_PASSWD).decode(errors="replace")
    return ""


def _id_in(passwd: str, name: str) -> int:
    for line in passwd.splitlines():
        match line.split(":"):
            case [account, _, number, *_] if account == name and _is_id(number):
                return int(number)
    return USUAL_USER


def _is_id(text: str) -> bool:
    return text.isdecimal() and len(text) <= len(str(_HIGHEST_ID)) and int(text) <= _HIGHEST_ID
