"""Runs podman on a store in one folder, apart from the machine's own podman.

root/       podman's images and layers
run/        its locks and database, which are valid for one boot
downloads/  its temporary files
"""

import asyncio
import json
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from core.files import make_private_folder, replace_private_file, write_all
from worker.programs import DIES_WITH_DAEMON, started
from worker.task_errors import TaskError

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_GRACE_SECONDS = 5.0
_CHUNK = 1 << 20
_LONGEST_ERROR = 1000
_NOT_FOUND = 127
_FOREIGN_VARIABLES = ("CONTAINER_HOST", "CONTAINER_CONNECTION", "STORAGE_DRIVER", "STORAGE_OPTS", "DOCKER_CONFIG")
_CONTAINERS_CONF = """\
# Written by pyswarm for the boot {boot}.
[engine]
lock_type = "file"
events_logger = "none"
cgroup_manager = "cgroupfs"
static_dir = {run}
tmp_dir = {run}
[network]
network_config_dir = {run}
"""
_STORAGE_CONF = """\
[storage]
driver = "overlay"
graphroot = {root}
runroot = {run}
[storage.options.overlay]
skip_mount_home = "true"
"""
_REJECT_ALL = '{"default": [{"type": "reject"}]}'


def podman_command(folder: Path) -> list[str]:
    """Write podman's configuration if it is outdated, and return the command for the store in `folder`. Blocks."""
    quoted = {name: json.dumps(str(folder / name), ensure_ascii=False) for name in ("root", "run")}
    texts = {
        "storage.conf": _STORAGE_CONF.format(**quoted),
        "reject.json": _REJECT_ALL,
        "containers.conf": _CONTAINERS_CONF.format(boot=_BOOT_ID.read_text().strip(), **quoted),
    }
    make_private_folder(folder)
    for name, text in texts.items():
        if not (folder / name).exists() or (folder / name).read_bytes() != text.encode():
            shutil.rmtree(folder / "run", ignore_errors=True)  # podman refuses that of another boot or path
            replace_private_file(folder / name, text.encode())
    for name in ("run", "downloads"):
        make_private_folder(folder / name)
    return [
        "env",
        *(f"--unset={name}" for name in _FOREIGN_VARIABLES),
        f"CONTAINERS_CONF={folder}/containers.conf",
        f"CONTAINERS_STORAGE_CONF={folder}/storage.conf",
        f"TMPDIR={folder}/downloads",
        f"HOME={folder}/run",  # so that root's own logins are not used for services
        "podman",
    ]


class Podman:
    """Each call may raise TaskError, with podman's message."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "root"
        self.rejecting_policy = folder / "reject.json"
        self._folder = folder
        self._command: list[str] = []
        self._preparing = asyncio.Lock()

    async def run(self, *arguments: str | Path) -> bytes:
        """Return podman's output."""
        async with self.output(*arguments) as chunks:
            return b"".join([chunk async for chunk in chunks])

    @asynccontextmanager
    async def output(self, *arguments: str | Path) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yield podman's output. Its end raises the error, if any. Podman ends with the block."""
        with store_errors():
            async with self._preparing:
                self._command = self._command or await asyncio.to_thread(self._prepare)
            async with started((*DIES_WITH_DAEMON, *self._command, *arguments), _GRACE_SECONDS) as program:
                errors = asyncio.create_task(program.stderr.read())

                async def chunks() -> AsyncIterator[bytes]:
                    while chunk := await program.stdout.read(_CHUNK):
                        yield chunk
                    text = (await errors).decode(errors="replace")
                    if code := await program.wait():
                        raise TaskError(_reason(code, text))

                try:
                    yield chunks()
                finally:
                    errors.cancel()

    def _prepare(self) -> list[str]:
        shutil.rmtree(self._folder / "downloads", ignore_errors=True)  # those of a killed daemon
        return podman_command(self._folder)


@contextmanager
def in_memory(data: bytes) -> Iterator[str]:
    """Yield the path of a file that only this user can read, and that ends with the block or the daemon."""
    descriptor = os.memfd_create("credentials")
    try:
        write_all(descriptor, data)
        yield f"/proc/{os.getpid()}/fd/{descriptor}"
    finally:
        os.close(descriptor)


@contextmanager
def store_errors() -> Iterator[None]:
    try:
        yield
    except TimeoutError:
        raise
    except OSError as error:
        raise TaskError(f"cannot use this node's store of images: {error}") from error


def _reason(code: int, errors: str) -> str:
    if code == _NOT_FOUND:
        return "podman, which pulls the native executor's images, is missing: install the package podman"
    _, found, message = ("\n" + errors).partition("\nError: ")  # warnings come before it
    return " ".join((message if found else errors).split())[:_LONGEST_ERROR] or f"podman has ended with code {code}"
