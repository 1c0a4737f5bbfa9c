"""Syncs, measures and deletes folders of any size and depth. Child processes do the work, so it can be cancelled."""

import asyncio
from contextlib import suppress
from pathlib import Path

from worker.volumes.interfaces import VolumeError

_LOWEST_PRIORITY = ("nice", "-n", "39")
"""The daemon's own priority is higher than that of containers."""


async def sync_filesystem(folder: Path) -> None:
    _, error = await _run("sync", "-f", str(folder))
    if error:
        raise VolumeError(f"cannot write the data to disk: {error}")


async def delete(folder: Path) -> None:
    _, error = await _run(*_LOWEST_PRIORITY, "rm", "-rf", "--one-file-system", str(folder))
    if error:
        raise VolumeError(f"cannot delete a copy: {error}")


async def disk_usage(folder: Path) -> int | None:
    """Return the bytes that the folder takes on disk, or None if it cannot be read."""
    output, _ = await _run(*_LOWEST_PRIORITY, "du", "-skx", f"{folder}/")  # du also fails if a file vanishes
    kibibytes = output.partition("\t")[0]
    return int(kibibytes) << 10 if kibibytes.isdigit() else None


async def _run(*command: str) -> tuple[str, str]:
    """Return the command's output, and its first error line if it fails."""
    pipe, nothing = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    try:
        process = await asyncio.create_subprocess_exec(*command, stdin=nothing, stdout=pipe, stderr=pipe)
    except OSError as error:
        return "", str(error)
    try:
        output, errors = await process.communicate()
    except asyncio.CancelledError:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        raise
    reason = errors.decode(errors="replace").partition("\n")[0] or f"exit code {process.returncode}"
    return output.decode(errors="replace"), reason if process.returncode else ""
