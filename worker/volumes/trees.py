"""Syncs, measures and deletes folders of any size and depth. Child processes do the work, so it can be cancelled."""

from collections.abc import Collection
from pathlib import Path

from worker import programs
from worker.volumes.interfaces import VolumeError

_LOWEST_PRIORITY = ("nice", "-n", "39")
"""The daemon's own priority is higher than that of containers."""


async def sync_filesystem(folder: Path) -> None:
    _, error = await programs.run("sync", "-f", folder)
    if error:
        raise VolumeError(f"cannot write the data to disk: {error}")


async def delete(folder: Path) -> None:
    _, error = await programs.run(*_LOWEST_PRIORITY, "rm", "-rf", "--one-file-system", folder)
    if error:
        raise VolumeError(f"cannot delete a copy: {error}")


async def disk_usage(folder: Path) -> int | None:
    """Return the bytes that the folder takes on disk, or None if it cannot be read."""
    return (await disk_usages([folder])).get(folder)


async def disk_usages(folders: Collection[Path]) -> dict[Path, int]:
    """Return the bytes that each folder takes on disk, without the folders that cannot be read."""
    measured = await _measure(folders, "-k")
    return {folder: kibibytes << 10 for folder, kibibytes in measured.items()}


async def inode_usages(folders: Collection[Path]) -> dict[Path, int]:
    """Return the inodes that each folder takes, without the folders that cannot be read."""
    return await _measure(folders, "--inodes")


async def _measure(folders: Collection[Path], unit_flag: str) -> dict[Path, int]:
    paths = {f"{folder}/": folder for folder in folders}
    # du also fails if a file vanishes.
    output, _ = await programs.run(*_LOWEST_PRIORITY, "du", "-sx0", unit_flag, *paths) if paths else ("", "")
    entries = (entry.partition("\t") for entry in output.split("\0"))
    return {paths[path]: int(amount) for amount, _, path in entries if path in paths}
