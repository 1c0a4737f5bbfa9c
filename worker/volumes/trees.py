"""Syncs, measures and deletes folders of any size and depth. Child processes do the work, so it can be cancelled."""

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
    output, _ = await programs.run(*_LOWEST_PRIORITY, "du", "-skx", f"{folder}/")  # du also fails if a file vanishes
    kibibytes = output.partition("\t")[0]
    return int(kibibytes) << 10 if kibibytes.isdigit() else None
