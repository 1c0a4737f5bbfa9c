"""The files of a recording: an archive with the nodes' state folders and backups, and what the API showed."""

import json
import re
import tarfile
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from tests.support.recordings.nodes import Shown
from tests.support.servers.versions import PROJECT

FOLDER = PROJECT / "tests" / "recordings"
BACKUP = "backup"
"""The name of the backup file in the archive. Each node's state folder has the node's name."""
TARGETS = "targets"
"""The folder with restic repositories. Only versions with backup targets have it."""


@dataclass(frozen=True)
class Recording:
    name: str
    folder: Path = FOLDER

    def __str__(self) -> str:
        return self.name

    @cached_property
    def shown(self) -> Shown:
        return json.loads(self._shown_file.read_text())

    @property
    def kinds(self) -> list[str]:
        return sorted({key.partition("/")[0] for key in self.shown})

    def unpack(self, folder: Path) -> None:
        with tarfile.open(self._archive) as archive:
            archive.extractall(folder)

    def save(self, shown: Shown, files: dict[str, Path]) -> None:
        """Write the recording. `files` has the files and folders by their names in the archive."""
        lines = [f"{json.dumps(key)}: {json.dumps(shown[key])}" for key in sorted(shown)]
        self._shown_file.write_text("{\n" + ",\n".join(lines) + "\n}\n")
        with tarfile.open(self._archive, "w:xz") as archive:
            for name, path in files.items():
                archive.add(path, name, filter=_without_owner)

    @property
    def _archive(self) -> Path:
        return self.folder / f"{self.name}.tar.xz"

    @property
    def _shown_file(self) -> Path:
        return self.folder / f"{self.name}.json"


def _without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    return entry


def _numbers_in(file: Path) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", file.stem)]


RECORDINGS = [Recording(file.stem) for file in sorted(FOLDER.glob("*.json"), key=_numbers_in)]
"""The oldest first."""
