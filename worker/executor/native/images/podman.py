"""Runs podman on a store in one folder, apart from the machine's own podman.

root/       podman's images and layers
run/        its locks and database, which are valid for one boot
downloads/  its temporary files
"""

import asyncio
import json
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path

from core.files import make_private_folder, replace_private_file
from worker.executor.native.images import tools
from worker.images.local import OnBytes

_COUNT_PERIOD = 1.0
"""Seconds between two counts of a pull's bytes."""
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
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


def podman_command(folder: Path) -> list[str]:
    """Write podman's configuration if it is outdated, and return the command for the store in `folder`. Blocks."""
    quoted = {name: json.dumps(str(folder / name), ensure_ascii=False) for name in ("root", "run")}
    texts = {
        "storage.conf": _STORAGE_CONF.format(**quoted),
        "containers.conf": _CONTAINERS_CONF.format(boot=_BOOT_ID.read_text().strip(), **quoted),
    }
    make_private_folder(folder)
    for name, text in texts.items():
        if not (folder / name).exists() or (folder / name).read_bytes() != text.encode():
            shutil.rmtree(folder / "run", ignore_errors=True)  # podman refuses that of another boot or path
            replace_private_file(folder / name, text.encode())
    for name in ("run", "downloads"):
        make_private_folder(folder / name)
    files = (f"CONTAINERS_CONF={folder}/containers.conf", f"CONTAINERS_STORAGE_CONF={folder}/storage.conf")
    return tools.without_logins("podman", *files, f"TMPDIR={folder}/downloads")


class Podman:
    """Each call may raise TaskError, with podman's message."""

    def __init__(self, folder: Path) -> None:
        self.root = folder / "root"
        self._folder = folder
        self._command: list[str] = []
        self._preparing = asyncio.Lock()

    async def command(self) -> list[str]:
        async with self._preparing:
            if not self._command:
                with tools.tool_errors():
                    self._command = await asyncio.to_thread(self._prepare)
        return self._command

    async def run(self, *arguments: str) -> bytes:
        """Return podman's output."""
        return await tools.run(await self.command(), *arguments)

    async def pull(self, *arguments: str, on_bytes: OnBytes) -> bytes:
        """Return the output of `podman pull`.

        Podman shows its progress only on a terminal. So the pull gets its own temporary folder, which is measured.
        """
        *environment, program = await self.command()
        with tools.tool_errors():
            folder = Path(tempfile.mkdtemp(dir=self._folder / "downloads"))
        counting = asyncio.create_task(_count_bytes(folder, on_bytes))
        try:
            return await tools.run([*environment, f"TMPDIR={folder}", program], "pull", "--quiet", *arguments)
        finally:
            counting.cancel()
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)

    def _prepare(self) -> list[str]:
        shutil.rmtree(self._folder / "downloads", ignore_errors=True)  # those of a killed daemon
        return podman_command(self._folder)


async def _count_bytes(folder: Path, on_bytes: OnBytes) -> None:
    while True:
        await asyncio.sleep(_COUNT_PERIOD)
        with suppress(OSError):  # podman has just removed a file
            on_bytes(await asyncio.to_thread(_size_of, folder))


def _size_of(folder: Path) -> int:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())
