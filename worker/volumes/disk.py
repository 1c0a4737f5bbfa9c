"""The marker files of volumes, and the folders of their copies.

    volumes/NAME/_data/            the engine's volume
    volumes/NAME/pyswarm.json      its marker file
    volumes/NAME/pyswarm.filled    exists if the volume must not get a project's files, even if it is empty
    volumes/NAME/pyswarm.filling/  a project's files, before they become the volume's data
    volumes/NAME/pyswarm.given     the versions of the project's files that this data was given
    volumes/NAME/pyswarm.replaced/ what tasks had saved in files that a user has replaced
    pyswarm-copies/NAME/ID/data/   a copy, described by copy.json beside it
    pyswarm-copies/.removed.json   the volumes that users have removed
    pyswarm-copies/.replace.json   the copies that are being replaced together
    pyswarm-copies/.unnamed.json   the unnamed volumes in which tasks have data
    pyswarm-copies/.homes/NAME/    an unnamed volume with a home, like volumes/NAME/; see `lend`
    pyswarm-copies/.trash/         folders that wait for their deletion

Data is only renamed, never copied. After a crash between two steps, the next read completes or undoes the change.
"""

import json
import os
import secrets
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any, NamedTuple

from core.clock import SECOND
from core.files import make_private_folder, replace_private_file, sync_folder
from core.model import CopyKind, UnnamedVolume
from core.settings.unnamed_volumes import has_data, is_unnamed, name_of
from core.settings.volumes import is_name
from worker.volumes.engine import VolumesFolder
from worker.volumes.interfaces import VolumeError
from worker.volumes.rules import Copy, Marker

COPIES = "pyswarm-copies"
COPIES_INSIDE = f".{COPIES}"
"""The folder of copies if it must be inside the engine's folder of volumes. This is no valid name of a volume."""
_DATA, _MARKER = "_data", "pyswarm.json"
_FILLED, _FILLING = "pyswarm.filled", "pyswarm.filling"
GIVEN, REPLACED = "pyswarm.given", "pyswarm.replaced"
_LENT = "lent.json"
_COPY_DATA, _COPY_FILE = "data", "copy.json"
_REPLACED = "~"
"""The suffix of a copy's folder that versions up to 0.4.0 leave if they crash while they replace the copy."""


class Content(NamedTuple):
    """The contents of the folder of an engine's volume."""

    marker: Marker = Marker()
    exists: bool = False
    """False if the data folder is missing, or is the empty folder that was left when the data was set aside."""


class Disk:
    """All methods block, and only one may run at a time. They raise OSError, and VolumeError for an invalid name."""

    def __init__(self, folder: VolumesFolder) -> None:
        self._volumes = folder.path.resolve(strict=True)
        self._owner = folder.owner
        inside = self._volumes / COPIES_INSIDE
        is_mount = mount_id(self._volumes) != mount_id(self._volumes.parent)  # a rename cannot leave its mount
        self._copies = inside if is_mount or inside.exists() else self._volumes.parent / COPIES
        self._removed = self._copies / ".removed.json"
        self._replacing = self._copies / ".replace.json"
        self._unnamed = self._copies / ".unnamed.json"
        self._homes = self._copies / ".homes"
        self._trash = self._copies / ".trash"

    def data(self, name: str) -> Path:
        return (self._homes if is_unnamed(name) else self._volumes) / _checked(name) / _DATA

    def live_data(self, name: str) -> Path:
        """Return the folder that has the volume's files now."""
        return self.lent_to(name) or self.data(name)

    def content(self, name: str) -> Content:
        data = self.data(name)
        fields = _read(data.with_name(_MARKER))
        if "inode" in fields:
            fields = self._settle_install(name, fields)
        if fields.get("set_aside"):
            self._make_data(name)
            return Content(exists=not _is_empty(data))
        match fields:
            case {"volume_id": str(volume_id), "generation": int(generation)}:
                return Content(Marker(volume_id, generation), _is_folder(self.live_data(name)))
        return Content(exists=_is_folder(self.live_data(name)))

    def markers(self, name: str = "") -> dict[str, Marker]:
        """Return the marker of the volume `name`, or of all volumes, by name. Leave out volumes without a marker."""
        names = filter(is_name, [name] if name else os.listdir(self._volumes))
        return {each: marker for each in names if (marker := self.content(each).marker).volume_id}

    def mark(self, name: str, marker: Marker) -> None:
        """Write the marker file, and create the data folder if it is missing."""
        self._make_data(name)
        self._write_marker(name, marker._asdict())

    def unmark(self, name: str) -> None:
        self.data(name).with_name(_MARKER).unlink(missing_ok=True)
        sync_folder(self.data(name).parent)

    def set_aside(self, name: str, now: int, expires_at: int = 0) -> None:
        """Make the volume's data a copy, unless there is none. Leave an empty data folder."""
        self.take_back(name)
        data = self.data(name)
        data.with_name(_FILLED).unlink(missing_ok=True)
        data.with_name(GIVEN).unlink(missing_ok=True)
        if not _is_empty(data):
            copy = Copy(name, self._new_id(name, now), at=now, expires_at=expires_at)
            _rename(data, self._describe(copy) / _COPY_DATA)
        self._write_marker(name, {"set_aside": True})
        self._make_data(name)

    def install(self, name: str, copy_id: str, marker: Marker, now: int) -> None:
        """Set the volume's data aside, and put a complete copy or an unnamed volume in its place."""
        if copy_id in self.unnamed_homes():
            self.take_back(copy_id)
            _rename(self.data(copy_id), self._describe(Copy(name, copy_id, at=now)) / _COPY_DATA)
            self.remove_unnamed(copy_id)
        owner = next((copy.name for copy in self.copies() if copy.unnamed and copy.id == copy_id), name)
        folder = self.copy_folder(owner, copy_id)
        inode = (folder / _COPY_DATA).lstat().st_ino
        self.set_aside(name, now)
        self._note_filled(name)
        # This marker counts only if `_data` has this inode. So the rename changes the data and the marker at once.
        self._write_marker(name, marker._asdict() | {"inode": inode})
        self.data(name).rmdir()
        _rename(folder / _COPY_DATA, self.data(name))
        self._write_marker(name, marker._asdict())
        self.discard(owner, copy_id)

    def unnamed(self) -> dict[Path, UnnamedVolume]:
        """Return the unnamed volumes that tasks use, by their data folders. They are known right after a boot."""
        stored = _read(self._unnamed)
        return {Path(data): _as_unnamed(fields) for data, fields in stored.items() if os.path.isdir(data)}

    def note_unnamed(self, data: Path, volume: UnnamedVolume | None) -> None:
        """Record that a task uses the volume with this data folder; with None, that it does not."""
        known = self.unnamed()
        if known.get(data) == volume:
            return
        changed = known | {data: volume}
        self._make_copies_folder()
        _write(self._unnamed, {str(folder): asdict(item) for folder, item in changed.items() if item})

    def take_from(self, data: Path, copy: Copy) -> None:
        """Make the data folder of an unnamed volume the `copy`. Leave an empty folder, which the engine expects."""
        _rename(data, self._describe(copy) / _COPY_DATA)
        data.mkdir()

    def give_to(self, data: Path, copy: Copy) -> None:
        """Replace the data folder of a new unnamed volume by the `copy`."""
        self._put_at(data, self.copy_data(copy.name, copy.id))
        self.discard(copy.name, copy.id)

    def unnamed_homes(self) -> list[str]:
        """Return the names of the unnamed volumes that have or had their home here."""
        return _entries(self._homes)

    def create_unnamed(self, name: str) -> None:
        self._make_copies_folder()
        _make_folder(self._homes)
        _make_folder(self.data(name).parent)

    def remove_unnamed(self, name: str) -> None:
        self.take_back(name)
        self._discard(self.data(name).parent)

    def adopt_unnamed(self, name: str) -> None:
        """Give a new home the data that a task uses, or else the newest that a task has left."""
        if self.content(name).exists:
            return
        used = [folder for folder, volume in self.unnamed().items() if name_of(volume) == name and has_data(volume)]
        left = [copy for copy in self.copies() if copy.unnamed and name_of(copy.unnamed) == name]
        if used:
            _write(self.data(name).with_name(_LENT), {"folder": str(used[-1])})
        elif left:
            self.give_to(self.data(name), max(left, key=lambda copy: copy.at))
        else:
            raise VolumeError(f"the data of volume {name} has been deleted")

    def lend(self, name: str, folder: Path) -> None:
        """Move an unnamed volume's data to the data folder of a new container. `take_back` undoes this.

        If the volume is empty, the folder keeps the files and the owner from its image.
        """
        if self.lent_to(name) == folder:
            return
        self.take_back(name)
        data = self.data(name)
        _write(data.with_name(_LENT), {"folder": str(folder)})  # this counts once `data` is gone
        if _is_empty(data) and folder.is_dir():
            data.rmdir()
            sync_folder(data.parent)
        else:
            self._put_at(folder, data)

    def lent_to(self, name: str) -> Path | None:
        """Return the container's folder that has the data of an unnamed volume; else None."""
        data = self.data(name)
        if not is_unnamed(name) or data.exists():
            return None
        folder = _read(data.with_name(_LENT)).get("folder")
        return Path(folder) if folder and os.path.isdir(folder) else None

    def take_back(self, name: str) -> None:
        """Return the data that was lent. Leave an empty folder, which the engine expects."""
        if (folder := self.lent_to(name)) is not None:
            _rename(folder, self.data(name))
            self.data(name).with_name(_LENT).unlink()
            folder.mkdir()
            self.note_unnamed(folder, None)

    def is_filled(self, name: str) -> bool:
        """Return whether the volume has or had content. Otherwise, `fill` may be called."""
        data = self.data(name)
        if not data.with_name(_FILLED).exists():
            if _is_empty(data):
                return False
            self._note_filled(name)
        return True

    def filling_folder(self, name: str) -> Path:
        """Return where the argument of `fill` can be prepared. The engine removes this folder with the volume."""
        return self.data(name).with_name(_FILLING)

    def fill(self, name: str, content: Path | None) -> None:
        """Replace the empty data folder by the folder `content`, which must be on disk. None keeps the empty one."""
        if content is not None:
            _rename(content, self.data(name))
        self._note_filled(name)

    def copy_folder(self, name: str, copy_id: str) -> Path:
        return self._copies / _checked(name) / _checked(copy_id)

    def copy_data(self, name: str, copy_id: str) -> Path:
        return self.copy_folder(name, copy_id) / _COPY_DATA

    def copies(self) -> list[Copy]:
        return [copy for name in filter(is_name, _entries(self._copies)) for copy in self.copies_of(name)]

    def copies_of(self, name: str) -> list[Copy]:
        self._finish_replacing()
        parent = self._copies / _checked(name)
        for entry in _entries(parent):
            if entry.endswith(_REPLACED):
                self._settle_replacement(parent / entry)
        found = (self._copy(name, copy_id) for copy_id in filter(is_name, _entries(parent)))
        return [copy for copy in found if copy is not None]

    def complete_copy(self, name: str, copy_id: str) -> Copy | None:
        return next((copy for copy in self.copies_of(name) if copy.id == copy_id and copy.is_complete), None)

    def begin(self, name: str, copy_id: str, kind: CopyKind, now: int) -> Path:
        """Create the copy unless it exists, record that it is incomplete, and return its folder."""
        self._finish_replacing()
        folder = self._describe(Copy(name, copy_id, kind, is_complete=False, at=now))
        (folder / _COPY_DATA).mkdir(exist_ok=True)
        return folder

    def complete(self, name: str, copy_id: str, at: int) -> None:
        """Record that the copy is complete. Its data must be on disk."""
        copy = self._copy(name, copy_id)
        if copy is None or not self.copy_data(name, copy_id).is_dir():
            raise VolumeError(f"the copy {copy_id} of volume {name} was deleted while it was written; try again")
        self._describe(copy._replace(is_complete=True, at=at))

    def replace(self, names: Sequence[str], copy_id: str, by: str) -> None:
        """Replace a copy of each volume, if all copies `by` are complete and have data of the same time."""
        intent = {"names": list(names), "copy_id": _checked(copy_id), "by": by}
        copies = [copy for name in names if (copy := self.complete_copy(name, by))]
        if len(copies) == len(names) and len({copy.at for copy in copies}) == 1:
            _write(self._replacing, intent)
            self._finish_replacing()

    def discard(self, name: str, copy_id: str) -> Path:
        """Move the copy to the trash if it exists, and return its new path."""
        self._finish_replacing()
        return self._discard(self.copy_folder(name, copy_id))

    def trash(self) -> list[Path]:
        return [self._trash / entry for entry in _entries(self._trash)]

    def removed(self) -> dict[str, Marker]:
        """Return the markers of the volumes that users have removed, by name."""
        return {name: Marker(*marker) for name, marker in _read(self._removed).items()}

    def note_removed(self, markers: Mapping[str, Marker]) -> None:
        """Record those of the volumes that no longer exist."""
        if gone := {name: marker for name, marker in markers.items() if not self.data(name).parent.exists()}:
            self._make_copies_folder()
            _write(self._removed, self.removed() | gone)

    def forget_removed(self, names: Iterable[str]) -> None:
        removed = self.removed()
        _write(self._removed, {name: removed[name] for name in removed.keys() - set(names)})

    def _put_at(self, folder: Path, data: Path) -> None:
        folder.parent.mkdir(parents=True, exist_ok=True)
        if folder.exists():
            _rename(folder, self._trash / secrets.token_hex(8))
        _rename(data, folder)

    def _settle_install(self, name: str, fields: dict[str, Any]) -> dict[str, Any]:
        data, inode = self.data(name), fields.pop("inode")
        if not (os.path.lexists(data) and data.lstat().st_ino == inode):
            fields = {"set_aside": True}
        sync_folder(data.parent)
        self._write_marker(name, fields)
        return fields

    def _finish_replacing(self) -> None:
        intent = _read(self._replacing)
        if not intent:
            return
        for name in intent["names"]:
            folder, new = self.copy_folder(name, intent["copy_id"]), self.copy_folder(name, intent["by"])
            if new.exists():
                self._discard(folder)
                _rename(new, folder)
        self._replacing.unlink()
        sync_folder(self._copies)

    def _settle_replacement(self, replaced: Path) -> None:
        folder = replaced.with_name(replaced.name.removesuffix(_REPLACED))
        if folder.exists():
            self._discard(replaced)
        else:
            _rename(replaced, folder)

    def _copy(self, name: str, copy_id: str) -> Copy | None:
        """Return the copy. Discard a folder whose data has not arrived, or has been installed."""
        folder = self.copy_folder(name, copy_id)
        fields = _read(folder / _COPY_FILE)
        match fields:
            case {"kind": int(kind), "is_complete": bool(is_complete), "at": int(at), "expires_at": int(expires_at)}:
                known_kind = next((each for each in CopyKind if each == kind), CopyKind.SET_ASIDE)
                unnamed = _as_unnamed(fields["unnamed"]) if fields.get("unnamed") else None
                if unnamed is not None and has_data(unnamed) and not is_unnamed(name):
                    expires_at = 0  # versions up to 0.7.0 left a database behind for a week
                copy = Copy(name, copy_id, known_kind, is_complete, at, expires_at, unnamed)
            case _:
                copy = Copy(name, copy_id)  # data of unknown origin never expires
        if copy.is_complete and not os.path.lexists(folder / _COPY_DATA):
            self._discard(folder)
            return None
        return copy

    def _describe(self, copy: Copy) -> Path:
        """Create the copy's folder unless it exists, write its description, and return the folder."""
        folder = self.copy_folder(copy.name, copy.id)
        self._make_copies_folder()
        _make_folder(folder.parent)
        _make_folder(folder)
        _write(folder / _COPY_FILE, copy._asdict() | {"unnamed": copy.unnamed and asdict(copy.unnamed)})
        return folder

    def _discard(self, folder: Path) -> Path:
        target = self._trash / secrets.token_hex(8)
        if folder.exists():
            _make_folder(self._trash)
            _rename(folder, target)
            if not _entries(folder.parent):
                folder.parent.rmdir()
        return target

    def _new_id(self, name: str, now: int) -> str:
        seconds = now // SECOND
        while self.copy_folder(name, copy_id := time.strftime("%Y%m%d-%H%M%S", time.gmtime(seconds))).exists():
            seconds += 1
        return copy_id

    def _make_copies_folder(self) -> None:
        _make_folder(self._copies)
        _make_folder(self._trash)  # later, the disk may be too full for this
        if self._copies.name == COPIES_INSIDE:
            # After its next start, the engine lists this folder as a volume. It refuses to remove or prune a volume
            # whose data is elsewhere.
            with suppress(FileExistsError):
                (self._copies / _DATA).symlink_to(os.devnull)

    def _make_data(self, name: str) -> None:
        data = self.live_data(name)
        if not data.is_dir():
            data.mkdir(parents=True)
            data.chmod(0o755)
            os.chown(data, *self._owner)
            sync_folder(data.parent)

    def _note_filled(self, name: str) -> None:
        replace_private_file(self.data(name).with_name(_FILLED), b"")

    def _write_marker(self, name: str, fields: Mapping[str, Any]) -> None:
        folder = self.data(name).parent
        folder.mkdir(exist_ok=True)
        _write(folder / _MARKER, fields)
        sync_folder(self._volumes)  # the engine does not sync the folder that it has created


def _as_unnamed(fields: Mapping[str, Any]) -> UnnamedVolume:
    return UnnamedVolume(**{key: fields.get(key, default) for key, default in asdict(UnnamedVolume()).items()})


def _checked(name: str) -> str:
    if not is_name(name):
        raise VolumeError(f"invalid name {name!r}: use letters, digits, and after the first character also _ . -")
    return name


def _read(path: Path) -> dict[str, Any]:
    """Return the JSON object in the file; empty if the file is missing or damaged."""
    try:
        fields = json.loads(path.read_bytes())
    except FileNotFoundError, NotADirectoryError, ValueError:
        return {}
    return fields if isinstance(fields, dict) else {}


def _write(path: Path, fields: Mapping[str, Any]) -> None:
    replace_private_file(path, json.dumps(fields).encode())


def _entries(folder: Path) -> list[str]:
    try:
        return sorted(os.listdir(folder))
    except FileNotFoundError, NotADirectoryError:
        return []


def _is_folder(path: Path) -> bool:
    """Ask the parent folder, because a share that is mounted at the path would block `stat` while its server hangs."""
    try:
        with os.scandir(path.parent) as entries:
            return any(entry.name == path.name and entry.is_dir() for entry in entries)
    except FileNotFoundError, NotADirectoryError:
        return False


def _is_empty(folder: Path) -> bool:
    try:
        with os.scandir(folder) as entries:
            return next(entries, None) is None
    except FileNotFoundError:
        return True


def _make_folder(path: Path) -> None:
    make_private_folder(path)
    sync_folder(path.parent)


def _rename(source: Path, target: Path) -> None:
    os.rename(source, target)
    sync_folder(target.parent)
    sync_folder(source.parent)


def mount_id(folder: Path) -> str:
    """Return the id of the mount that contains the folder. Unlike the device, it also differs for a bind mount."""
    descriptor = os.open(folder, os.O_PATH | os.O_CLOEXEC)
    try:
        return Path(f"/proc/self/fdinfo/{descriptor}").read_text().partition("mnt_id:")[2].split()[0]
    finally:
        os.close(descriptor)
