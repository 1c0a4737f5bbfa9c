"""Measures the sizes of volumes and copies in the background."""

import asyncio
from collections.abc import Callable, Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from worker.volumes import trees
from worker.volumes.rules import is_significant_change

FIRST_PAUSE, LONGEST_PAUSE = 5.0, 300.0
"""Seconds between two measurements of a folder. The pause doubles, because new volumes change most."""
_PAUSE_FACTOR = 100
"""The pause is at least this multiple of the time that the measurement took."""


@dataclass(slots=True)
class _Folder:
    version: Hashable
    size: int = 0
    due: float = 0.0
    pause: float = FIRST_PAUSE


class Sizes:
    """Calls `on_change` after a notable change of a size."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self._folders: dict[Path, _Folder] = {}
        self._wake = asyncio.Event()

    def of(self, path: Path) -> int:
        """Return the size in bytes; 0 until it is measured."""
        return self._folders[path].size if path in self._folders else 0

    def follow(self, versions: Mapping[Path, Hashable]) -> None:
        """Set the folders to measure. A folder whose version has changed is measured next."""
        before = self._folders
        self._folders = {
            path: before[path]
            if path in before and before[path].version == version
            else _Folder(version, self.of(path))
            for path, version in versions.items()
        }
        self._wake.set()

    async def run(self) -> None:
        now = asyncio.get_running_loop().time
        while True:
            self._wake.clear()
            due = [(path, folder) for path, folder in self._folders.items() if folder.due <= now()]
            changes = [await _measure(path, folder, now) for path, folder in due]
            if any(changes):
                self._on_change()
            with suppress(TimeoutError):
                async with asyncio.timeout_at(min((folder.due for folder in self._folders.values()), default=None)):
                    await self._wake.wait()


async def _measure(path: Path, folder: _Folder, now: Callable[[], float]) -> bool:
    """Return whether `folder.size` was changed."""
    began = now()
    size = await trees.disk_usage(path)
    folder.due = now() + max(folder.pause, _PAUSE_FACTOR * (now() - began))
    folder.pause = min(2 * folder.pause, LONGEST_PAUSE)
    if size is None or not is_significant_change(folder.size, size):
        return False
    folder.size = size
    return True
