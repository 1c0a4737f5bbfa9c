"""Writes and reads a snapshot in the cluster's own repository.

Its folder has the file `state`, which is a backup as `pyswarm backup FILE` writes it, `managers` with their addresses,
and `blobs`. The state has a random passphrase, so that the disk of a locked manager never has it in plain text. The
passphrase is a second file of the snapshot, which is written to memory (/run).
"""

import asyncio
import json
import secrets
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from core.files import make_private_folder, replace_private_file
from manager.state.backup import read_copy, write_copy
from manager.state.store import Store
from worker.volumes import trees
from worker.volumes.interfaces import VolumeError
from worker.volumes.restic import Repository

_TOP, _STATE, _MANAGERS, _BLOBS, _KEY = "cluster", "state", "managers", "blobs", "backup-passphrase"


class Contents(NamedTuple):
    store: Store
    managers: Sequence[str]
    blobs: Sequence[Path]


def new_blob_folder(folder: Path) -> Path:
    """Create and return the place for the blobs of the next `write`, which are named after their digests."""
    make_private_folder(folder / _TOP / _BLOBS)
    return folder / _TOP / _BLOBS


async def write(
    repository: Repository, store: Store, managers: Sequence[str], folder: Path, run: Path, at: int, is_manual: bool
) -> None:
    """Store a snapshot with the cluster's `backup_tag`. `run` is in memory. Raises VolumeError and OSError."""
    assert store.cluster is not None
    top, key, passphrase = folder / _TOP, run / _KEY, secrets.token_hex(32)
    size = await asyncio.to_thread(_write_files, top, write_copy(store, passphrase), managers)
    try:
        replace_private_file(key, passphrase.encode())
        # The blobs are new hard links each time, and restic would read them again for that.
        await repository.back_up(
            top, store.cluster.backup_tag, at, size, is_manual=is_manual, more=("--ignore-inode", str(key))
        )
    finally:
        key.unlink(missing_ok=True)


def _write_files(top: Path, state: Iterable[bytes], managers: Sequence[str]) -> int:
    """Return the size of all files."""
    with (top / _STATE).open("wb") as file:
        file.writelines(state)
    (top / _MANAGERS).write_text(json.dumps(managers))
    return sum(path.stat().st_size for path in top.rglob("*") if path.is_file())


async def read(repository: Repository, snapshot: str, folder: Path, with_blobs: bool) -> Contents:
    """Read a snapshot into `folder`, and write nothing to the repository. Raises VolumeError and PyswarmError."""
    await trees.delete(folder)
    make_private_folder(folder)
    await repository.restore(snapshot, folder, "--no-lock", *(() if with_blobs else (f"--exclude=/{_TOP}/{_BLOBS}",)))
    return await asyncio.to_thread(_read_files, folder, snapshot)


def _read_files(folder: Path, snapshot: str) -> Contents:
    top, key = folder / _TOP, next(folder.rglob(_KEY), None)
    if key is None or not (top / _STATE).is_file():
        raise VolumeError(f"the snapshot {snapshot} is not a backup of a cluster: choose another with --snapshot")
    with (top / _STATE).open("rb") as file:
        store = read_copy(file, key.read_text())
    return Contents(store, json.loads((top / _MANAGERS).read_text()), list(top.glob(f"{_BLOBS}/*")))
