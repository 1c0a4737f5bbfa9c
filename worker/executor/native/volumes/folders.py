"""The folders of named volumes.

    volumes/NAME/_data/       the data, unless the volume has driver options
    volumes/NAME/volume.json  the labels and the driver options

A volume exists if its folder exists, so one rename creates or removes it.
"""

import asyncio
import json
import os
import secrets
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple
from weakref import WeakValueDictionary

from core.files import make_private_folder, move_file, replace_private_file
from core.settings.volumes import is_name
from worker.volumes import trees
from worker.volumes.interfaces import VolumeError

_DATA, _DESCRIPTION = "_data", "volume.json"
_TEMPORARY = ".temporary-"
"""The prefix of a folder that is being created or deleted. No volume has such a name."""


class Volume(NamedTuple):
    name: str
    data: Path
    labels: Mapping[str, str]
    options: Mapping[str, str]
    """The options of the driver `local`. They may contain a password."""
    created: int = 0
    """In nanoseconds since the epoch."""


class VolumeFolders:
    """Each method may raise VolumeError and OSError. Those that are no coroutines block."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "volumes"
        self.mounts = folder / "volume-mounts"
        self.listeners: set[Callable[[], None]] = set()
        """Called after a volume was created or removed."""
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def lock(self, name: str) -> asyncio.Lock:
        """Return the lock that is held while the volume is created, mounted, filled or removed."""
        return self._locks.setdefault(name, asyncio.Lock())

    def all(self) -> list[Volume]:
        make_private_folder(self.path)
        return [volume for name in sorted(os.listdir(self.path)) if (volume := self.get(name))]

    def get(self, name: str) -> Volume | None:
        folder = self.path / name
        if not is_name(name) or not folder.is_dir():
            return None
        try:
            file = folder / _DESCRIPTION
            found = json.loads(file.read_bytes())
            return Volume(name, folder / _DATA, dict(found["labels"]), dict(found["options"]), file.stat().st_mtime_ns)
        except FileNotFoundError:  # a user has copied the folder from an engine
            return Volume(name, folder / _DATA, {}, {})
        except ValueError, LookupError, TypeError:
            raise VolumeError(f"{folder / _DESCRIPTION} is damaged; delete it if the volume has no options") from None

    async def provide(self, name: str, labels: Mapping[str, str], options: Mapping[str, str]) -> Volume:
        """Return the volume. Create it if it is missing; as in Docker, an existing one keeps its options."""
        if not is_name(name):
            raise VolumeError(f"invalid name {name!r}: use letters, digits, and after the first character also _ . -")
        async with self.lock(name):
            while (volume := await asyncio.to_thread(self.get, name)) is None:
                await asyncio.to_thread(self._create, name, labels, options)
                self._notify()
        return volume

    async def remove(self, name: str, check_unused: Callable[[], None]) -> None:
        """Delete the volume if it exists, unless `check_unused` raises an error."""
        trash = self._temporary()
        async with self.lock(name):
            if not is_name(name) or not (self.path / name).is_dir():
                return
            check_unused()
            await asyncio.to_thread(move_file, self.path / name, trash)
        self._notify()
        await trees.delete(trash)

    def leftovers(self) -> list[Path]:
        """Return the folders that are being created or deleted, or that a killed daemon has left."""
        return list(self.path.glob(f"{_TEMPORARY}*"))

    def _create(self, name: str, labels: Mapping[str, str], options: Mapping[str, str]) -> None:
        make_private_folder(self.path)
        new = self._temporary()
        make_data_folder(new / _DATA)
        replace_private_file(
            new / _DESCRIPTION, json.dumps({"labels": dict(labels), "options": dict(options)}).encode()
        )
        move_file(new, self.path / name)

    def _temporary(self) -> Path:
        return self.path / f"{_TEMPORARY}{secrets.token_hex(8)}"

    def _notify(self) -> None:
        for listener in list(self.listeners):
            listener()


def make_data_folder(path: Path) -> None:
    """Create the folder unless it exists, with Docker's mode, whatever the umask is."""
    if not path.is_dir():
        path.mkdir(parents=True)
        path.chmod(0o755)
