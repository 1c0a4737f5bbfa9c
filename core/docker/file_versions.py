"""Identifies the versions of a project's files, so that a deployment finds which side has changed a file in a volume.

A version is a short text. A key is a file's path in its volume, percent-encoded, because a name can have any bytes.
"""

import hashlib
import json
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import IO, NamedTuple
from urllib.parse import quote_from_bytes

from core.docker.project_files import PLACEHOLDERS, ROOT

Versions = Mapping[str, str]
"""Maps keys to versions."""

ABSENT, FOLDER, SPECIAL = "", "folder", "special"
EMPTY = hashlib.sha256().hexdigest()[:32]
DATA = "data"
"""The version of a database or a log, which no deployment changes in a volume."""
TORN = "torn"
"""The given version of a file that was being overwritten when its update was cut off. Any content may be replaced."""
UPDATE_HEADER = "PYSWARM.update"
"""The PAX header of an archive's first entry that has an `Update`, as JSON. The first content of a volume has none."""
MAX_KEYS = 1_000
"""The limit for one request for the present versions in a volume."""
HEAD_SIZE = 1024

_EXECUTABLE = "+x"
_SQLITE = b"SQLite format 3\0"
_DATA_ENDINGS = ("-wal", "-shm", "-journal", ".wal", ".aof", ".aof.manifest", ".log", ".pid")
_DATABASE_ENDINGS = (".db", ".sqlite", ".sqlite3", ".rdb", ".mdb", ".bolt", ".duckdb")
"""These count unless the file has text, like a DNS zone."""
DATABASE_MARKS = frozenset(
    {
        "PG_VERSION",
        "ibdata1",  # MySQL and MariaDB
        "WiredTiger",  # MongoDB
        "CURRENT",  # LevelDB and RocksDB
        "node.lock",  # Elasticsearch and OpenSearch
        "chunks_head",  # Prometheus
        "influxd.bolt",
        "preprocessed_configs",  # ClickHouse
        "meta.properties",  # Kafka
        "mnesia",  # RabbitMQ
        ".minio.sys",
    }
)
"""A folder with one of these entries is a database, whose files only fit each other."""
IGNORED_NAMES = PLACEHOLDERS | {".git"}


class Update(NamedTuple):
    """Tells a node how to merge an archive into a volume that has data already."""

    follows: str
    """The archives that the volume had got last. So a return to earlier files is a new archive, and restarts tasks."""
    replaces: Versions
    """The versions in the volume that the deployment has seen, and may replace or delete."""
    kept: Versions
    """Files of earlier deployments that stay, although the archive lacks them."""


class Listing(NamedTuple):
    """The files of an archive, without databases and logs."""

    files: Versions
    update: Update

    @property
    def wanted(self) -> dict[str, str]:
        return {**self.update.kept, **self.files}

    @property
    def presumed(self) -> dict[str, str]:
        """The files that a volume counts as given if its node has no record, as after a move or a restore."""
        return {key: version for key, version in (self.wanted | dict(self.update.replaces)).items() if version}


def key_of(path: bytes) -> str:
    return quote_from_bytes(path)


def is_data(name: str, head: bytes) -> bool:
    """Return whether the file with this name and these first bytes is a database or a log."""
    has_text = bool(head) and b"\0" not in head
    return head.startswith(_SQLITE) or name.endswith(_DATA_ENDINGS if has_text else _DATA_ENDINGS + _DATABASE_ENDINGS)


def version_of_file(name: str, file: IO[bytes], mode: int) -> str:
    head = file.read(HEAD_SIZE)
    if is_data(name, head):
        return DATA
    digest = hashlib.sha256(head)
    while chunk := file.read(1 << 20):
        digest.update(chunk)
    return digest.hexdigest()[:32] + (_EXECUTABLE if mode & 0o100 else "")


def version_of_link(target: bytes) -> str:
    return f"link-{hashlib.sha256(target).hexdigest()[:32]}"


def has_same_content(one: str, other: str) -> bool:
    """Compare two versions without their modes, which many programs change when they start."""
    return one.removesuffix(_EXECUTABLE) == other.removesuffix(_EXECUTABLE)


def is_only_data(subpath: str, versions: Versions) -> bool:
    """Return whether a mount has a part of the volume without any of these files. Edits do not restart its tasks."""
    prefix = key_of(subpath.encode(errors="surrogateescape")) + "/"
    files = (key for key, version in versions.items() if version != FOLDER)
    return bool(subpath) and not any(f"{key}/".startswith(prefix) for key in files)


def read_listing(archive: Path) -> Listing:
    """Return the files of an archive. This blocks. Raises OSError, and ValueError for an invalid archive."""
    files, update = {}, Update("", {}, {})
    try:
        with tarfile.open(archive, "r:", encoding="utf-8") as tar:
            for entry in tar:
                if entry.name != ROOT:
                    key = key_of(entry.name.removeprefix(f"{ROOT}/").encode("utf-8", "surrogateescape"))
                    files[key] = _version_of_entry(tar, entry)
                elif UPDATE_HEADER in entry.pax_headers:
                    update = _read_update(entry.pax_headers[UPDATE_HEADER])
    except tarfile.TarError as error:
        raise ValueError(str(error)) from None
    return Listing(_without_data(files), update)


def _version_of_entry(tar: tarfile.TarFile, entry: tarfile.TarInfo) -> str:
    if entry.issym():
        return version_of_link(entry.linkname.encode("utf-8", "surrogateescape"))
    file = tar.extractfile(entry) if entry.isreg() else None
    return FOLDER if file is None else version_of_file(entry.name, file, entry.mode)


def _read_update(text: str) -> Update:
    match json.loads(text):
        case {"follows": str(follows), "replaces": dict(replaces), "kept": dict(kept)} if all(
            isinstance(version, str) for version in (*replaces.values(), *kept.values())
        ):
            return Update(follows, replaces, kept)
    raise ValueError(f"its header {UPDATE_HEADER} is malformed")


def _without_data(files: Versions) -> dict[str, str]:
    """Return the files that deployments may change. Each key must follow that of its folder."""
    parts = {key: key.rpartition("/") for key in files}
    databases = {folder for folder, _, name in parts.values() if name in DATABASE_MARKS}
    found: dict[str, str] = {}
    for key, (folder, _, name) in parts.items():
        is_in_place = folder not in databases and (not folder or folder in found)
        if is_in_place and key not in databases and name not in IGNORED_NAMES and files[key] != DATA:
            found[key] = files[key]
    return found
